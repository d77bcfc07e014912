"""A member of a consumer group, compatible with Kafka's high-level consumer (until 0.9).

    consumer = Consumer(client, "group", Subscription({"t": 1}), on_assigned=..., on_revoked=...)
    consumer.start()
    consumer.commit(where, offset)       # while it owns the partition
    consumer.stop()

It registers under /consumers/G/ids, and watches members, topics and brokers.  After each change of
these, every member computes the same assignment, releases the partitions that it loses, and claims
those that it gets.  A claim is an ephemeral under owners/T/P, so a partition has at most one owner;
a member waits with a watch for a partition that is still held.  Each member releases before it
claims, so no two members wait for each other.

Kafka's consumer releases everything at each rebalance, and waits two seconds before it retries a
claim.  This one releases only partitions that go to other members, and a watch reports theirs.

Claims and commits are transactions that check the member's own ids znode, so late requests of an
ended session claim and commit nothing.  `active` is false before the session can have expired:
stop consuming then.  When the session has ended or timed out, the consumer owns nothing, and
`on_lost` gets the lost partitions.  If that session turns out to be alive, the next step takes its
claims up again, or deletes them.  A partition is also lost if another client deletes its claim.
"""

import logging
import os
import socket
import threading
import time
import uuid
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NodeExistsError, NoNodeError, SessionExpiredError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.assign import STRATEGIES, Owners
from zkpy.recipes.kafka.claim_watch import ClaimWatch
from zkpy.recipes.kafka.fields import dump_number
from zkpy.recipes.kafka.formats import Subscription, ThreadId, decode_offset, encode_subscription
from zkpy.recipes.kafka.group import GroupReader, explain_idleness, plan_change, wanted_by
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.worker import LOSSES, Worker
from zkpy.recipes.kafka.znodes import MOST_OPERATIONS, UNKNOWN_OUTCOME, Znodes, chunks
from zkpy.recipes.locks.hold import REASONS
from zkpy.recipes.shared.aio import awaitable, nothing
from zkpy.recipes.shared.callbacks import POLL_S
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.running import LEAVE_S
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import UnknownOutcomeError, Wait, first_error, is_closed, raise_first

log = logging.getLogger(__name__)

Told = Callable[[Sequence[TopicPartition]], object]
KEPT: Final = 100
"""The number of rebalances in `Consumer.rebalances`."""


class NotOwner(Exception):
    """This consumer does not own the partition, or not any more."""


@attrs.frozen
class Rebalance:
    """The measurements of a rebalance that changed something."""

    released: int
    claimed: int
    waiting: int
    """The number of partitions that other members still held."""
    pause_ms: float
    """The time from before the first release to after the last claim.  A partition that this
    consumer released and claimed again had no owner for less than that."""


def make_id(group: str) -> str:
    """Make an id in Kafka's form: `G_HOST-MILLISECONDS-8 HEX DIGITS`."""
    return f"{group}_{socket.gethostname()}-{int(time.time() * 1000)}-{uuid.uuid4().hex[:8]}"


def parents_of_missing(wanted: Iterable[str], existing: Collection[str]) -> list[str]:
    return sorted({path.rpartition("/")[0] for path in wanted if path not in existing})


def list_partitions(partitions: Iterable[TopicPartition]) -> str:
    return ", ".join(map(str, partitions))


class Consumer(Worker):
    """One member of a consumer group.  Several consumers may share a client, and then lose their
    session together."""

    def __init__(
        self,
        client: KazooClient,
        group: str,
        subscription: Subscription,
        *,
        consumer_id: str | None = None,
        strategy: str = "range",
        calm_s: float = 0.0,
        on_assigned: Told | None = None,
        on_revoked: Told | None = None,
        on_lost: Told | None = None,
    ) -> None:
        """`strategy` is "range" or "roundrobin", as in Kafka.  `calm_s` is the delay between a
        change and the rebalance, so that several changes cause only one.

        `on_revoked` is called before partitions are released, also by `stop`, so that the program
        can call `commit_all`.  It runs in a thread of this consumer, and only with a connection;
        if it raises, the error is logged and the partitions are released.  `on_lost` is called
        after the partitions are lost, when a commit is not possible any more, and must not block.
        """
        if any(streams < 1 for streams in subscription.streams.values()):
            raise ValueError("each subscribed topic needs at least one stream")
        self.group = group
        self.consumer_id = consumer_id or make_id(group)
        self._named_in = None if consumer_id else os.getpid()
        """The process that made the id; None if the program gave it."""
        super().__init__(client, f"consumer {self.consumer_id}")
        now_ms = int(time.time() * 1000)
        stamp = subscription.timestamp_ms or now_ms
        self.subscription = attrs.evolve(subscription, timestamp_ms=stamp)
        self.rebalances: deque[Rebalance] = deque(maxlen=KEPT)
        self.calm_s = calm_s
        self._strategy = STRATEGIES[strategy]
        self._assigned = self._loop.callbacks.awaited(on_assigned or nothing)
        self._revoked = self._loop.callbacks.awaited(on_revoked or nothing)
        self._lost = self._loop.callbacks.scheduled(on_lost or nothing)
        self._lock = threading.Lock()
        self._owned: Owners = {}
        self._reader = GroupReader(client, group, self.wake)
        self._claims = ClaimWatch(client, group, self._on_claim_gone, self.wake)
        self._sent: dict[TopicPartition, None] = {}
        """Partitions whose owner znode may be ours: claimed, and not certainly released."""
        self._denied: dict[str, bool] = {}
        """The topics whose owner znodes an ACL protects, each with whether this step met it."""
        self._version: int = 0
        """The version of our own ids znode."""
        self._idleness = ""
        """Why the last step assigned nothing, if it did so."""

    def _begin(self) -> None:
        """Several forked processes may start their copies of this object, so each gets an id."""
        super()._begin()
        if self._named_in not in (None, os.getpid()):
            self.consumer_id, self._named_in = make_id(self.group), os.getpid()
            self.name = self._loop.name = f"consumer {self.consumer_id}"

    @property
    def path(self) -> str:
        return paths.group_id(self.group, self.consumer_id)

    @property
    def _mark(self) -> bytes:
        """The start of the data in our owner znodes: other members may share our session."""
        return f"{self.consumer_id}-".encode()

    @property
    def owned(self) -> Owners:
        """The partitions that this consumer owns, each with the stream that reads it."""
        with self._lock:
            return dict(self._owned)

    @property
    def active(self) -> bool:
        """Whether the program may consume its partitions.  It is false without a connection, with a
        read-only one, and before the session can have expired."""
        return self._loop.session.confirms

    def stop(self, timeout_s: float | None = LEAVE_S) -> None:
        """Release all partitions, and leave the group, in at most `timeout_s` seconds; None sets no
        limit.

        A partition that is not released in time, for example because the connection broke, is
        released in the background, without a call of `on_revoked`.  A commit that was already sent
        may be carried out later, but no further commit is sent."""
        self.leave(self._resign, timeout_s)

    def _disown(self) -> None:
        self._drop(self._owned, "the stop could not wait for `on_revoked` or for the server")

    def _drop(self, partitions: Iterable[TopicPartition], reason: str = "") -> list[TopicPartition]:
        """Take partitions out of `owned`, and return the ones it had.  A loss has a `reason`."""
        with self._lock:
            dropped = [where for where in partitions if where in self._owned]
            for where in dropped:
                del self._owned[where]
            self._claims.forget(dropped)
        if dropped and reason:
            log.warning("%s: lost %s: %s", self.name, list_partitions(dropped), reason)
        elif dropped:
            log.info("%s: releases %s", self.name, list_partitions(dropped))
        return dropped

    def own(self) -> dict[str, bytes]:
        """Without those of partitions."""
        return {self.path: encode_subscription(self.subscription)}

    def _sweep(self, zk: Znodes) -> None:
        zk.sync(paths.CONSUMERS)
        self._clear_up(zk, {})
        super()._sweep(zk)

    def _resign(self, zk: Znodes) -> None:
        """Release everything.  The sync shows claims whose answer was lost.  The consumer's thread
        has ended, so `self.zk` may be replaced by `zk`, which the stop does not interrupt."""
        self.zk = zk
        zk.sync(paths.CONSUMERS)
        self._give_back(list(self.owned))
        self._clear_up(zk, {})
        zk.remove_own(self.path)

    # Offsets.

    def commit(self, where: TopicPartition, offset: int) -> None:
        """Commit the next offset to read.  Raises NotOwner if this consumer has lost the partition,
        which another consumer may be reading already.  Raises UnknownOutcomeError if the answer
        was lost, and another client may have written or deleted the offset since."""
        self.commit_all({where: offset})

    def commit_all(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Commit the offsets of many partitions in one transaction: all of them, or none.  Raises
        the errors of `commit`, and ValueError if the request has more than a million bytes, which
        are about 10,000 partitions."""
        offsets = dict(offsets)  # Other threads may go on changing the caller's mapping.
        values = {paths.offset(self.group, where): dump_number(offsets[where]) for where in offsets}
        existing: Collection[str] = values
        began, is_unsure = self.client.last_zxid, False
        while values:
            self._await_session(offsets)
            try:
                if is_unsure:
                    # The lost request must not be carried out after a later commit.
                    self.zk.sync(paths.CONSUMERS)
                    self._await_session(offsets)
                    if self._has_landed(values, began):
                        return
                if self._try_commit(values, existing):
                    return
                existing = self.zk.ask_all(self.client.exists_async, values)
                self.zk.ensure_all(parents_of_missing(values, existing))
            except SessionExpiredError as ended:
                raise NotOwner(f"{list_partitions(offsets)}: {ended!r}") from ended
            except UNKNOWN_OUTCOME:
                is_unsure = True

    def _has_landed(self, values: Mapping[str, bytes], began: int) -> bool:
        """Whether the offsets have been written after the zxid `began`."""
        found = self.zk.ask_all(self.client.get_async, values)
        written = {path: data for path, (data, stat) in found.items() if stat.mzxid > began}
        if written == values:
            return True
        if written:
            raise UnknownOutcomeError(f"{min(written)} has been written since the commit began")
        for directory in parents_of_missing(values, found):
            if self._may_be_deleted(directory, began):
                raise UnknownOutcomeError(f"{directory} may have been written, and deleted")
        return False

    def _may_be_deleted(self, directory: str, began: int) -> bool:
        """Whether an offset, or a directory above it, may have been deleted after `began`."""
        above = [directory.rsplit("/", levels)[0] for levels in (0, 1, 2)]
        stats = filter(None, (self.zk.call(self.client.exists_async, each) for each in above))
        # `cversion` counts creations and deletions.
        return any(each.pzxid > began and each.cversion != each.numChildren for each in stats)

    def _await_session(self, partitions: Collection[TopicPartition]) -> None:
        """Wait until a commit can be sent.  Raises NotOwner."""

        def find_lost() -> list[TopicPartition]:
            return [where for where in partitions if where not in self._owned]

        with Wait(self.client) as wait:
            wait.session.refuse_own_threads()
            wait.until(lambda: self.active or find_lost() or is_closed(self.client), POLL_S)
        if lost := find_lost():
            raise NotOwner(f"{lost[0]} is not owned by {self.consumer_id}")

    def _try_commit(self, values: Mapping[str, bytes], existing: Collection[str]) -> bool:
        """Whether the offsets are written; False if `existing` is out of date.

        The first commit creates the znode with its value: an old consumer that reads an empty one
        fails, and cannot join its group."""
        transaction = self.zk.transaction()
        transaction.check(self.path, self._version)
        for path, data in values.items():
            if path in existing:
                transaction.set_data(path, data)
            else:
                transaction.create(path, data)
        results = self.zk.commit(transaction)
        why = first_error(results)
        if isinstance(why, NoNodeError) and results[0] is why:
            raise NotOwner(f"{self.path} is gone: the consumer's session has ended")
        raise_first([why], but=(NoNodeError, NodeExistsError))
        return why is None

    def offset(self, where: TopicPartition) -> int | None:
        """Return the last offset that any consumer of the group has committed."""
        found = Znodes(self.client).read(paths.offset(self.group, where))  # also after a stop
        return decode_offset(found.data) if found is not None and found.data else None

    commit_async = awaitable(commit)
    commit_all_async = awaitable(commit_all)
    offset_async = awaitable(offset)

    # The loop.

    def _forget(self) -> None:
        self._reader.forget()
        if not self.is_stopping():  # During the last `on_revoked`, the claims still count.
            self._claims.forget(self.owned)

    def on_state(self, state: State) -> None:
        if state not in LOSSES:
            return
        lost = self._drop(self._owned, REASONS[state])
        if state is State.ENDED:
            self._sent = {}
        if lost:
            self._tell_at_once(self._lost, lost)

    def _on_claim_gone(self, where: TopicPartition) -> None:
        if self._drop([where], "its owner znode was deleted"):
            self._tell_at_once(self._lost, [where])

    def _watch_claims(self) -> None:
        if (session := self.zk.session) is not None:
            self._claims.watch(self.owned, session)

    def step(self) -> float | None:
        if self.zk.session is None:
            return None
        self._watch_claims()
        found = self.zk.read(self.path)
        if found is None or found.owner != self.zk.session:
            data = encode_subscription(self.subscription)
            found = self.zk.create_ephemeral(self.path, data)
        self._version = found.version
        view = self._reader.read(self.zk)
        self._denied = dict.fromkeys(self._denied, False)
        wanted = wanted_by(self.consumer_id, view, self._strategy)
        self._rebalance(wanted)
        if wanted or self._owned:
            self._idleness = ""
        elif (reason := explain_idleness(self.subscription, view)) != self._idleness:
            self._idleness = reason
            log.info("%s: is assigned nothing, because %s", self.name, reason)
        self._denied = {name: True for name, is_met in self._denied.items() if is_met}
        # No watch reports a changed ACL.
        return self.PAUSE_S if self._denied or self._reader.has_skipped else None

    @contextmanager
    def _unless_denied(self, topic: str) -> Iterator[None]:
        """Leave a block on a topic's owner znodes if an ACL refuses it; other topics go on."""
        try:
            yield
        except NoAuthError as why:
            if topic not in self._denied:
                log.warning("%s: cannot use the owners of topic %s: %r", self.name, topic, why)
            self._denied[topic] = True

    def _rebalance(self, wanted: Owners | None) -> None:
        self._clear_up(self.zk, wanted or {})
        change = plan_change(self.owned, wanted)
        if not change.release and not change.claim:
            return
        start = time.monotonic()
        self._give_back(change.release)
        held = self._claim(change.claim)
        pause_ms = (time.monotonic() - start) * 1000
        claimed = len(change.claim) - len(held)
        if change.release or claimed:
            self.rebalances.append(Rebalance(len(change.release), claimed, len(held), pause_ms))

    def _clear_up(self, zk: Znodes, wanted: Owners) -> None:
        """Delete owner znodes that an interrupted step may have left."""
        owned = self.owned
        stray = [where for where in self._sent if where not in owned and where not in wanted]
        for where in stray:
            with self._unless_denied(where.topic):
                self._remove_claim(zk, paths.owner(self.group, where))
                self._sent.pop(where, None)

    def _remove_claim(self, zk: Znodes, path: str) -> None:
        """Delete an owner znode, unless another member has claimed the partition since.  That
        member may share our session, and its id may begin with ours."""
        found = zk.read(path)
        if found is not None and found.data.removeprefix(self._mark).isdigit():
            zk.remove_own(path, self._mark)

    # Releasing.

    def _give_back(self, release: Sequence[TopicPartition]) -> None:
        self._tell(self._revoked, release)
        self._release(release)

    def _tell(self, told: Told, partitions: Sequence[TopicPartition]) -> None:
        """Call a callback.  Its errors are logged, and do not affect the group."""
        if partitions:
            tell(told, partitions, self.name)

    def _release(self, release: Sequence[TopicPartition]) -> None:
        """Release partitions.  They leave `owned` before their znodes are deleted, so that no
        member consumes them in between.

        The transaction checks our ids znode, so it only deletes claims of the present session:
        other members may have claimed an earlier session's partitions since.
        """
        for part in chunks(self._drop(release), MOST_OPERATIONS):
            self._delete(part)

    def _delete(self, part: Sequence[TopicPartition]) -> None:
        """Delete owner znodes in one transaction; if that fails, one by one, if they are still
        ours.

        A delete whose answer was lost must not be sent again without a check: it would delete the
        claim that another member has made since.
        """
        transaction = self.zk.transaction()
        transaction.check(self.path, self._version)
        for where in part:
            transaction.delete(paths.owner(self.group, where))
        try:
            why = first_error(self.zk.commit(transaction))
        except UNKNOWN_OUTCOME as lost:
            self.zk.sync(paths.CONSUMERS)
            why = lost
        for where in part:
            with self._unless_denied(where.topic):
                if why is not None:
                    self._remove_claim(self.zk, paths.owner(self.group, where))
                self._sent.pop(where, None)

    # Claiming.

    def _claim(self, claim: Mapping[TopicPartition, ThreadId]) -> list[TopicPartition]:
        """Claim partitions.  Returns those that other members hold, whose znodes are watched."""
        losses = self.losses
        try:
            self._take(claim, losses)
        except NoAuthError:
            owned, by_topic = self.owned, dict[str, dict[TopicPartition, ThreadId]]()
            for where in (each for each in claim if each not in owned):
                by_topic.setdefault(where.topic, {})[where] = claim[where]
            for topic, its in by_topic.items():
                with self._unless_denied(topic):
                    self._take(its, losses)
        finally:
            owned = self.owned
            if assigned := [where for where in claim if where in owned]:
                log.info("%s: is assigned %s", self.name, list_partitions(assigned))
                self._claims.forget(assigned)
                self._watch_claims()
                self._tell(self._assigned, assigned)
        return [where for where in claim if where not in owned]

    def _take(self, claim: Mapping[TopicPartition, ThreadId], losses: int) -> None:
        free = self._free(claim)
        for part in chunks(free, MOST_OPERATIONS):
            self._claim_part({where: claim[where] for where in part}, losses)
        if not self._loop.is_woken:  # Otherwise the next step does this, with a new assignment.
            owned = self.owned
            self._look_at({w: thread for w, thread in claim.items() if w not in owned}, losses)

    def _free(self, claim: Iterable[TopicPartition]) -> list[TopicPartition]:
        directories = (paths.owners(self.group, where.topic) for where in claim)
        listed = self.zk.ask_all(self.client.get_children_async, directories)
        taken = {f"{directory}/{name}" for directory in listed for name in listed[directory]}
        return [where for where in claim if paths.owner(self.group, where) not in taken]

    def _claim_part(self, claim: dict[TopicPartition, ThreadId], losses: int) -> None:
        """Claim partitions in one transaction.

        If another member claimed one first, it sees a different group than we do.  If this consumer
        was woken since, the next step computes a new assignment; otherwise this tries again without
        the partitions that are taken."""
        self._sent |= dict.fromkeys(claim)
        while claim:
            try:
                results = self._try_claim(claim)
            except UNKNOWN_OUTCOME:
                self.zk.sync(paths.CONSUMERS)
                return
            why = first_error(results)
            if why is None:
                self._note_owned(claim, losses)
                return
            if results[0] is why:
                raise SessionExpiredError(f"{self.path} is gone: the consumer's session has ended")
            if isinstance(why, NoNodeError):
                topics = sorted({where.topic for where in claim})
                self.zk.ensure_all([paths.owners(self.group, topic) for topic in topics])
                continue
            raise_first([why], but=(NodeExistsError,))
            if self._loop.is_woken:
                return
            free = self._free(claim)
            claim = {where: claim[where] for where in free}

    def _try_claim(self, claim: Mapping[TopicPartition, ThreadId]) -> list[Any]:
        transaction = self.zk.transaction()
        transaction.check(self.path, self._version)
        for where, thread in claim.items():
            transaction.create(paths.owner(self.group, where), bytes(thread), ephemeral=True)
        return self.zk.commit(transaction)

    def _look_at(self, held: Mapping[TopicPartition, ThreadId], losses: int) -> None:
        """Watch the partitions that other members hold.

        If an owner znode has gone since, the next step claims the partition at once.  If it is
        ours, a transaction whose answer was lost has claimed it."""
        names = {where: paths.owner(self.group, where) for where in held}
        found = self.zk.read_all(names.values(), self.wake) if held else {}
        session = self.zk.session
        for where, thread in held.items():
            node = found[names[where]]
            if node is None:
                self.wake()
            elif node.owner == session and node.data == bytes(thread):
                self._note_owned({where: thread}, losses)
                continue
            elif node.owner == session and where in self._sent:
                # Another of our streams may have had it before the session timed out.
                self._remove_claim(self.zk, names[where])
            self._sent.pop(where, None)

    def _note_owned(self, claimed: Mapping[TopicPartition, ThreadId], losses: int) -> None:
        """Add claims to `owned`, unless their session has ended since, or this is stopping."""
        self._sent |= dict.fromkeys(claimed)
        with self._lock:
            if self.is_stopping():
                return
            if losses == self.losses:
                self._owned |= claimed
                return
        raise SessionExpiredError("the session ended while partitions were claimed")
