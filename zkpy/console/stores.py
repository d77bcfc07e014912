"""What the browsers of etcd's and Consul's keys have in common.

The console has no rules of access of its own.  It sends each read and write to the code that
answers at the protocol's port, as a request over HTTP from the user's address.  So users, roles and
ACLs hold exactly as they do there, also at a member that is behind.

A key travels to the page as text.  A byte that is not UTF-8 becomes half a surrogate pair, as in
Python's file names, and comes back unchanged.
"""

import base64
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, Protocol

from zkpy.console.tree import GROWN, SHOWN_BYTES, Refused

SEPARATOR: Final = b"/"
GONE: Final = "There is no such key."
EXISTS: Final = "There is a key with this name already."
CHANGED: Final = "Another client has changed it since you read it."

Document = dict[str, Any]
Port = Callable[[str, str, Mapping[str, str], bytes], Awaitable[tuple[int, bytes]]]
"""Takes the method, target, headers and body of a request, and returns status and body."""


class KeyStore(Protocol):
    """The keys of one protocol, as one user sees them.  All methods raise Refused.

    A version is the number that each change of a key raises.  Version 0 means that the key does not
    exist."""

    async def read(self, key: bytes) -> Document: ...

    async def children(self, prefix: bytes, size: int, after: bytes) -> Document:
        """The first keys and folders directly below the prefix, behind the name `after`."""

    async def search(self, text: str, prefix: bytes) -> Document: ...

    async def put(self, key: bytes, value: bytes, version: int) -> bool:
        """Write the key if it has this version.  Its lease, lock and flags stay."""

    async def delete(self, key: bytes, version: int) -> bool: ...

    async def count(self, prefix: bytes) -> tuple[int, int]:
        """The number of keys with the prefix, and the revision at which they were counted."""

    async def delete_all(self, prefix: bytes, as_of: int) -> int | None:
        """Delete all keys with the prefix in one step, and return their number.  If one of them was
        written after the revision `as_of`, delete none and return None."""


def to_text(key: bytes) -> str:
    return key.decode(errors="surrogateescape")


def to_key(text: object) -> bytes:
    if not isinstance(text, str):
        raise Refused(400, "A key is a text.")
    return text.encode(errors="surrogateescape")


def check_revision(value: object) -> int:
    if type(value) is not int or not 0 < value < 2**63:
        raise Refused(400, "A change names the version that was read.")
    return value


def name_below(prefix: bytes, key: bytes) -> bytes:
    """The part of the key behind the prefix, up to and including the next separator."""
    name, separator, _ = key[len(prefix) :].partition(SEPARATOR)
    return name + separator


def describe_key(key: bytes, value: bytes, created: int, version: int, **more: object) -> Document:
    """A key in the form in which the page gets a znode, so that one editor serves both."""
    return {
        "path": to_text(key),
        "data": base64.b64encode(value[:SHOWN_BYTES]).decode(),
        "stat": {"czxid": created, "version": version, "data_length": len(value), **more},
    }


async def replace(store: KeyStore, key: bytes, value: bytes, version: int) -> Document:
    """Write the key.  If another client was quicker, the refusal shows the present key."""
    if not await store.put(key, value, version):
        raise Refused(409, CHANGED, node=await store.read(key))
    return {}


async def create(store: KeyStore, key: bytes, value: bytes) -> Document:
    if not await store.put(key, value, 0):
        raise Refused(409, EXISTS)
    return {}


async def delete(store: KeyStore, key: bytes, version: int) -> Document:
    if not await store.delete(key, version):
        raise Refused(409, CHANGED)
    return {}


async def count(store: KeyStore, prefix: bytes) -> Document:
    keys, as_of = await store.count(prefix)
    return {"count": keys, "as_of": str(as_of)}


async def delete_all(store: KeyStore, prefix: bytes, as_of: int) -> Document:
    deleted = await store.delete_all(prefix, as_of)
    if deleted is None:
        raise Refused(409, GROWN)
    return {"deleted": deleted}
