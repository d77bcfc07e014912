"""What a member does in its present role: it chooses the backend, and passes the clients on.

Zab decides the role.  Pending changes and session deadlines belong to a backend, and end with it.
A role ends at once.  The next one serves when the entries that were committed at its beginning are
applied, which may take passes.  Clients and their outstanding writes may outlast a role: see
`sessions.failover`.
"""

import random
from collections.abc import Callable
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.steps import earlier
from zkpy.replica.backend import Backend, SuspendedBackend
from zkpy.replica.digests import Digests
from zkpy.replica.keys.requests import KeyRequests
from zkpy.replica.leader.backend import LeaderBackend
from zkpy.replica.learner import ForwardingBackend, LearnerBackend
from zkpy.replica.membership import describe_role
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.read_only import ReadOnlyBackend
from zkpy.replica.sessions.failover import Transition, choose_transition
from zkpy.replica.sessions.leases import HeldLeases
from zkpy.replica.sessions.old_members import LEASES_VERSION, OldLeader
from zkpy.replica.ttl_clock import TtlClock
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.connections import Clients
from zkpy.state.apply import ReplicatedState
from zkpy.wire import forwarding
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import Ping, Role
from zkpy.zab.zab import Zab

READ_ONLY_AFTER_MS: Final = 2000
"""How long a member waits for a quorum before it serves reads alone, as in ZooKeeper.  Most
elections are over by then."""


class CurrentRole:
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
        ttl_clock: TtlClock,
        now: int,
    ) -> None:
        self._options = options
        self._state = state
        self._zab = zab
        self._clients = clients
        self._keys = keys
        self._digests = digests
        self._incarnation = incarnation
        self._rng = rng
        self._wall_clock = wall_clock
        self._ttl_clock = ttl_clock
        self._return_until = now + options.return_ms
        self.has_begun = False
        """Whether the present role has begun: later than `zab.serving`, see `_may_serve`."""
        self._serves_from = 0
        self._serves_clients = False
        """Whether the present role serves clients."""
        self._read_only_at: int | None = None
        """From when this member serves reads alone, if it may and has lost its quorum."""
        self._kept_epoch: int | None = None
        """The epoch in which this member last served, if its clients may outlast that."""
        self._epochs_since = 0
        """How many epochs have been opened in the history since then."""
        self.low_space = False
        self._versions: dict[int, int] = {}
        """Server id -> the version of the protocol on the last link with that member."""
        self._early: list[tuple[int, int, forwarding.Message]] = []
        """(epoch, server, message) that arrived before this leader serves: see `receive`."""
        self._logged_role = ""
        self._entered: tuple[int | None, int, bool] = None, -1, False
        """Zab's leader, epoch and `serving` when the backend was chosen."""
        self.backend = self._make_looking(now)

    # --- roles

    @property
    def is_outdated(self) -> bool:
        """Whether the backend has to be replaced.

        A change of members does not replace it, even if it takes this member's vote or removes it:
        the member serves as before, and the client that asked may be waiting here.
        """
        zab = self._zab
        leader, epoch, serving = self._entered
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
        entry that opens the epoch tells which writes of suspended clients are in the history."""
        is_applied = self._state.zxid >= self._serves_from
        if self._clients.gate.is_suspended and self._state.zxid < zxids.first_of(self._zab.epoch):
            return False
        return is_applied and self._zab.serving and not self._digests.diverged

    def enter_backend(self) -> None:
        serving = self._may_serve()
        self.has_begun = serving
        role = Role.LOOKING
        new_epoch: int | None = None
        if serving:
            role = self._zab.role
            new_epoch = self._zab.epoch
        self.backend.end()
        self._serves_clients = serving and (role is not Role.LEADING or self._leader_serves())
        if self._digests.diverged:
            self._kept_epoch = None
        transition = choose_transition(
            old_epoch=self._kept_epoch,
            later_epochs=self._epochs_since,
            new_epoch=new_epoch,
            may_resume=self._clients.gate.is_suspended and self._epoch_to_keep() is not None,
        )
        now = self.backend.now
        if transition is Transition.SUSPEND:
            self.backend = SuspendedBackend(now)
        elif role is Role.LEADING:
            self.backend = self._make_leader(now)
        elif role is Role.LOOKING:
            self.backend = self._make_looking(now)
        else:
            self.backend = self._make_learner(now)
        self.backend.set_low_space(self.low_space)
        if serving or self._digests.diverged or not self._options.read_only_mode:
            self._read_only_at = None
        elif self._read_only_at is None:
            self._read_only_at = now + max(READ_ONLY_AFTER_MS, self._options.limits.tick_ms)
        self._pass_clients_on(transition)
        self.log_role()

    def _make_leader(self, now: int) -> Backend:
        backend = LeaderBackend(
            self._options,
            self._state,
            self._zab,
            self._clients,
            rng=self._rng,
            wall_clock=self._wall_clock,
            ttl_clock=self._ttl_clock,
            versions=self._versions,
            now=now,
        )
        if now < self._return_until:
            backend.sessions.expiry.postpone(self._return_until)
        return backend

    def _make_looking(self, now: int) -> Backend:
        if self._options.read_only_mode:
            return ReadOnlyBackend(self._state, self._clients, now)
        clients = self._clients
        return ForwardingBackend(
            None, self._incarnation, self._zab, clients.requests, clients.handshakes, now
        )

    def _make_learner(self, now: int) -> Backend:
        leader = self._zab.leader
        assert leader is not None
        files = ""
        if self._options.membership.follows_files:
            files = str(self._options.membership.static)
        uplink = Uplink(self._zab, leader)
        links = self._clients.links
        tick_ms = self._options.limits.tick_ms
        if self._versions[leader] >= LEASES_VERSION:
            leases = HeldLeases(self._state.sessions, links, uplink, tick_ms, now)
        else:
            leases = OldLeader(self._state.sessions, links, uplink, tick_ms, now)
        return LearnerBackend(leader, uplink, self._clients, leases, files, now)

    def log_role(self) -> None:
        """Log the role if it changed; a standalone server has none."""
        if self._zab.is_retrying(self.backend.now):
            return
        text = describe_role(self._zab, self.has_begun)
        if text != self._logged_role and not self._options.standalone:
            if self._logged_role and self._zab.role is Role.LOOKING:
                self._clients.log.warning(text)
            else:
                self._clients.log.info(text)
        self._logged_role = text

    # --- clients

    def _pass_clients_on(self, transition: Transition) -> None:
        backend = self.backend
        if transition is Transition.SUSPEND:
            self._clients.suspend(backend)
            self._keys.suspend()
            return
        if transition is Transition.CLOSE:
            self._clients.enter(
                backend, serving=self._serves_clients, read_only=self._is_read_only()
            )
        else:
            self._clients.resume(backend, transition, is_reader=False)
        if transition is Transition.NEW_EPOCH:
            self._keys.send_again()
        if self.has_begun:
            self._keys.enter(self._state, backend.keys, backend.sync)
        else:
            self._keys.enter(self._state, backend.keys, None)
        self._kept_epoch = self._epoch_to_keep()
        self._epochs_since = 0

    def on_epoch_opened(self, epoch: int) -> None:
        """The entry that opens this epoch is applied."""
        if self._kept_epoch is None or epoch > self._kept_epoch:
            self._epochs_since += 1

    def _epoch_to_keep(self) -> int | None:
        """The present epoch, if this member has clients that may outlast it."""
        if self._serves_clients and self._zab.keeps_clients:
            return self._zab.epoch
        return None

    def adopt(self, state: ReplicatedState) -> None:
        """A SNAP has replaced the state."""
        self._state = state
        self._clients.adopt_state(state)
        self._drop_clients()  # the snapshot has skipped their writes and events

    def _drop_clients(self) -> None:
        """Begin the present role again, without the clients."""
        self._kept_epoch = None
        self.enter_backend()

    def _leader_serves(self) -> bool:
        """Whether this leader serves clients.  The only voter always does."""
        return self._options.leader_serves or self._zab.configured.alone(self._options.server_id)

    def on_voters_changed(self) -> None:
        """After a change of voters, the leader may be the only voter, or no more.  Then only its
        clients must reconnect."""
        serves_clients = self._leader_serves()
        if isinstance(self.backend, LeaderBackend) and serves_clients != self._serves_clients:
            self._serves_clients = serves_clients
            # This call drops the syncs of keys, too.
            self._clients.enter(self.backend, serving=serves_clients, read_only=False)
            self._keys.enter(self._state, self.backend.keys, self.backend.sync)
            self._kept_epoch = self._epoch_to_keep()

    @property
    def needs_probes(self) -> bool:
        """Whether the clients rely on their sessions (C15).  A read-only member's do not."""
        return self.has_begun or self._clients.gate.is_suspended

    # --- time

    def handle_timer(self, now: int) -> None:
        if self._clients.gate.is_suspended and self._has_suspended_too_long(now):
            self._drop_clients()
        if self._is_read_only() and not self._clients.handshakes.read_only:
            self._clients.enter(self.backend, serving=False, read_only=True)
        self.backend.handle_timer()

    def deadline(self) -> int | None:
        due = self.backend.deadline()
        if self._read_only_at is not None and not self._clients.handshakes.read_only:
            due = earlier(due, self._read_only_at)
        return due

    def _has_suspended_too_long(self, now: int) -> bool:
        """Whether the suspended clients have to go.  The lost leader may be alive and let their
        sessions expire, so they never stay beyond syncLimit after its last message (C13)."""
        keep_until = self._zab.keep_until
        if keep_until is not None and now >= keep_until:
            return True
        if self._is_read_only():
            return True
        return self._clients.gate.has_suspended_too_long(self._options.zab.sync_ms, now)

    def _is_read_only(self) -> bool:
        return self._read_only_at is not None and self.backend.now >= self._read_only_at

    # --- other replicas

    def on_link_up(self, sid: int, version: int) -> None:
        self._versions[sid] = version

    def make_ping(self, number: int) -> Ping:
        if self._zab.role is Role.LEADING:
            return self.backend.begin_round(number)
        bytes_max = max(self._options.limits.data.bytes_max, 0)
        return Ping(number, self.backend.take_touched_sessions(), bytes_max)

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
            self._clients.log.failure(f"closing the link with server {sid}: {error}")
            self._zab.drop_link(sid, "cannot decode a message from the leader", self.backend.now)
            return
        if self._zab.role is Role.LEADING and not (self.has_begun and self._zab.serving):
            self._early.append((self._zab.epoch, sid, message))
        else:
            self.backend.receive(sid, message)

    def forget_early(self, sid: int) -> None:
        """Drop the waiting messages of a closed link.  The answers would go to the next process on
        that server, where the same numbers may belong to other connections."""
        self._early = [
            (epoch, sender, message) for epoch, sender, message in self._early if sender != sid
        ]

    def _receive_early(self) -> None:
        """Handle the waiting messages, except those for an earlier leadership.  Their senders have
        disconnected the clients, or send the requests again."""
        early = self._early
        self._early = []
        for epoch, sid, message in early:
            if epoch == self._zab.epoch:
                self.backend.receive(sid, message)
