"""Consul's key-value store: the requests of /v1/kv and /v1/txn, and their answers.

`zkpy.state.keys.consul_rules` has the rules.  Here, a request over HTTP becomes a `ConsulRequest`,
and the response becomes JSON.

The ACL of a znode says who may read and change keys: that of /zkpy/kv, or of the deepest one below
it that begins the key, as /zkpy/kv/shop does for the key shop/colour.  Without such a znode, every
client may.
"""

import base64
import binascii
import posixpath
import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Any, Final

import attrs

from zkpy.base.steps import Steps, finish
from zkpy.base.web import JSON, TEXT, Response
from zkpy.consul import answers
from zkpy.consul.answers import Answer
from zkpy.consul.catalog.definitions import Fields
from zkpy.consul.errors import Refusal, bad_request
from zkpy.consul.query import Query, parse_whole
from zkpy.state.acl import Identity, allowed
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.row import key_of
from zkpy.state.tree import DataTree
from zkpy.wire.codes import Perm
from zkpy.wire.consul import ConsulError, Entry, Operation, Verb

RULES: Final = "/zkpy/kv"
OPERATIONS_MAX: Final = 64
"""In a transaction, as in Consul."""
INDEX_MAX: Final = 2**64 - 1
ROWS_KEPT: Final = 4096
KEPT_ROW_BYTES: Final = 512
"""The JSON of the last rows up to this length is kept: about 6 MB at most."""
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


@attrs.define
class Access:
    """What a client may do with keys."""

    tree: DataTree
    identities: tuple[Identity, ...]
    _closed: list[str] | None = attrs.field(default=None, init=False)
    """The keys that have a rule against this client's writes, once a recursive delete has asked."""

    def permits(self, key: str, perm: Perm) -> bool:
        if RULES not in self.tree.nodes:
            return True
        acl = self.tree.acls.get(self.tree.nearest(f"{RULES}/{_without_gaps(key)}"))
        return acl is None or allowed(acl, perm, self.identities)

    def may_read(self, key: bytes) -> bool:
        return self.permits(key.decode(errors="replace"), Perm.READ)

    def readable(self, rows: list[bytes]) -> Iterable[bytes | None]:
        """The rows of a prefix that the client may read, with None for each row that a deeper ACL
        hides."""
        if RULES not in self.tree.children:
            return rows
        return (row if self.may_read(key_of(row)[1:]) else None for row in rows)

    def check(self, operation: Operation) -> None:
        """Raise Refusal if the client may not have this carried out."""
        if RULES not in self.tree.nodes:
            return
        key = operation.key.decode(errors="replace")
        perm = Perm.READ if operation.verb in READS else Perm.WRITE
        self.require(key, perm)
        if operation.verb == Verb.DELETE_TREE:
            closed, prefix = self._find_closed(), _without_gaps(key)
            at = bisect_left(closed, prefix)
            if at < len(closed) and closed[at].startswith(prefix):
                self.require(closed[at], perm)

    def _find_closed(self) -> list[str]:
        if self._closed is None:
            acls, who = self.tree.acls, self.identities
            self._closed = sorted(
                path[len(RULES) + 1 :]
                for path in self.tree.walk(RULES)
                if (acl := acls.get(path)) is not None and not allowed(acl, Perm.WRITE, who)
            )
        return self._closed

    def require(self, key: str, perm: Perm = Perm.READ) -> None:
        if not self.permits(key, perm):
            raise Refusal(403, f"Permission denied: the ACL of {RULES}, or below it, refuses it")


def _without_gaps(key: str) -> str:
    """The key without empty segments, which no rule has."""
    return (re.sub("/+", "/", key) if "//" in key else key).lstrip("/")


# --- /v1/kv


def clean_key(keys: Keyspace, query: Query, key: str) -> str:
    """The key that a URL means.  Consul removes doubled slashes and the segments `.` and `..` from
    it, so `/shop/colour` is `shop/colour`.

    A transaction or an earlier release may have stored a key with such a name.  While that key is
    there, the URL means it."""
    if "//" not in f"/{key}" and "/." not in f"/{key}":
        return key
    stored = consul_rules.stored_key(key.encode())
    end = consul_rules.after_prefix(stored) if reads_tree(query) else stored + b"\0"
    if keys.read(stored, end, 1):
        return key
    clean = posixpath.normpath("/" + key.lstrip("/"))[1:]
    return f"{clean}/" if clean and key.endswith("/") else clean


def reads_tree(query: Query) -> bool:
    """Whether a read is of all keys with a prefix."""
    return "recurse" in query.parameters or "keys" in query.parameters


def parse_write(query: Query, key: str, body: bytes) -> Operation:
    if not key:
        raise bad_request("Missing key name")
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


def show_row(query: Query, row: bytes | None, index: int, *, has_leader: bool) -> Answer:
    """The answer to a read of one key."""
    headers = answers.headers_of(index, has_leader)
    if row is None:
        return Answer(Response(404, TEXT, b"", headers=headers), index)
    if "raw" in query.parameters:
        value = consul_rules.entry_of(row).value
        return Answer(Response(200, "text/plain", value, headers=headers), index)
    body = b"[%b]" % _encode_row(row)
    if "pretty" in query.parameters:
        return finish(answers.show(query, [body], index, has_leader=has_leader))
    return Answer(Response(200, JSON, body, headers=headers), index)


def show_rows(
    query: Query,
    prefix: str,
    rows: Iterable[bytes | None],
    index: int,
    *,
    has_leader: bool,
) -> Steps[Answer]:
    """The answer to a read of a prefix.  `rows` has None for each row that is hidden."""
    if "keys" in query.parameters:
        pieces = yield from answers.join(_encode_keys(rows, query, prefix))
    else:
        pieces = yield from answers.join(map(encode_row, rows))
    if pieces == [b"[]"]:
        return show_row(query, None, index, has_leader=has_leader)
    return (yield from answers.show(query, pieces, index, has_leader=has_leader))


def _encode_keys(rows: Iterable[bytes | None], query: Query, prefix: str) -> Iterator[bytes | None]:
    """For `?keys`: each key up to the first separator behind the prefix, once."""
    separator = query.first("separator") or query.first("seperator")  # Consul takes both
    last = None
    for row in rows:
        key = last if row is None else key_of(row)[1:].decode(errors="replace")
        if key and separator and (end := key.find(separator, len(prefix))) >= 0:
            key = key[: end + len(separator)]
        yield None if key == last else answers.encode(key)
        last = key


def encode_row(row: bytes | None) -> bytes | None:
    """The JSON of a key.  A row includes its index, so equal rows have equal JSON."""
    return row and _encode_row(row)


def _encode_row(row: bytes) -> bytes:
    return _encode_short_row(row) if len(row) <= KEPT_ROW_BYTES else _encode_anew(row)


def _encode_anew(row: bytes) -> bytes:
    return answers.encode(show_entry(consul_rules.entry_of(row)))


_encode_short_row: Final = lru_cache(ROWS_KEPT)(_encode_anew)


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


def parse_txn(plain: object) -> list[Operation]:
    if not isinstance(plain, list):
        raise bad_request("Failed to parse body: it must be a list of operations")
    if len(plain) > OPERATIONS_MAX:
        raise Refusal(
            413, f"Transaction contains too many operations ({len(plain)} > {OPERATIONS_MAX})"
        )
    return [_parse_operation(each) for each in plain]


def find_keyless(operations: Sequence[Operation]) -> list[ConsulError]:
    """The errors of operations that need a key and have none."""
    return [
        ConsulError(operation=number, what="Must provide key")
        for number, each in enumerate(operations)
        if not each.key and each.verb not in (Verb.GET_TREE, Verb.DELETE_TREE, Verb.DESTROY_SESSION)
    ]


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
    try:
        value = base64.b64decode(fields.text("Value"), validate=True)
    except (binascii.Error, ValueError):
        raise fields.wrong("Value", "in base64") from None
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
    entries: Iterable[Entry | None], errors: Sequence[ConsulError], *, is_read: bool
) -> Steps[list[bytes]]:
    """`entries` has None for each one that the client may not read."""
    end = b"}"
    if is_read:
        end = b',"Index":0,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":""}'
    if errors:
        failed = [{"OpIndex": each.operation, "What": each.what} for each in errors]
        return [b'{"Results":null,"Errors":%b%b' % (answers.encode(failed), end)]
    results = (answers.encode({"KV": show_entry(each)}) if each else None for each in entries)
    return (yield from answers.join(results, b'{"Results":[', b'],"Errors":null' + end))
