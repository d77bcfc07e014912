"""Consul's keyspace, as the handlers of keys and sessions use it.

Writes go to the core, which has their rights judged at their place in the order of the log.  A read
waits until this member has caught up with the leader, and then looks at the keyspace and the ACLs
itself.  All reads that arrive before the same pass of the core share that wait.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from zkpy.base.web import Response
from zkpy.consul.errors import Refusal
from zkpy.consul.kv import Access
from zkpy.consul.query import Query
from zkpy.replica.core import Replica
from zkpy.replica.keys.requests import LeaseTime
from zkpy.server.clock import monotonic_ms
from zkpy.server.consul.audit import ConsulAudit
from zkpy.server.consul.blocking_queries import BlockingQueries, Look
from zkpy.server.consul.callers import Call
from zkpy.server.driver import Driver
from zkpy.server.step_runner import StepRunner
from zkpy.state.keys import consul_rules, refusals
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.wire.consul import ConsulRequest, ConsulResponse, Operation
from zkpy.wire.etcd import CompactionRequest
from zkpy.wire.forwarding import Identities
from zkpy.wire.grpc_status import PERMISSION_DENIED, RESOURCE_EXHAUSTED, UNAVAILABLE

CHANGES_MAX: Final = 256
"""After more changes than this in one pass, all blocking queries look again, because finding the
right ones would take longer."""
_NOTHING: Final = ConsulRequest()
_WORDS: Final = {
    refusals.NO_SPACE: (
        507,
        "the store is full: delete keys, or raise maxDataBytes, or free the disk",
    ),
    refusals.TOO_MANY_REQUESTS: (429, "too many requests are under way: try again later"),
    refusals.TOO_LARGE: (413, "Request body is too large for one entry of the log"),
    refusals.MAY_BE_DONE: (500, "leadership lost while committing log: the write may be done"),
}
"""The refusals of the core in the words of Consul's port."""

Authorizer = Callable[[Access], None]
"""Raises Refusal unless the ACLs permit a request."""


class KeyStore:
    def __init__(
        self, driver: Driver, replica: Replica, step_runner: StepRunner, *, is_standalone: bool
    ) -> None:
        self._is_standalone = is_standalone
        self._driver = driver
        self._replica = replica
        self._core = replica.keys
        self._audit = driver.audit and ConsulAudit(driver.audit)
        self._waiting: dict[int, list[asyncio.Future[Any]]] = {}
        """The number of a request to the core -> the futures for its answer."""
        self._catching_up = 0
        """The number of the read that the next pass will begin, or 0."""
        self._queries = BlockingQueries[tuple[bytes, bool]](step_runner)
        """A topic is a key of the keyspace, and whether it is a prefix."""
        self._prefix_lengths = Counter[int]()
        """How many blocking queries wait for a prefix of each length."""
        self._revision = 0
        """Blocking queries know of all changes up to this one."""
        self.session_changes = 0
        """Grows whenever a session may have begun or ended."""
        driver.after_pass.append(self._deliver)

    def close(self) -> None:
        self._driver.after_pass.remove(self._deliver)

    @property
    def keyspace(self) -> Keyspace:
        return self._core.keyspace(CONSUL)

    @property
    def has_leader(self) -> bool:
        return self._replica.zab.leader is not None

    def access(self, identities: Identities) -> Access:
        """The rights of a client at this moment."""
        return Access(self._replica.state.tree, identities)

    # --- requests; all raise Refusal

    def is_current(self, query: Query) -> bool:
        """Whether the keyspace may be read at once.  A standalone server has applied each write
        that it has acknowledged.  Until a member has had a leader, its state may lack the ACLs."""
        return (self._is_standalone or query.is_stale) and self._core.has_joined

    async def catch_up(self, query: Query) -> None:
        """Wait until the keyspace has every acknowledged write, unless the read may be stale."""
        if self.is_current(query):
            return
        if not self._catching_up:
            self._catching_up = self._core.read(_NOTHING, monotonic_ms(), CONSUL)
        _unless_refused(await self._expect(self._catching_up))

    def block_on_key(self, call: Call, key: bytes, look: Look) -> Awaitable[Response]:
        """Answer a read, which may wait for a change of the key."""
        return self._queries.answer(call, (key, False), look)

    async def block_on_prefix(self, call: Call, prefix: bytes, look: Look) -> Response:
        """Answer a read, which may wait for a change of any key with the prefix."""
        if not call.query.is_blocking:
            return (await look()).response
        self._prefix_lengths[len(prefix)] += 1
        try:
            return await self._queries.answer(call, (prefix, True), look)
        finally:
            self._prefix_lengths[len(prefix)] -= 1
            if not self._prefix_lengths[len(prefix)]:
                del self._prefix_lengths[len(prefix)]

    async def transact(
        self, call: Call, operations: list[Operation], *, is_read: bool = False
    ) -> ConsulResponse:
        """Carry out operations on keys."""

        def authorizer(access: Access) -> None:
            for each in operations:
                access.check(each)

        if not is_read:
            return await self.write(operations, call, authorizer)
        request, authorize = (
            ConsulRequest(operations=operations),
            self._authorizer(call.identities, authorizer),
        )
        number = self._core.read(request, monotonic_ms(), CONSUL, call.query.is_stale, authorize)
        found: ConsulResponse = await self._ask(number)
        return found

    async def write(
        self,
        operations: list[Operation],
        call: Call | None = None,
        authorizer: Authorizer | None = None,
    ) -> ConsulResponse:
        """The server's own writes have neither a call nor an authorizer."""
        request = ConsulRequest(operations=operations)
        authorize = self._authorizer(call.identities, authorizer) if call and authorizer else None
        number = self._core.write(request, monotonic_ms(), CONSUL, authorize)
        if self._audit is not None:
            return await self._audit.change_keys(call, operations, self._ask(number))
        found: ConsulResponse = await self._ask(number)
        return found

    async def renew(self, session: str, identities: Identities, authorizer: Authorizer) -> bool:
        """Give a session its full time again.  Returns False if it has ended."""
        lease, authorize = consul_rules.lease_of(session), self._authorizer(identities, authorizer)
        left: LeaseTime = await self._ask(
            self._core.renew(lease, monotonic_ms(), CONSUL, authorize)
        )
        return left.ttl > 0

    async def compact(self, revision: int) -> None:
        request = CompactionRequest(revision=revision)
        await self._ask(self._core.write(request, monotonic_ms(), CONSUL))

    def _authorizer(self, identities: Identities, authorizer: Authorizer) -> Callable[[], None]:
        return partial(self._authorize, identities, authorizer)

    def _authorize(self, identities: Identities, authorizer: Authorizer) -> None:
        try:
            authorizer(self.access(identities))
        except Refusal as refusal:
            raise refusals.Refusal(PERMISSION_DENIED, refusal.text) from None

    async def _ask(self, number: int) -> Any:
        """The core answers each request, at the latest when it has waited too long for a leader."""
        try:
            return _unless_refused(await self._expect(number))
        finally:
            if self._waiting.pop(number, None) is not None:  # the client has left
                self._core.forget(number)

    def _expect(self, number: int) -> "asyncio.Future[Any]":
        answer = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(number, []).append(answer)
        self._driver.request_pass()
        return answer

    # --- after each pass of the core

    def _deliver(self) -> None:
        self._catching_up = 0
        for number, answer in self._core.take_answers(CONSUL):
            for waiting in self._waiting.pop(number, ()):
                if not waiting.done():
                    waiting.set_result(answer)
        keys = self._core.keyspace(CONSUL)
        if keys.revision == self._revision:
            return
        first = keys.since(self._revision + 1)
        has_gap = self._revision < keys.compacted  # as after a snapshot from the leader
        self._revision = keys.revision
        if has_gap or len(keys.history) - first > CHANGES_MAX:
            self.session_changes += 1
            self._queries.notify_all()
        else:
            self._notify([change.key for change in keys.history[first:]])

    def _notify(self, changed: list[bytes]) -> None:
        """Only the lengths of prefixes that queries wait for are tried.  All prefixes of a key
        would cost the square of its length."""
        self.session_changes += any(key.startswith(consul_rules.SESSIONS) for key in changed)
        topics = self._queries.topics
        if not topics:
            return
        lengths = self._prefix_lengths
        woken = {(key, False) for key in changed}
        for key in changed:
            prefixes = ((key[:length], True) for length in lengths if length <= len(key))
            woken.update(each for each in prefixes if each in topics)
        for topic in sorted(woken):
            self._queries.notify(topic)


def _unless_refused(answer: object) -> Any:
    if not isinstance(answer, refusals.Refusal):
        return answer
    if answer.code == PERMISSION_DENIED:
        raise Refusal(403, answer.message)
    known = _WORDS.get((answer.code, answer.message))
    if known is not None:
        raise Refusal(*known)
    if answer.code == RESOURCE_EXHAUSTED:  # beyond `maxRequestWork`: a retry cannot help
        raise Refusal(413, answer.reason)
    is_leaderless = answer.code == UNAVAILABLE
    raise Refusal(500, f"No cluster leader: {answer.reason}" if is_leaderless else answer.reason)
