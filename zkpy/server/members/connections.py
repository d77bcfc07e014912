"""Connects a server with the other members of its ensemble.

In: the bound ports of this server (`ports`).  Out: the core's messages, over learner links
(`links`) and as votes (`votes`), to the addresses of the members (`addresses`).

Addresses come from the configuration files.  With `reconfigEnabled`, the newest address in the
log, committed or proposed, comes first (`reconfig`).
"""

import asyncio
import logging
import threading
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

import attrs

from zkpy.base.effects import Ready
from zkpy.base.errors import ConfigError
from zkpy.config import Config, ServerSpec
from zkpy.replica.membership import text_of, version_of
from zkpy.replica.status import Status
from zkpy.server.blocking_calls import aside
from zkpy.server.driver import Driver
from zkpy.server.members.addresses import Directory
from zkpy.server.members.inquiry import ask_for_members, write_answer
from zkpy.server.members.links import PeerLink, Peers
from zkpy.server.members.ports import (
    Ports,
    describe_ports,
    open_ports,
    own_line,
    ports_of,
    wait_for_ports,
    warn_of_loopback,
    warn_of_strangers,
)
from zkpy.server.members.reconfig import MembershipWatch
from zkpy.server.members.vote_links import VoteLinks
from zkpy.server.members.votes import Votes
from zkpy.start.facts import Answer
from zkpy.wire.peer import NO_CLUSTER, Hello, Notification, Role
from zkpy.zab.quorum import VoterSet

if TYPE_CHECKING:
    from zkpy.server.certificates.contexts import Certificates
    from zkpy.server.members.keyring import Keyring
    from zkpy.server.members.links_sasl import PeerLogins
    from zkpy.server.members.logins import Mechanism

log = logging.getLogger("zkpy.server")

Enter = Callable[[Peers, PeerLink], asyncio.Protocol]
"""Returns the protocol of a new connection."""
INQUIRY_S: Final = 1.0
"""How long a member may lack the link to a leader that another member follows, before it asks that
member for the present addresses."""
NAMES_PATIENCE_S: Final = 1.0
"""How long a start waits until the names of the other members are looked up."""


class Facts(Protocol):
    """The part of `Replica` that an `OtherMembers` needs."""

    @property
    def dial(self) -> int | None: ...
    @property
    def voter_sets(self) -> tuple[VoterSet, VoterSet]:
        """The set in force at the last applied entry, and the newest one in the log."""

    def hello(self) -> Hello: ...


class OtherMembers:
    """The other members, from one server's point of view."""

    def __init__(
        self,
        config: Config,
        ports: Ports,
        facts: Facts,
        certificates: "Certificates | None" = None,
        election_keys: Sequence[bytes] = (),
        mechanism: "Mechanism | None" = None,
        token: str = "",
    ) -> None:
        """`certificates` are for links with other members, who log in by `mechanism`."""
        own = own_line(config)
        self.own = own
        self._config = config
        self._ports = ports
        self._facts = facts
        # With TLS, a certificate must name a member, unless members come and go.
        admits_joiners = config.reconfig_enabled or not config.ssl_quorum
        self._directory = Directory(config.servers, own.server_id, admits_joiners=admits_joiners)
        self._certificates = certificates
        self._election_keys = election_keys
        self._mechanism = mechanism
        self._token = token
        self._keyring: Keyring | None = None
        self.membership = MembershipWatch(config, own.server_id, self._directory)
        self._stopped = threading.Event()
        self._opening: asyncio.Task[None] | None = None
        """Binds the ports, if that was not possible at once, or other ones."""
        self._inquiry: asyncio.Task[None] | None = None
        self._peers: Peers | None = None
        self._vote_links: VoteLinks | None = None
        self._votes: Votes | None = None

    async def start(self, driver: Driver) -> None:
        self.membership.move_ports = self._move_ports
        warn_of_strangers(self._config, self.own, self._ports)
        self.membership.follow(*self._facts.voter_sets)
        await self._directory.start(NAMES_PATIENCE_S)
        warn_of_loopback(self.own, self._ports, self._directory)
        logins = self._have_logins()
        self._peers = Peers(
            driver,
            self._directory,
            self._config.limits,
            dial=lambda: self._facts.dial,
            greeting=self._facts.hello,
            enter=self._secure(None if logins is None else logins.enter),
            prepare=None if logins is None else logins.prepare,
            list_members=self._list_members if self._config.reconfig_enabled else None,
        )
        self._vote_links = VoteLinks(self._peers, lambda sid: sid in self.voters.everyone())
        self._votes = Votes(
            self._directory,
            self._vote_links,
            partial(self._receive_vote, driver),
            keys=self._election_keys,
            takes_unsigned=self._config.takes_unsigned_votes,
            keyring=self._keyring,
            trusts_datagrams=self._config.trusts_datagrams,
        )
        driver.ensemble = self  # a vote may cause a pass before the last socket listens
        await self._listen(self._peers, self._votes, self._ports)
        if not self._ports.quorum:
            self._opening = asyncio.create_task(self._wait_for_ports())

    def complete(self, status: Status) -> Status:
        """Add the members that this server cannot reach."""
        failures = "" if self._vote_links is None else self._vote_links.describe_failures()
        if not failures or status.mode:
            return attrs.evolve(status, unreachable=failures) if failures else status
        reasons = [status.why_idle, f"this server cannot reach {failures}"]
        return attrs.evolve(status, unreachable=failures, why_idle="; ".join(filter(None, reasons)))

    def _receive_vote(self, driver: Driver, sid: int, vote: Notification) -> None:
        driver.receive_vote(sid, vote)
        is_free = self._inquiry is None or self._inquiry.done()
        if self._config.reconfig_enabled and vote.role != Role.LOOKING and is_free:
            self._inquiry = asyncio.create_task(self._maybe_inquire(sid, vote.cluster_id))

    async def _maybe_inquire(self, sid: int, cluster_id: bytes) -> None:
        """That member has a leader.  If this one does not reach it, the leader may have joined or
        moved while this member was away."""
        await asyncio.sleep(INQUIRY_S)
        assert self._peers is not None
        spec = self._directory.specs.get(sid)
        is_kin = self._facts.hello().cluster_id in (cluster_id, NO_CLUSTER)
        if self._peers.up or spec is None or not is_kin:
            return
        mechanism = self._mechanism if self._config.members_access.authenticates else None
        for address in spec.addresses:
            ask = partial(ask_for_members, self._config, self._certificates, mechanism, address)
            answer = await aside(ask, "zkpy-inquiry")
            if isinstance(answer, Answer):
                self.membership.hear_of(answer.members)
                return

    def _list_members(self) -> str:
        """The members for a server that asks: those in the log, or else those in the files."""
        voters = self._facts.voter_sets[0]
        if not voters.version or not voters.note:
            return write_answer(str(self._config.membership), 0, self._token)
        return write_answer(text_of(voters), version_of(voters), self._token)

    def _move_ports(self, own: ServerSpec) -> None:
        """A reconfig may have given this server other ports.  Ports that are published under other
        numbers stay."""
        before = self._ports
        if self._config.quorum_ports is not None:
            return
        wanted = {each.quorum_port for each in own.addresses}
        voting = {each.election_port for each in own.addresses}
        if before.quorum and (wanted, voting) != (
            ports_of(before.quorum),
            ports_of(before.election),
        ):
            self._opening = asyncio.create_task(self._move(own, before))

    async def _move(self, own: ServerSpec, before: Ports) -> None:
        """Listen on the new ports first, then leave the old ones."""
        assert self._peers is not None and self._votes is not None
        try:
            new = await aside(partial(open_ports, self._config, own, before), "zkpy-own-ports")
        except (OSError, ConfigError) as why:
            log.error("the ports for the other members stay as they are: %s", why)
            return
        await self._listen(self._peers, self._votes, new)
        left = ports_of(before.quorum) - {each.quorum_port for each in own.addresses}
        silent = ports_of(before.election) - {each.election_port for each in own.addresses}
        self._ports = Ports(
            tuple(each for each in before.quorum if each.getsockname()[1] not in left) + new.quorum,
            tuple(each for each in before.election if each.getsockname()[1] not in silent)
            + new.election,
        )
        self._peers.leave(left)
        self._votes.leave(silent)
        log.info("listening for the other members on %s instead", describe_ports(self._config, own))
        if self._config.etcd.manages_members:
            log.warning("change this member's peer URLs in its flags, too, before its next start")
        elif self._config.dynamic_file is None:
            log.warning(
                "%s still names the old ports: change server.%d there",
                *(self._config.source, own.server_id),
            )

    async def _wait_for_ports(self) -> None:
        ports = await aside(partial(wait_for_ports, self._config, self._stopped), "zkpy-own-name")
        if ports is not None:
            assert self._peers is not None and self._votes is not None
            self._ports = ports
            await self._listen(self._peers, self._votes, ports)
            log.info(
                "listening for the other members on %s", describe_ports(self._config, self.own)
            )
            warn_of_loopback(self.own, ports, self._directory)

    async def _listen(self, peers: Peers, votes: Votes, ports: Ports) -> None:
        await votes.listen(ports.election)
        await peers.listen(ports.quorum)

    def _have_logins(self) -> "PeerLogins | None":
        if self._mechanism is None:
            return None
        from zkpy.server.members.keyring import Keyring  # a server without SASL needs less memory
        from zkpy.server.members.links_sasl import PeerLogins

        access = self._config.members_access
        self._keyring = Keyring(requires=access.requires and not self._election_keys)
        return PeerLogins(access, self._mechanism, self._directory, self._keyring)

    def _secure(self, enter: Enter | None) -> Enter | None:
        """`enter` returns what follows the handshake of TLS."""
        if self._certificates is None:
            return enter
        from zkpy.server.members.links_tls import (
            PeerSecurity,  # a server without TLS needs less memory
        )

        self._certificates.start()
        return PeerSecurity(
            self._certificates,
            self._directory,
            dials_tls=self._config.ssl_quorum,
            takes_plain=self._config.members_unified or not self._config.ssl_quorum,
            tries_tls=self._config.etcd.manages_members,
            enter=enter,
        ).enter

    def stop(self) -> None:
        self._stopped.set()
        for task in filter(None, (self._opening, self._inquiry)):
            task.cancel()
        if self._certificates is not None:
            self._certificates.stop()
        self._directory.stop()
        self.membership.stop()
        if self._votes is not None:
            self._votes.stop()
        if self._peers is not None:
            self._peers.stop()

    def carry_out(self, ready: Ready) -> None:
        """Send the messages of one pass, then connect to the leader that the core names."""
        assert self._peers is not None and self._votes is not None
        if ready.regroups:
            self.membership.follow(*self._facts.voter_sets)
        if ready.peers:
            self._peers.send(ready.peers)
        for sid in ready.peer_closes:
            self._peers.close(sid)
        if ready.votes and self._ports.quorum:  # a server that does not listen must not be elected
            for sid, notification in ready.votes:
                assert isinstance(notification, Notification)
                self._votes.send(sid, notification)
        if ready.regroups:
            self._peers.keep()

    def hold_leader(self, held: bool) -> None:
        """Read nothing from the leader for now, or go on."""
        if self._peers is not None:
            self._peers.hold_leader(held)

    @property
    def voters(self) -> VoterSet:
        """The newest set in the log; without one, the set that the files propose."""
        return self._facts.voter_sets[1]
