"""What a member does in its present role: it chooses the backend, and passes the clients on.

Zab decides the role.  PendingChanges changes and session deadlines belong to a backend, and end
with it.  A role ends at once.  The next one serves when the entries that were committed at its
beginning are applied, which may take passes.  Clients and their outstanding writes may outlast a
role: see `zkpy.replica.zookeeper.keeping`.
"""

import random
from collections.abc import Callable
from functools import partial
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.steps import earlier
from zkpy.replica.backend import Backend, HoldingBackend
from zkpy.replica.digests import Digests
from zkpy.replica.keys.requests import KeyRequests
from zkpy.replica.keys.roles import LearnerKeys
from zkpy.replica.leader.backend import LeaderBackend
from zkpy.replica.learner import Carrier, LearnerBackend
from zkpy.replica.membership import describe_role
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.read_only import ReadOnlyBackend
from zkpy.replica.ttl_clock import TtlClock
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.keeping import Passage, choose_passage
from zkpy.state.apply import ReplicatedState
from zkpy.wire import forwarding
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import Ping, Role
from zkpy.zab.zab import Zab

READ_ONLY_AFTER_MS: Final = 2000
"""How long a member waits for a quorum before it serves reads alone, as in ZooKeeper.  Most
elections are over by then."""


class PresentRole:
    """Its time is `backend.now`, which the replica sets for each input."""

    def __init__(
        self,
        options: ReplicaOptions,
        state: ReplicatedState,
        zab: Zab,
        clients: Clients,
        keys: KeyRequests,
        digests: Digests,
        *,
        incarnation: int,
        rng: random.Random,
        wall_clock: Callable[[], int],
        elapsed: TtlClock,
        now: int,
    ) -> None:
        self._options, self._state, self._zab = options, state, zab
        self._clients, self._keys, self._digests = clients, keys, digests
        self._incarnation, self._rng = incarnation, rng
        self._wall_clock, self._elapsed = wall_clock, elapsed
        self._return_until = now + options.return_ms
        self.has_begun = False
        """Whether the present role has begun: later than `zab.serving`, see `_may_serve`."""
        self._serves_from = 0
        self._welcome = False
        """Whether the present role serves clients."""
        self._reads_from: int | None = None
        """From when this member serves reads alone, if it may and has lost its quorum."""
        self.withheld = False
        """Replies are withheld while zab is paused, and while clients are held."""
        self._keeps_from = 0
        """The epoch in which this member last served, if its clients may outlast that; else 0."""
        self._epochs_since = 0
        """How many epochs have been opened in the history since then."""
        self.low_space = False
        self._early: list[tuple[int, int, forwarding.Message]] = []
        """(epoch, server, message) that arrived before this leader serves: see `receive`."""
        self._told = ""
        """The last notice about the role."""
        self._entered: tuple[int | None, int, bool] = None, -1, False
        """Zab's leader, epoch and `serving` when the backend was chosen."""
        self.backend = self._look(now)

    # --- roles

    @property
    def is_outdated(self) -> bool:
        """Whether the backend has to be replaced.

        A change of members does not replace it, even if it takes this member's vote or removes it:
        the member serves as before, and the client that asked may be waiting here.
        """
        zab, (leader, epoch, serving) = self._zab, self._entered
        return zab.epoch != epoch or zab.serving != serving or zab.leader != leader

    def change_role(self) -> None:
        """End the present role.  A backend that does not serve stays until the next one does."""
        self._entered = self._zab.leader, self._zab.epoch, self._zab.serving
        self._serves_from = self._zab.log.ready
        if self.has_begun or not self._zab.serving:
            self.enter_backend()

    def maybe_begin(self) -> None:
        """Entries have been applied, so the present role may be able to begin."""
        if not self.has_begun and self._may_serve():
            self.enter_backend()
        if self._early and self.has_begun:
            self._receive_early()

    def _may_serve(self) -> bool:
        """Whether the entries are applied that were committed when zab began to serve.

        A leader checks writes against the state and its own proposals, and would miss those
        entries.  A learner waits for no later ones: there may always be more.  But only the
        entry that opens the epoch tells which writes of held clients are in the history."""
        is_applied = self._state.zxid >= self._serves_from
        if self._clients.keeping.is_holding and self._state.zxid < zxids.first_of(self._zab.epoch):
            return False
        return is_applied and self._zab.serving and not self._digests.diverged

    def enter_backend(self) -> None:
        self.has_begun = serving = self._may_serve()
        role = self._zab.role if serving else Role.LOOKING
        self.backend.end()
        self._welcome = serving and (role is not Role.LEADING or self._leader_serves())
        passage = choose_passage(
            left=0 if self._digests.diverged else self._keeps_from,
            opened=self._epochs_since,
            entered=self._zab.epoch if serving else None,
            may_resume=self._clients.keeping.is_holding and self._epoch_to_keep() != 0,
        )
        now = self.backend.now
        self.backend = HoldingBackend(now) if passage is Passage.HOLD else self._make(role, now)
        self.backend.set_low_space(self.low_space)
        if serving or self._digests.diverged or not self._options.read_only_mode:
            self._reads_from = None
        elif self._reads_from is None:
            self._reads_from = now + max(READ_ONLY_AFTER_MS, self._options.limits.tick_ms)
        self._pass_clients_on(passage)
        self.tell_role()

    def _make(self, role: Role, now: int) -> Backend:
        if role is Role.LEADING:
            return self._lead(now)
        return self._look(now) if role is Role.LOOKING else self._pass_on_to(self._zab.leader, now)

    def _lead(self, now: int) -> Backend:
        backend = LeaderBackend(
            self._options,
            self._state,
            self._zab,
            self._clients,
            rng=self._rng,
            wall_clock=self._wall_clock,
            elapsed=self._elapsed,
            now=now,
        )
        if now < self._return_until:
            backend.wait_for_clients(self._return_until)
        return backend

    def _look(self, now: int) -> Backend:
        if self._options.read_only_mode:
            return ReadOnlyBackend(self._state, self._clients.requests, self._clients.links, now)
        return self._pass_on_to(None, now)

    def _pass_on_to(self, leader: int | None, now: int) -> Backend:
        clients, rules = self._clients, self._options.membership
        carrier: Carrier = self._zab
        if leader is not None:
            carrier = Uplink(self._zab, leader)
        backend = LearnerBackend(
            leader,
            self._incarnation,
            carrier,
            clients.requests,
            clients.handshakes,
            clients.links,
            now,
            str(rules.static) if rules.follows_files else "",
        )
        if leader is not None:
            backend.keys = LearnerKeys(self._incarnation, partial(carrier.send, leader))
        return backend

    def tell_role(self) -> None:
        """Log the role if it changed; a standalone server has none."""
        if self._zab.is_retrying(self.backend.now):
            return
        text = describe_role(self._zab, self.has_begun)
        if text != self._told and not self._options.standalone:
            self._clients.tell(bool(self._told) and self._zab.role is Role.LOOKING, text)
        self._told = text

    # --- clients

    def _pass_clients_on(self, passage: Passage) -> None:
        backend = self.backend
        if passage is Passage.HOLD:
            self._clients.hold(backend)
            self._keys.suspend()
            return
        if passage is Passage.CLOSE:
            if self.withheld:
                self._clients.links.discard_output()
            self._clients.enter(backend, self._welcome, self._is_read_only())
        else:
            self._clients.resume(backend, passage)
        if passage is Passage.NEW_EPOCH:
            self._keys.send_again()
        self._keys.enter(self._state, backend.keys, backend.sync if self.has_begun else None)
        self.withheld = False
        self._keeps_from = self._epoch_to_keep()
        self._epochs_since = 0

    def note_epoch(self, epoch: int) -> None:
        """The entry that opens this epoch is applied."""
        self._epochs_since += epoch > self._keeps_from

    def _epoch_to_keep(self) -> int:
        """The present epoch, if this member has clients that may outlast it; else 0."""
        return self._zab.epoch if self._welcome and self._zab.keeps_clients else 0

    def adopt(self, state: ReplicatedState) -> None:
        """A SNAP has replaced the state."""
        self._state = state
        self._clients.adopt_state(state)
        self._drop_clients()  # the snapshot has skipped their writes and events

    def _drop_clients(self) -> None:
        """Begin the present role again, without the clients."""
        self._keeps_from = 0
        self.enter_backend()

    def _leader_serves(self) -> bool:
        """Whether this leader serves clients.  The only voter always does."""
        return self._options.leader_serves or self._zab.configured.alone(self._options.server_id)

    def judge_welcome(self) -> None:
        """After a change of voters, the leader may be the only voter, or no more.  Then only its
        clients must reconnect."""
        welcome = self._leader_serves()
        if isinstance(self.backend, LeaderBackend) and welcome != self._welcome:
            self._welcome = welcome
            self._clients.enter(self.backend, welcome)  # this drops the syncs of keys, too
            self._keys.enter(self._state, self.backend.keys, self.backend.sync)
            self._keeps_from = self._epoch_to_keep()

    @property
    def needs_contact(self) -> bool:
        """Whether the clients rely on their sessions (C15).  A read-only member's do not."""
        return self.has_begun or self._clients.keeping.is_holding

    # --- time

    def handle_timer(self, now: int) -> None:
        if self._clients.keeping.is_holding and self._has_held_enough(now):
            self._drop_clients()
        if self._is_read_only() and not self._clients.handshakes.read_only:
            self._clients.enter(self.backend, False, True)
        self.backend.handle_timer()

    def deadline(self) -> int | None:
        due = self.backend.deadline()
        if self._reads_from is not None and not self._clients.handshakes.read_only:
            due = earlier(due, self._reads_from)
        return due

    def _has_held_enough(self, now: int) -> bool:
        """Whether the held clients have to go.  The lost leader may be alive and let their sessions
        expire, so they never stay beyond syncLimit after its last message (C13)."""
        keep_until = self._zab.keep_until
        if keep_until is not None and now >= keep_until:
            return True
        return self._clients.keeping.is_over(self._options.zab.sync_ms, now) or self._is_read_only()

    def _is_read_only(self) -> bool:
        return self._reads_from is not None and self.backend.now >= self._reads_from

    # --- other replicas

    def make_ping(self, number: int) -> Ping:
        if self._zab.role is Role.LEADING:
            self.backend.begin_round(number)
            return Ping(number, wants_lines=self.backend.wants_lines())
        return Ping(number, self.backend.take_heard(), max(self._options.limits.data.bytes_max, 0))

    def receive(self, sid: int, data: bytes) -> None:
        """Handle a message of another replica.

        A learner may serve while its leader's disk (D3) or state is still behind.  Its messages
        wait here then.  If they were dropped, a write of a local session could be lost while the
        next one of the same session is applied (C2).  Limits on the learners bound their number.

        For the same reason an undecodable message ends the link.
        """
        try:
            message = forwarding.decode(data)
        except RemoteProtocolError as error:
            self._clients.failures.append(f"closing the link with server {sid}: {error}")
            self._zab.drop_link(sid, "cannot decode a message from the leader", self.backend.now)
            return
        if self._zab.role is Role.LEADING and not (self.has_begun and self._zab.serving):
            self._early.append((self._zab.epoch, sid, message))
        else:
            self.backend.receive(sid, message)

    def forget_early(self, sid: int) -> None:
        """Drop the waiting messages of a closed link.  The answers would go to the next process on
        that server, where the same numbers may belong to other connections."""
        self._early = [each for each in self._early if each[1] != sid]

    def _receive_early(self) -> None:
        """Handle the waiting messages, except those for an earlier leadership.  Their senders have
        disconnected the clients, or send the requests again."""
        early, self._early = self._early, []
        for epoch, sid, message in early:
            if epoch == self._zab.epoch:
                self.backend.receive(sid, message)
