"""Paths of znodes: what is legal, and how paths are taken apart.

In and out: absolute paths as text, the root being `/`.  Rules of ZooKeeper's
PathUtils: no empty, `.` or `..` element, no control characters, and nothing that
UTF-16 cannot hold in one unit (Java tests its characters one by one).
"""

from collections.abc import Iterator
from typing import Final

from zkpy.base.errors import ZkError
from zkpy.base.path_syntax import LEGAL_PATH
from zkpy.wire.codes import ErrorCode

ROOT: Final = "/"
ZOOKEEPER: Final = "/zookeeper"
QUOTA: Final = "/zookeeper/quota"
CONFIG: Final = "/zookeeper/config"
SYSTEM_PATHS: Final = (ROOT, ZOOKEEPER, QUOTA, CONFIG)
"""Always there: deleting one of them is refused (BAD_ARGUMENTS).  Parents come first."""


def validate(path: str) -> None:
    """Raise ZkError(BAD_ARGUMENTS) unless `path` may name a znode.

    A sequential create is checked with its number appended, so it may ask for `/queue/` or
    `/queue/.`.
    """
    if not LEGAL_PATH.fullmatch(path):
        raise ZkError(ErrorCode.BAD_ARGUMENTS)


def parent(path: str) -> str:
    """The path one level up; the root has none, and asking for it is a bug."""
    assert path != ROOT, "the root has no parent"
    return path.rpartition("/")[0] or ROOT


def name(path: str) -> str:
    """The last element of a path."""
    return path.rpartition("/")[2]


def prefix_of(path: str) -> str:
    """The prefix of the paths of all descendants of `path`."""
    return ROOT if path == ROOT else path + "/"


def is_within(path: str, ancestor: str) -> bool:
    """Whether `path` is `ancestor` or lies below it."""
    return path == ancestor or path.startswith(prefix_of(ancestor))


def lineage(path: str) -> Iterator[str]:
    """The path itself, then its ancestors up to the root."""
    while path != ROOT:
        yield path
        path = path.rpartition("/")[0] or ROOT
    yield ROOT


def sequential_name(prefix: str, counter: int) -> str:
    """The path of a sequential create: ten digits, as Java's `%010d` writes them."""
    return f"{prefix}{counter:010d}"
