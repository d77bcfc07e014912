"""Consul's key-value store: the requests of /v1/kv and /v1/txn, and their answers.

`zkpy.state.keys.consul_rules` has the rules.  Here, a request over HTTP becomes a `ConsulRequest`,
and the response becomes JSON.

The ACL of a znode says who may read and change keys: that of /zkpy/kv, or of the deepest one below
it that begins the key, as /zkpy/kv/shop does for the key shop/colour.  Without such a znode, every
client may.
"""

import base64
import binascii
from collections.abc import Iterable
from typing import Any, Final

import attrs

from zkpy.consul.catalog.definitions import Fields
from zkpy.consul.catalog.queries import Query, parse_whole
from zkpy.consul.errors import Refusal, bad_request
from zkpy.consul.steps import Steps, collect, encode, use_up
from zkpy.state.acl import Identity, allowed
from zkpy.state.tree import DataTree
from zkpy.wire.codes import Perm
from zkpy.wire.consul import ConsulError, ConsulRequest, Entry, Operation, Verb

RULES: Final = "/zkpy/kv"
VALUE_BYTES_MAX: Final = 512 * 1024
OPERATIONS_MAX: Final = 64
"""In a transaction, as in Consul."""
INDEX_MAX: Final = 2**64 - 1
_VERBS: Final = {
    "set": Verb.SET,
    "cas": Verb.CAS,
    "lock": Verb.LOCK,
    "unlock": Verb.UNLOCK,
    "get": Verb.GET,
    "get-tree": Verb.GET_TREE,
    "check-index": Verb.CHECK_INDEX,
    "check-session": Verb.CHECK_SESSION,
    "check-not-exists": Verb.CHECK_NOT_EXISTS,
    "delete": Verb.DELETE,
    "delete-tree": Verb.DELETE_TREE,
    "delete-cas": Verb.DELETE_CAS,
}
READS: Final = (
    *(Verb.GET, Verb.GET_TREE, Verb.CHECK_INDEX, Verb.CHECK_SESSION, Verb.CHECK_NOT_EXISTS),
    *(Verb.GET_SESSION, Verb.LIST_SESSIONS),
)


# --- access


@attrs.frozen
class Access:
    """What a client may do with keys."""

    tree: DataTree
    identities: tuple[Identity, ...]

    def permits(self, key: str, perm: Perm) -> bool:
        path = RULES
        if path not in self.tree.nodes:
            return True
        for part in filter(None, key.split("/")):
            if f"{path}/{part}" not in self.tree.nodes:
                break
            path += f"/{part}"
        acl = self.tree.acls.get(path)
        return acl is None or allowed(acl, perm, self.identities)

    def may_read(self, entry: Entry) -> bool:
        """A prefix may have keys with another ACL below it."""
        return self.permits(entry.key.decode(errors="replace"), Perm.READ)

    def check(self, operation: Operation) -> None:
        """Raise Refusal if the client may not have this carried out."""
        key = operation.key.decode(errors="replace")
        perm = Perm.READ if operation.verb in READS else Perm.WRITE
        keys = [key]
        if operation.verb == Verb.DELETE_TREE and RULES in self.tree.nodes:
            known = (path.removeprefix(f"{RULES}/") for path in self.tree.walk(RULES))
            keys += [each for each in known if each.startswith(key)]
        if not all(self.permits(each, perm) for each in keys):
            raise Refusal(403, f"Permission denied: the ACL of {RULES}, or below it, refuses it")


# --- /v1/kv


def parse_read(query: Query, key: str) -> Operation:
    is_tree = "recurse" in query.parameters or "keys" in query.parameters
    if not key and not is_tree:
        raise bad_request("Missing key name")
    return Operation(verb=Verb.GET_TREE if is_tree else Verb.GET, key=key.encode())


def parse_write(query: Query, key: str, body: bytes) -> Operation:
    if not key:
        raise bad_request("Missing key name")
    if len(body) > VALUE_BYTES_MAX:
        raise Refusal(413, f"Request body({len(body)} bytes) too large, max: {VALUE_BYTES_MAX}")
    flags = _whole(query, "flags")
    operation = Operation(verb=Verb.SET, key=key.encode(), value=body, flags=flags)
    named = [name for name in ("cas", "acquire", "release") if name in query.parameters]
    if len(named) > 1:
        raise bad_request(f"Conflicting flags: {'&'.join(named)}")
    if named == ["cas"]:
        operation.verb, operation.index = Verb.CAS, _whole(query, "cas")
    elif named:
        operation.verb = Verb.LOCK if named == ["acquire"] else Verb.UNLOCK
        operation.session = query.first(named[0])
    return operation


def parse_delete(query: Query, key: str) -> Operation:
    is_tree = "recurse" in query.parameters
    if not key and not is_tree:
        raise bad_request("Missing key name")
    if is_tree and "cas" in query.parameters:
        raise bad_request("Conflicting flags: recurse&cas")
    if "cas" in query.parameters:
        index = _whole(query, "cas")
        return Operation(verb=Verb.DELETE_CAS, key=key.encode(), index=index)
    return Operation(verb=Verb.DELETE_TREE if is_tree else Verb.DELETE, key=key.encode())


def _whole(query: Query, name: str) -> int:
    text = query.first(name)
    return parse_whole(text, f"{name} must be a whole number, not {text!r:.50}")


def show_keys(entries: Iterable[Entry], prefix: str, separator: str) -> Steps[list[str]]:
    """For `?keys`: each key up to the first separator behind the prefix, once."""
    shown: dict[str, None] = {}
    for entry in entries:
        key = entry.key.decode(errors="replace")
        end = key.find(separator, len(prefix)) if separator else -1
        shown[key if end < 0 else key[: end + len(separator)]] = None
        yield
    return [*shown]


def show_entry(entry: Entry) -> dict[str, Any]:
    shown = {
        "LockIndex": entry.lock_index,
        "Key": entry.key.decode(errors="replace"),
        "Flags": entry.flags,
        "Value": base64.b64encode(entry.value).decode() if entry.value else None,
    }
    if entry.session:
        shown["Session"] = entry.session
    return shown | {"CreateIndex": entry.create_index, "ModifyIndex": entry.modify_index}


# --- /v1/txn


def parse_txn(plain: object) -> ConsulRequest:
    if not isinstance(plain, list):
        raise bad_request("Failed to parse body: it must be a list of operations")
    if len(plain) > OPERATIONS_MAX:
        raise Refusal(
            413, f"Transaction contains too many operations ({len(plain)} > {OPERATIONS_MAX})"
        )
    return ConsulRequest(operations=[_parse_operation(each) for each in plain])


def _parse_operation(plain: object) -> Operation:
    whole = Fields(plain, "the operation")
    if whole.get("Session") is not None:
        fields = Fields(whole.get("Session"), "Session")
        if fields.text("Verb") not in ("delete", "destroy"):
            raise bad_request(f"unknown Session verb {fields.text('Verb')!r:.50}")
        inner = Fields(fields.get("Session") or fields.plain, "Session")
        return Operation(verb=Verb.DESTROY_SESSION, session=inner.text("ID"))
    if whole.get("KV") is None:
        raise bad_request("transactions here have operations of the kinds KV and Session alone")
    fields = Fields(whole.get("KV"), "KV")
    verb = _VERBS.get(fields.text("Verb"))
    if verb is None:
        raise bad_request(f"unknown KV verb {fields.text('Verb')!r:.50}")
    key = fields.text("Key")
    if not key and verb not in (Verb.GET_TREE, Verb.DELETE_TREE):
        raise bad_request("Missing key name")
    try:
        value = base64.b64decode(fields.text("Value"), validate=True)
    except (binascii.Error, ValueError):
        raise fields.wrong("Value", "in base64") from None
    if len(value) > VALUE_BYTES_MAX:
        raise Refusal(413, f"Value for key {key!r:.100} is too large, max: {VALUE_BYTES_MAX}")
    return Operation(
        verb=verb,
        key=key.encode(),
        value=value,
        flags=_uint64(fields, "Flags"),
        index=_uint64(fields, "Index"),
        session=fields.text("Session"),
    )


def _uint64(fields: Fields, name: str) -> int:
    value = fields.number(name)
    if value > INDEX_MAX:
        raise fields.wrong(name, f"{INDEX_MAX} at most")
    return value


def encode_txn(
    entries: Iterable[Entry], errors: Iterable[ConsulError], *, is_pretty: bool
) -> Steps[list[bytes]]:
    """The results are encoded by themselves: get-tree may have many."""
    results = yield from collect({"KV": show_entry(each)} for each in entries)
    inner = yield from encode(results or None, is_pretty=is_pretty)
    failed = [{"OpIndex": each.operation, "What": each.what} for each in errors]
    outer = yield from encode({"Results": None, "Errors": failed or None}, is_pretty=is_pretty)
    if is_pretty:
        inner = yield from collect(each.replace(b"\n", b"\n    ") for each in use_up(inner))
    before, _, behind = b"".join(outer).partition(b"null")
    inner[0] = before + inner[0]
    inner[-1] += behind
    return inner
