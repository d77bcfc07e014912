"""Reads and writes many znodes with few round trips, in bounded memory."""

import logging
import select
import time
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from itertools import islice
from typing import Any, Final, TypeVar

import attrs
import click
from kazoo.exceptions import EXCEPTIONS, KazooException, NoAuthError, NoNodeError, RolledBackError
from kazoo.protocol.serialization import (
    GetData,
    MultiHeader,
    Transaction,
    int_struct,
    stat_struct,
)
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL

from zkpy.base.errors import ConfigError
from zkpy.cli.client.link import Client, Link
from zkpy.cli.recipe_client import Connection
from zkpy.cli.refusals import explain
from zkpy.cli.subtrees.dump_file import Znode
from zkpy.wire.codes import OpCode

T = TypeVar("T")

BURST: Final = 200
"""kazoo writes a byte to a socket pair for each request, and Linux blocks after about 270."""
BATCHES_AHEAD: Final = 8
BATCH_BYTES: Final = 64 * 1024
OPERATION_BYTES: Final = 128
"""Each request counts this much beside its own bytes, so a multi holds up no client for long."""
PROGRESS_S: Final = 2.0


@contextmanager
def connected(connection: Connection, timeout_s: float) -> Iterator[Client]:
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # The commands report what matters.
    link = Link(connection.server, timeout_s, identities=connection.identities, tls=connection.tls)
    with closing(link):
        try:
            # kazoo makes a new selector for each wait, which doubles the time of a dump.  That
            # serves programs with more than 1,024 open files, and a command has only a few.
            link.client.handler.select = select.select
            link.client.sync("/")
            yield link.client
        except KazooException as why:
            raise ConfigError(explain(why)) from None


def rooted(client: Client, path: str) -> str:
    """Return the path on the server, with the client's chroot."""
    return f"{client.chroot}{path}".removesuffix("/") or "/"


def with_progress(items: Iterable[T], text: str) -> Iterator[T]:
    """Print the number of items so far, and the text, every few seconds."""
    due = time.monotonic() + PROGRESS_S
    for count, item in enumerate(items):
        if count > 1 and time.monotonic() >= due:
            click.echo(f"{count:,} {text}", err=True)
            due = time.monotonic() + PROGRESS_S
        yield item


def in_bursts(requests: Iterator[tuple[str, Any]]) -> Iterator[tuple[str, Any]]:
    """Run a generator that sends requests, and yield each path with its reply or its exception."""
    while burst := list(islice(requests, BURST)):
        _, last = burst[-1]
        last.wait()  # A wait for each reply would switch between threads each time.
        for path, result in burst:
            yield path, outcome(result)


@attrs.define
class Operation:
    path: str
    requests: list[Any]
    """The requests go into the same multi."""
    size: int
    """About how many bytes the server has to handle for it."""
    needs_previous: bool = False
    """Whether it could overwrite another client's data if the operation before it fails."""


def _batches(operations: Iterable[Operation]) -> Iterator[list[Operation]]:
    batch: list[Operation] = []
    size = 0
    for operation in operations:
        needed = operation.size + OPERATION_BYTES * len(operation.requests)
        if batch and size + needed > BATCH_BYTES:
            yield batch
            batch, size = [], 0
        batch.append(operation)
        size += needed
    if batch:
        yield batch


class _MultiRead(Transaction):  # type: ignore[misc]  # kazoo has no types
    """Several GetData in one request."""

    type = int(OpCode.MULTI_READ)

    @classmethod
    def deserialize(cls, reply: bytes, offset: int) -> list[Any]:
        results: list[Any] = []
        while True:
            header, offset = MultiHeader.deserialize(reply, offset)
            if header.done:
                return results
            if header.type == GetData.type:
                data, stat = GetData.deserialize(reply, offset)
                results.append((data, stat))
                offset += int_struct.size + len(data or b"") + stat_struct.size
            else:
                results.append(EXCEPTIONS[header.err]())
                offset += int_struct.size


def _send(client: Client, multi: type[Transaction], batch: list[Operation]) -> Any:
    result = client.handler.async_result()
    requests = [request for operation in batch for request in operation.requests]
    if len(requests) == 1:  # The largest znodes do not fit into a multi.
        client._call(requests[0], result)
    else:
        client._call(multi(requests), result)
    return result


def _run(
    client: Client, multi: type[Transaction], operations: Iterable[Operation]
) -> Iterator[tuple[str, Any]]:
    """Yield the path of each request, with its reply or its exception."""
    sent: deque[Iterator[tuple[str, Any]]] = deque()
    for batch in _batches(operations):
        must_wait = any(operation.needs_previous for operation in batch)
        while len(sent) > BATCHES_AHEAD or (sent and must_wait):
            yield from sent.popleft()
        sent.append(_replies(batch, _send(client, multi, batch)))
    for replies in sent:
        yield from replies


def _replies(batch: list[Operation], result: Any) -> Iterator[tuple[str, Any]]:
    paths = [operation.path for operation in batch for _ in operation.requests]
    if len(paths) == 1:
        yield paths[0], outcome(result)
    else:
        yield from zip(paths, result.get(), strict=True)


def outcome(result: Any) -> Any:
    """Wait for a request, and return its reply or its exception."""
    try:
        return result.get()
    except KazooException as why:
        return why


def check(path: str, reply: object) -> None:
    if isinstance(reply, NoAuthError):
        raise ConfigError(f"{path}: an ACL forbids this; name an identity with --auth")
    if isinstance(reply, KazooException):
        raise ConfigError(explain(reply, path))


def write(client: Client, operations: Iterable[Operation]) -> None:
    for path, reply in _run(client, Transaction, operations):
        if not isinstance(reply, RolledBackError):  # A later operation has the reason.
            check(path, reply)


def find_forbidden(client: Client, trials: Iterable[Operation]) -> set[str]:
    """Return the paths of the operations that an ACL forbids.  Each one goes into its own multi."""
    sent = ((trial.path, _send(client, Transaction, [trial])) for trial in trials)
    forbidden = set()
    for path, replies in with_progress(in_bursts(sent), "ACLs checked"):
        check(path, replies)
        if any(isinstance(reply, NoAuthError) for reply in replies):
            forbidden.add(path)
    return forbidden


def set_acls(client: Client, acls: Iterable[tuple[str, Iterable[ACL]]]) -> None:
    sent = ((path, client.set_acls_async(path, list(acl))) for path, acl in acls)
    for path, reply in with_progress(in_bursts(sent), "ACLs set"):
        check(path, reply)


def read(
    client: Client, paths: Iterable[str], unreadable: list[str]
) -> Iterator[tuple[Znode, ZnodeStat]]:
    """Yield the znodes that exist.  If an ACL hides a znode, add its path to `unreadable`.

    The ACL is read first, because its reply tells the size of the data."""
    acls: deque[tuple[list[ACL], ZnodeStat]] = deque()

    def is_found(path: str, reply: object) -> bool:
        if isinstance(reply, NoAuthError):
            unreadable.append(path)
        if isinstance(reply, NoAuthError | NoNodeError):
            return False
        check(path, reply)
        return True

    def ask_for_data() -> Iterator[Operation]:
        sent = ((path, client.get_acls_async(path)) for path in paths)
        for path, reply in in_bursts(sent):
            if is_found(path, reply):
                acl, stat = reply
                acls.append((acl, stat))
                request = GetData(rooted(client, path), watcher=None)
                yield Operation(path, [request], len(path) + stat.dataLength)

    for path, reply in _run(client, _MultiRead, ask_for_data()):
        acl, earlier = acls.popleft()
        if not is_found(path, reply):
            continue
        data, stat = reply
        is_same_acl = (stat.czxid, stat.aversion) == (earlier.czxid, earlier.aversion)
        if not is_same_acl and not stat.ephemeralOwner:
            yield from read(client, [path], unreadable)
        else:
            # `cversion` counts creates and deletes, but only creates take a sequence number.
            sequence = (stat.cversion + stat.numChildren) % (1 << 32) // 2
            yield Znode(path, data, tuple(acl), stat.version, sequence), stat
