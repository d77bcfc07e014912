"""Takes values out of the messages of a program's validators, which may quote them (pure)."""

import re
from collections.abc import Collection, Iterator
from typing import Any, Final

HIDDEN: Final = "***"
_SECRET_KEY: Final = re.compile(
    r"passw|passphrase|secret|credential|token$|(api|access|private).?key", re.IGNORECASE
)
_PASSWORD_IN_URL: Final = re.compile(r"(://[^\s:/@]*:)[^\s/]+@")
_WORD: Final = re.compile(r"[^\W_]+")


def hide_secrets(messages: list[str], values: Any, secret_keys: Collection[str]) -> list[str]:
    """Hide the values of `secret_keys`, and of keys with names such as `password`."""
    secrets = set()
    for keys, text in _leaves(values):
        if text and any(key in secret_keys or _SECRET_KEY.search(key) for key in keys):
            secrets |= {text, repr(text)[1:-1]}
    if secrets:
        choices = "|".join(map(re.escape, sorted(secrets, key=len, reverse=True)))
        whole_secret = re.compile(rf"(?<![^\W_])({choices})(?![^\W_])")
        messages = [whole_secret.sub(HIDDEN, message) for message in messages]
    return [_PASSWORD_IN_URL.sub(rf"\1{HIDDEN}@", message) for message in messages]


def hide_values(message: str, values: Any) -> str:
    """Hide each word and number that occurs in any value."""
    words = {word for _, text in _leaves(values) for word in _WORD.findall(f"{text} {text!r}")}
    return _WORD.sub(lambda word: HIDDEN if word[0] in words else word[0], message)


def _leaves(values: Any) -> Iterator[tuple[list[str], str]]:
    """Yield the text of each string and number, with the keys above it."""
    pending: list[tuple[list[str], Any]] = [([], values)]
    while pending:
        keys, plain = pending.pop()
        if isinstance(plain, dict):
            pending += [([*keys, str(key)], item) for key, item in plain.items()]
        elif isinstance(plain, list):
            pending += [(keys, item) for item in plain]
        elif type(plain) in (str, int, float):
            yield keys, str(plain)
