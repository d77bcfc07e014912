"""Long answers in pieces, so that the event loop serves clients between two of them."""

from collections.abc import Iterable, Iterator
from typing import Final

import attrs

PIECE_CHARACTERS: Final = 8 * 1024
"""One to two milliseconds of work."""
TEXT_CHARACTERS: Final = 16
"""The least that a text counts for, since even an empty one took some work."""


@attrs.frozen
class Hidden:
    """Stands for a text that the client may not see.  To find that out took work, too."""

    characters: int


def in_pieces(texts: Iterable[str | Hidden]) -> Iterator[bytes]:
    """The texts in pieces of about one size, however long each text is; one piece if they are
    short."""
    parts: list[str] = []
    size = 0
    for text in texts:
        if isinstance(text, Hidden):
            size += max(text.characters, TEXT_CHARACTERS)
        else:
            parts.append(text)
            size += max(len(text), TEXT_CHARACTERS)
        if size >= PIECE_CHARACTERS:
            yield "".join(parts).encode()
            parts, size = [], 0
    if parts:
        yield "".join(parts).encode()
