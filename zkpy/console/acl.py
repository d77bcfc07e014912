"""Replaces the ACL of a znode by the entries that the page sends."""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from zkpy.base.errors import ZkError
from zkpy.console.tree import PERMISSIONS, Reader, Refused, check_path, check_version
from zkpy.state.acl import allowed, fix_up, valid_ids
from zkpy.wire.codes import ErrorCode, OpCode, Perm
from zkpy.wire.records import ACL, SetACLRequest

_HASHED: Final = re.compile(r"[^:]*:[A-Za-z0-9+/]{22,}={0,2}")
_INVALID: Final = (
    "This ACL is not valid. It needs at least one entry. world has the id anyone, ip has an "
    "address or a network, auth needs a login, and sasl and x509 must be switched on at the server."
)
_LOCKS_OUT: Final = "With this ACL, you can no longer change the ACL in this console."


async def set_acl(
    reader: Reader, question: Mapping[str, Any], digest_id: Callable[[bytes], str]
) -> dict[str, Any]:
    """Replace the ACL of the version that was read.  An ACL that takes the user's own right to
    change it needs `is_sure`.  `digest_id` makes the id for `user:password`."""
    path, entries = check_path(question.get("path")), question.get("acl")
    if not isinstance(entries, list):
        raise Refused(400, "An ACL is a list of entries.")
    acl = [_read_entry(each, digest_id) for each in entries]
    request = SetACLRequest(path, acl, check_version(question.get("version")))
    try:
        await reader.catch_up()
        # The request of another user is sent as it is, so that the audit log has its refusal.
        if reader.may(Perm.ADMIN, path):
            _check_usable(reader, acl, is_sure=question.get("is_sure") is True)
        await reader.client.request(OpCode.SET_ACL, request)
    except ZkError as why:
        if why.code != ErrorCode.INVALID_ACL:
            raise
        raise Refused(400, _INVALID) from None
    return {}


def _check_usable(reader: Reader, acl: list[ACL], *, is_sure: bool) -> None:
    # The server would store user:password as it is, and no login would ever match it.
    if any(each.scheme == "digest" and not _HASHED.fullmatch(each.id) for each in acl):
        raise Refused(400, "A digest user needs a password, or an id of the form user:hash.")
    stored = fix_up(acl, reader.identities, valid_ids(off=()))
    if not is_sure and not allowed(stored, Perm.ADMIN, reader.identities):
        raise Refused(409, _LOCKS_OUT, locks_out=True)


def _read_entry(entry: object, digest_id: Callable[[bytes], str]) -> ACL:
    fields = entry if isinstance(entry, dict) else {}
    scheme, id, words = fields.get("scheme"), fields.get("id"), fields.get("perms")
    password = fields.get("password", "")
    if not (
        isinstance(scheme, str)
        and isinstance(id, str)
        and isinstance(password, str)
        and isinstance(words, list)
        and all(word in PERMISSIONS.values() for word in words)
    ):
        raise Refused(400, "An entry of an ACL has a scheme, an id, and a list of permissions.")
    if password:
        if scheme != "digest":
            raise Refused(400, "Only an entry of the scheme digest has a password.")
        id = digest_id(f"{id.partition(':')[0]}:{password}".encode())
    return ACL(sum(perm for perm, word in PERMISSIONS.items() if word in words), scheme, id)
