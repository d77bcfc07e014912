"""What the errors of several recipes share.

The only item in an error's `args` is its text.  pickle, copy and Celery make the error again from
`args`, so an error with fields also takes its text in their place.
"""

from typing import Final

BELONGS: Final = " belongs to session "


def describe_owner(path: str, session: int | None) -> tuple[str, int, str]:
    """Path, session and text of an error about a znode of another session.  Without `session`,
    `path` is such a text."""
    if session is None:
        path, _, digits = path.rpartition(BELONGS)
        session = int.from_bytes(int(digits, 16).to_bytes(8), signed=True)
    return path, session, f"{path}{BELONGS}0x{session & (1 << 64) - 1:x}"
