"""The changes of members during one leadership.

A client may send a reconfig right after the answer to the one before.  So the request is deferred
until that change is complete, and, if that change has removed the leader, until the members have
connected to this one.  Later requests of the connection cannot overtake it, because their member
defers them too.
"""

from collections.abc import Callable
from typing import Final

from zkpy.base.membership import Configuration, parse_configuration
from zkpy.replica.leader.auto_reconfig import AutoReconfig
from zkpy.replica.membership import configuration_of, members_of, note_of, version_of
from zkpy.replica.operator_log import OperatorLog
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.static_members import StaticMembers
from zkpy.wire.codes import ErrorCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.txn import ErrorTxn, SetDataTxn, Txn, TxnHeader
from zkpy.zab.zab import Zab

CONNECTING_MS: Final = 2000
"""A leader serves as soon as a quorum follows it.  The other members get this time to connect."""
CHECKS_PER_TICK: Final = 8
"""How often at most a timer asks `AutoReconfig` for a change."""


class Reconfig:
    def __init__(self, header: TxnHeader, body: object, identities: Identities) -> None:
        self.header = header
        self.body = body
        self.identities = identities


class Reconfigs:
    def __init__(
        self,
        options: ReplicaOptions,
        zab: Zab,
        log: OperatorLog,
        wall_clock: Callable[[], int],
        now: int,
    ) -> None:
        self._zab = zab
        self._log = log
        self._rules = options.membership
        self._tick_ms = options.limits.tick_ms
        self._connected_by = now + CONNECTING_MS
        self.deferred: list[Reconfig] = []
        self._files: StaticMembers | None = None
        if self._rules.follows_files:
            patience_ms = self._tick_ms * options.limits.sync_ticks
            self._files = StaticMembers(options.server_id, self._rules.static, patience_ms, now)
        self.automatic = AutoReconfig(zab, self._rules, self._files, wall_clock, log)
        self._check_at = now

    # --- what `prepare.EnsembleView` asks for

    @property
    def changing(self) -> bool:
        return self._zab.changing_voters

    @property
    def version(self) -> int:
        return version_of(self._zab.voters)

    @property
    def configuration(self) -> Configuration:
        return configuration_of(self._zab.voters, self._rules.static)

    @property
    def voters_min(self) -> int:
        return self._rules.voters_min

    def may_become(self, new: Configuration) -> bool:
        return self._zab.may_change_voters(members_of(new))

    # --- the reconfigs of clients

    @property
    def is_completing(self) -> bool:
        """Whether the last change is decided, and its client answered, but not yet complete."""
        return self._zab.changing_voters and not self._zab.deciding_voters

    def awaits_members(self, txn: Txn, now: int) -> bool:
        """Whether a reconfig was refused for want of members that may still be connecting."""
        if now >= self._connected_by:
            return False
        return type(txn) is ErrorTxn and txn.code == ErrorCode.NEW_CONFIG_NO_QUORUM

    def defer(self, reconfig: Reconfig) -> None:
        self.deferred.append(reconfig)

    def take_deferred(self) -> list[Reconfig]:
        deferred = self.deferred
        self.deferred = []
        return deferred

    def drop_deferred(self, session: int) -> list[Reconfig]:
        """Drop the deferred reconfigs of a session that becomes a global one, and return them.

        They were sent while it was a local session, on a connection that is closed: an open one
        would have deferred the request that made the session global.  The member's guarantee for
        a local session does not cover the global one, which may be closed or on another member
        when the reconfig's turn comes (C10, C12).
        """
        dropped: list[Reconfig] = []
        for reconfig in self.take_deferred():
            if reconfig.header.session == session:
                dropped.append(reconfig)
            else:
                self.defer(reconfig)
        return dropped

    def propose(self, header: TxnHeader, txn: SetDataTxn) -> None:
        """The entry has no transaction: its voter set carries the text of `/zookeeper/config`."""
        assert txn.data is not None
        text = txn.data.decode()
        new = members_of(parse_configuration(text))
        self._zab.propose_voters(new, note_of(header, text))
        old_voters = list(self._zab.voters.members.voters)
        self._log.info(f"reconfig: changing voters {old_voters} to {sorted(new.voters)}")

    def deadline(self, now: int) -> int | None:
        if self.deferred and now < self._connected_by:
            return self._connected_by
        return None

    # --- the changes that the leader makes by itself

    @property
    def follows_files(self) -> bool:
        return self._files is not None

    def handle_timer(self, now: int) -> None:
        if now >= self._check_at:
            self._check_at = now + self._tick_ms // CHECKS_PER_TICK
            self.automatic.propose_if_due(now)

    def on_listed(self, server: int, text: str, now: int) -> None:
        """That member has sent the server lines of its files."""
        if self._files is not None and self._zab.serving:
            self._files.on_listed(server, text)
            self.automatic.propose_if_due(now)

    def on_member_lost(self, server: int) -> None:
        if self._files is not None:
            self._files.forget(server)
