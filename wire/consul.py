"""Requests to the keyspace of Consul's clients: keys, locks and sessions.

Consul's own API is JSON over HTTP.  These messages are what the log holds of it, so their fields
never change their meaning.
"""

from collections.abc import Sequence
from enum import IntEnum

from zkpy.wire.protobuf_message import Field, Message, uint64


class Verb(IntEnum):
    """The names in /v1/txn, and those for sessions, whose entries have the id as key."""

    SET = 0
    CAS = 1
    LOCK = 2
    UNLOCK = 3
    DELETE = 4
    DELETE_CAS = 5
    DELETE_TREE = 6
    GET = 7
    GET_TREE = 8
    CHECK_INDEX = 9
    CHECK_SESSION = 10
    CHECK_NOT_EXISTS = 11
    CREATE_SESSION = 12
    DESTROY_SESSION = 13
    GET_SESSION = 14
    LIST_SESSIONS = 15


class Operation(Message):
    """`session` is an id, a new one for CREATE_SESSION, whose `value` is what the API tells of the
    session.  Without a `ttl_s` a session lasts until it is destroyed."""

    verb: Field[int, 1, Verb] = 0
    key: Field[bytes, 2] = b""
    value: Field[bytes, 3] = b""
    flags: Field[int, 4, uint64] = 0
    index: Field[int, 5, uint64] = 0
    session: Field[str, 6] = ""
    lock_delay_ms: Field[int, 7] = 0
    ttl_s: Field[int, 8] = 0
    deletes: Field[bool, 9] = False
    """The end of the session deletes its keys, and does not only release them."""


class ConsulRequest(Message):
    """All operations take effect, in order, or none."""

    operations: Field[Sequence[Operation], 1] = ()


class Entry(Message):
    key: Field[bytes, 1] = b""
    value: Field[bytes, 2] = b""
    flags: Field[int, 3, uint64] = 0
    lock_index: Field[int, 4, uint64] = 0
    session: Field[str, 5] = ""
    create_index: Field[int, 6, uint64] = 0
    modify_index: Field[int, 7, uint64] = 0
    row: Field[bytes, 8] = b""
    """A long stored row, in place of all other fields: see `consul_rules.unpacked`."""


class ConsulError(Message):
    """`operation` is the number of the one that failed, from 0."""

    operation: Field[int, 1] = 0
    what: Field[str, 2] = ""


class ConsulResponse(Message):
    """With errors, nothing has changed."""

    index: Field[int, 1, uint64] = 0
    entries: Field[Sequence[Entry], 2] = ()
    errors: Field[Sequence[ConsulError], 3] = ()
