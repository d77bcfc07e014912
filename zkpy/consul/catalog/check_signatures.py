"""Signatures: proof that a server has noted which client a health check came from.

The server calls whom a check names, and may reach machines that its clients cannot.  So it calls
the client that has registered the check, and no other.  But any client of ZooKeeper's protocol may
write registrations into the tree, and name there whom it likes.  A signature is the HMAC of a check
and its caller.  Its key is in the tree, where only the servers themselves read and write:

    /zkpy/calls        its ACL lets no client create or delete the key
    /zkpy/calls/key    nor read it

The leader lets no setAcl change these two.  The leaders of 0.2.0 did, so a key counts only while
neither ACL has ever been set: a client may have read it, or made it, in between.
"""

import hashlib
import hmac
import json
from typing import Final

import attrs

from zkpy.consul.catalog.definitions import Check
from zkpy.state import znode as zn
from zkpy.state.tree import DataTree
from zkpy.wire.records import ACL

ABOVE: Final = "/zkpy/calls"
PATH: Final = f"{ABOVE}/key"
NOBODY: Final = (ACL(31, "digest", "nobody:-"),)
"""No password has this digest.  The servers act as the superuser, who needs no entry."""


def find_key(tree: DataTree) -> bytes:
    """The key; b"" if there is none that its ACL hides at present."""
    znode = tree.nodes.get(PATH)
    if znode is None or any(tree.acls.get(path) != NOBODY for path in (ABOVE, PATH)):
        return b""
    return zn.data_of(znode) or b""


def find_trusted_key(tree: DataTree) -> bytes:
    """The key; b"" if there is none that has always been secret."""
    key = find_key(tree)
    return key if key and not any(zn.aversion(tree.nodes[each]) for each in (ABOVE, PATH)) else b""


def sign(check: Check, caller: str, key: bytes) -> Check:
    """The check, which the server may make of this client's address."""
    check = attrs.evolve(check, caller=caller)
    return attrs.evolve(check, seal=_hmac(check, key))


def is_signed(check: Check, key: bytes) -> bool:
    return bool(check.caller and key) and hmac.compare_digest(check.seal, _hmac(check, key))


def _hmac(check: Check, key: bytes) -> str:
    call = (check.caller, check.kind, check.target, check.method, check.header, check.body)
    return hmac.digest(key, json.dumps(call).encode(), hashlib.sha256).hex()
