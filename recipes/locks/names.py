"""The formats of locks, and the contenders on a path.

Clients of two families on one path would not agree on the order: kazoo counts only its own markers,
and Curator sorts a name without its marker by the whole name, which begins with random digits.  So
a path with two is refused.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final, Literal

from zkpy.formats.contenders import (
    CURATOR_MUTEX,
    CURATOR_READ_WRITE,
    KAZOO,
    NUMBER,
    Contender,
    Family,
    parse,
)

Format = Literal["kazoo", "curator"]
MUTEX_FAMILIES: Final[Mapping[Format, Family]] = {"kazoo": KAZOO, "curator": CURATOR_MUTEX}
READ_WRITE_FAMILIES: Final[Mapping[Format, Family]] = {
    "kazoo": KAZOO,
    "curator": CURATOR_READ_WRITE,
}

FOREIGN: Final = re.compile(rf"(_c_.*|.*__|(lock|lease|latch|read|write)-){NUMBER.pattern}")
"""The contenders of other libraries.  A number alone may be part of any name, such as a time."""


class LockError(Exception):
    """The base class of all errors of locks."""


class MixedContendersError(LockError):
    """The lock's path has a znode of another format, so the order of contenders is undefined."""


def strangers_before(children: Iterable[str], own: str, family: Family) -> list[str]:
    """The other children whose number the server may have given out before that of `own`.  Only
    their znodes can tell whether they are contenders of an unknown library."""
    mine = parse(own, family)
    numbered = ((name, NUMBER.search(name)) for name in children if parse(name, family) is None)
    return [name for name, found in numbered if found and mine and int(found[0]) < mine.number]


def mixed(name: str, family: Family) -> MixedContendersError:
    return MixedContendersError(
        f"{name!r} is not a node of {family.name}: use one path for each kind of lock"
    )


def contenders_of(children: Iterable[str], family: Family) -> list[Contender]:
    """The contenders among the children.  Raises MixedContendersError.

    kazoo ignores all other names.  With kazoo's format, so does this function, unless a name is
    that of another library's contender.  For Curator every child is a contender."""
    found: list[Contender] = []
    for name in children:
        contender = parse(name, family)
        if contender is not None:
            found.append(contender)
        elif family.counts_all or FOREIGN.fullmatch(name):
            raise mixed(name, family)
    return found
