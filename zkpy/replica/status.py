"""Facts about a member, for monitoring: read-only, taken at one moment.

`status_of` is cheap and may be called often; `Tables` reads long tables piece by piece.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import chain, islice
from typing import Final

import attrs

from zkpy.base.membership import show
from zkpy.base.summary import Summary
from zkpy.replica.core import Replica
from zkpy.replica.leader.backend import LeaderBackend
from zkpy.replica.membership import configuration_of, text_of, version_of
from zkpy.replica.zookeeper.counts import ResponseSizes, ServingCounts
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.replica.zookeeper.watches import WatchTable
from zkpy.state.acl import allowed
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.listing import Listing
from zkpy.state.quota import Excess, Quota
from zkpy.state.size import stored_bytes
from zkpy.state.tree import DataTree
from zkpy.wire.codes import EventType, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.peer import Role
from zkpy.zab.counts import Counts, Timings
from zkpy.zab.zab import Lost, Zab, ZabStatus

ACLS_READ_MAX: Final = 10_000
"""The entries of distinct ACLs among which a user is looked for: more would hold up clients."""
WAITS_FOR_DATA: Final = (
    "this server has no data, and db.autocreate is false: it waits for a member that has the data. "
    "A member that runs alone does not answer: restart it with all members in its server.N lines "
    "or its --initial-cluster. Only if no member has data, create a new ensemble: run `zkpy init` "
    "on each server, or remove --initial-cluster-state=existing"
)


@attrs.define(frozen=True)
class LinkStatus:
    """One client connection."""

    id: int
    session: int
    """0 until the handshake is answered."""
    timeout_ms: int
    queued: int
    received: int
    sent: int
    opened_ms: int
    heard_ms: int
    last_opcode: int = 0
    """The opcode of the last request; 0 before the first."""
    last_xid: int = -1
    last_zxid: int = 0
    """The zxid in the last reply or event."""


@attrs.define(frozen=True)
class Status:
    """One member.  Sizes in bytes, times in ms of the monotonic clock."""

    mode: str
    """standalone, leader, follower, observer or read-only; empty while it serves no clients."""
    zxid: int
    """The zxid of the last applied transaction."""
    znodes: int
    data_bytes: int
    ephemerals: int
    watches: int
    sessions: int
    """How many global sessions there are."""
    outstanding: int
    packets_received: int
    packets_sent: int
    links: Callable[[], Iterator[LinkStatus]]
    """The client connections, each in its present state."""
    connections: int = 0
    """How many client connections there are."""
    server_id: int = 0
    standalone: bool = True
    voters: int = 1
    """Without those that have no weight."""
    learners: int = 0
    """On a leader: how many members follow it."""
    synced_followers: int = 0
    """On a leader: how many of its learners vote."""
    synced_observers: int = 0
    """On a leader: how many serve clients without a vote."""
    leading_since_ms: int | None = None
    """On a leader: when it began to lead."""
    pending_syncs: int = 0
    """On a leader: how many syncs wait for a quorum."""
    epoch: int = 0
    """The present leader's epoch; 0 without a leader."""
    lag: int = 0
    """On a leader: entries that its slowest synchronised learner has not acknowledged.  On other
    members: committed entries that its disk still lacks."""
    votes: bool = True
    """Whether this member votes, by the voters in force and not by the files."""
    counts: Counts = attrs.field(factory=Counts)
    timings: Timings = attrs.field(factory=Timings)
    served: ServingCounts = attrs.field(factory=ServingCounts)
    sizes: ResponseSizes = attrs.field(factory=ResponseSizes)
    told: Mapping[EventType, Summary] = attrs.field(factory=dict)
    """Event -> how many connections got it."""
    proposal_sizes: tuple[int, int, int] | None = None
    """On a leader: bytes of the last, smallest and largest proposal; -1 before the first."""
    membership: str = ""
    """The configuration in force, in the form of `/zookeeper/config`; empty without addresses."""
    low_space: bool = False
    """The disk is nearly full, so writes that need space are refused."""
    slow_disk: bool = False
    """The disk lacks entries for a second and more after a quorum of the others has them."""
    why_idle: str | None = None
    """Why it serves no clients, if that may last."""
    silent: tuple[int, ...] = ()
    """Voters from which nothing comes, while this member looks for a leader."""
    local_sessions: int = 0
    """How many local sessions there are."""
    leader: int | None = None
    """The leader's server id; None while there is none."""
    phase: str = "broadcast"
    """election, discovery, synchronization or broadcast, ZooKeeper's words."""
    quotas: Callable[[], Mapping[str, Quota]] = dict
    """First element of a path -> limits and usage of all quotas there."""
    observers: tuple[int, ...] = ()
    """On a leader: the members that serve clients without a vote."""
    lags: Mapping[int, int] = attrs.field(factory=dict)
    """On a leader: synchronised member -> entries that it has not acknowledged."""
    lost: Lost | None = None
    """The last leader that this member gave up, and why."""
    stored_bytes: int = 0
    """The size of the data, as `zkpy.state.size` estimates it."""
    stored_bytes_max: int = 0
    """This member's bound on that size, or on a leader the lowest of all members; 0: none."""
    unreachable: str = ""
    """The members that this server cannot connect to, with address and reason."""
    plan_delay: str = ""
    """On a leader: why the members differ from those in the files of some servers."""


@attrs.define(frozen=True)
class WatchCounts:
    """Each path counts once per connection, whatever kinds of watches it has there."""

    connections: int
    paths: int
    watches: int


class Tables:
    """Tables that may be long, read piece by piece so that no client waits for all of them.

    What changes between two pieces is shown as it is then, or not at all."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica

    @property
    def _watches(self) -> WatchTable:
        return self._replica.clients.watches

    @property
    def _links(self) -> Mapping[int, ClientLink]:
        return self._replica.clients.links.by_id

    @property
    def zxid(self) -> int:
        """The zxid of the last applied transaction."""
        return self._replica.zxid

    def watched_paths(self) -> Iterator[str]:
        return self._watches.watched_paths()

    def count_watches(self) -> WatchCounts:
        table = self._watches
        return WatchCounts(table.connection_count, table.path_count, table.pair_count)

    def watchers(self, path: str) -> list[int]:
        """The sessions that watch the path, each once."""
        found = map(self._links.get, self._watches.watchers(path))
        return [link.session for link in found if link is not None]

    def watching_links(self) -> list[int]:
        return self._watches.connections()

    def watched_by(self, link: int) -> tuple[int, Iterator[str]]:
        """The link's session and each path that it watches; session 0 if the link is closed."""
        known = self._links.get(link)
        session = 0
        if known is not None:
            session = known.session
        return session, self._watches.paths_of(link)

    def watches_of(self, session: int) -> int | None:
        """How many paths the session's client watches; None if it is not connected here."""
        link = self._replica.clients.links.by_session.get(session)
        if link is None:
            return None
        return self._watches.count_paths(link.id)

    def address_of(self, session: int) -> str:
        """Where the session's client is; empty if it is not connected here."""
        link = self._replica.clients.links.by_session.get(session)
        if link is None:
            return ""
        return link.address

    def identities_of(self, session: int) -> Identities:
        """Who the session's client is; empty if it is not connected here."""
        link = self._replica.clients.links.by_session.get(session)
        if link is None:
            return ()
        return link.identities

    @property
    def state(self) -> ReplicatedState:
        return self._replica.state

    @property
    def tree(self) -> DataTree:
        return self._replica.state.tree

    def keyspace(self, space: int) -> Keyspace:
        return self._replica.keys.keyspace(space)

    def may_read(self, session: int, path: str) -> bool:
        """Whether the ACL of the znode lets the session's client read it."""
        acl = self._replica.state.tree.acls.get(path)
        if acl is None:
            return True
        link = self._replica.clients.links.by_session.get(session)
        return link is not None and allowed(acl, Perm.READ, link.identities)

    def has_user(self, session: int) -> bool:
        """Whether an ACL names the user as whom the session's client has authenticated, or may
        name it: only `ACLS_READ_MAX` entries are read."""
        identities = self.identities_of(session)
        names = [name for scheme, name in identities if scheme == "digest"]
        lists = islice(self._replica.state.tree.distinct_acls(), ACLS_READ_MAX)
        entries = list(islice(chain.from_iterable(lists), ACLS_READ_MAX))
        return (
            len(entries) == ACLS_READ_MAX
            or ("super", "") in identities
            or any(entry.id in names for entry in entries)
        )

    def children(self, path: str) -> Iterable[str]:
        """The names below a znode, which may change during the iteration.  The caller checks
        whether they may be read."""
        names = self._replica.state.tree.children_of(path)
        if isinstance(names, Listing):
            return names
        return list(names)

    def count_children(self, path: str) -> int:
        return len(self._replica.state.tree.children_of(path))

    def owner_of(self, path: str) -> int:
        """What limits the life of a znode, see `zkpy.state.lifetimes`; 0 if nothing does."""
        tree = self._replica.state.tree
        if path in tree.nodes:
            return tree.owner_of(path)
        return 0

    def reached_quotas(self) -> list[Excess]:
        """The limits that one more znode or byte would exceed."""
        table = self._replica.state.quota
        return [found for root in table.quotas for found in table.excesses(root, 1, 1, _nothing)]

    def owners(self) -> list[int]:
        """The sessions that own ephemerals."""
        return list(self._replica.state.lifetimes.ephemerals)

    def owned_by(self, session: int) -> Iterable[str]:
        """The session's ephemerals, which may change during the iteration.  The result is false if
        there are none."""
        owned = self._replica.state.lifetimes.ephemerals.get(session) or {}
        if isinstance(owned, Listing):
            return owned
        return list(owned)

    def deadlines(self) -> dict[int, list[int]] | None:
        """Monotonic ms -> sessions that expire then unless heard from; None if another member,
        the leader, expires them."""
        return self._replica.backend.session_deadlines()

    def local_deadlines(self) -> dict[int, list[int]] | None:
        """Like `deadlines`, for sessions that only this member knows; None if local sessions are
        off."""
        local = self._replica.clients.local
        if local is None:
            return None
        return local.deadlines()

    def timeouts(self) -> Iterator[tuple[int, int]]:
        """(session, timeout in ms) of sessions that all members know, in order."""
        for session, held in self._replica.state.sessions.items():
            yield session, held.timeout_ms

    def digests(self) -> list[tuple[int, int]]:
        """(zxid, digest of the state there), oldest first; the last is the current one."""
        state = self._replica.state
        return [*self._replica.digests.recent, (state.zxid, state.digest)]


def _nothing(root: str) -> tuple[int, int]:
    """No writes are under way."""
    return 0, 0


_MODES = {
    Role.LEADING: "leader",
    Role.FOLLOWING: "follower",
    Role.OBSERVING: "observer",
    Role.LOOKING: "",
}


def status_of(replica: Replica) -> Status:
    """The present status.  Visits each connection, but not the tree."""
    state = replica.state
    table = replica.clients.links
    links = list(table.by_id.values())
    zab = replica.zab
    backend = replica.backend
    facts = zab.status(backend.now)
    learners = zab.learners
    observers = [sid for sid in learners if not zab.voters.is_voter(sid)]
    leading = backend if isinstance(backend, LeaderBackend) else None
    # A standalone server is an ensemble of one inside, but reports no elections.
    others = not replica.options.standalone
    return Status(
        mode=_mode_of(replica, facts),
        zxid=state.zxid,
        znodes=len(state.tree.nodes),
        data_bytes=state.data_bytes,
        stored_bytes=stored_bytes(state),
        stored_bytes_max=leading.bound.bytes_max
        if leading
        else max(replica.options.limits.data.bytes_max, 0),
        ephemerals=state.lifetimes.ephemeral_count,
        watches=replica.clients.watches.count,
        sessions=len(state.sessions),
        outstanding=len(replica.clients.requests.outstanding),
        packets_received=table.received_by_closed + sum(link.received for link in links),
        packets_sent=table.sent_by_closed + sum(link.sent for link in links),
        links=partial(_link_statuses, replica),
        connections=len(links),
        server_id=replica.options.server_id,
        standalone=replica.options.standalone,
        voters=len(zab.voters.weighty()),
        learners=len(learners),
        synced_followers=sum(map(zab.voters.is_voter, learners)),
        synced_observers=len(observers),
        leading_since_ms=leading.since if leading else None,
        pending_syncs=len(leading.syncs) if leading else 0,
        epoch=zab.epoch,
        lag=facts.lag,
        votes=zab.voters.is_voter(zab.me),
        counts=zab.counts if others else Counts(),
        timings=facts.timings if others else Timings(),
        served=replica.clients.counts,
        sizes=table.sizes,
        told=replica.clients.watches.fired,
        proposal_sizes=backend.proposal_sizes(),
        membership=_membership_of(replica),
        low_space=replica.role.low_space,
        slow_disk=facts.has_slow_disk,
        why_idle=_describe_fetching(replica) or _why_idle(zab, facts),
        silent=tuple(facts.silent),
        local_sessions=replica.clients.local_sessions,
        leader=zab.leader,
        phase=_phase_of(zab),
        quotas=state.quota.by_namespace,
        observers=tuple(observers),
        lags=zab.lags,
        lost=zab.lost,
        plan_delay=leading.reconfigs.automatic.explain() if leading else "",
    )


def _phase_of(zab: Zab) -> str:
    if zab.role is Role.LOOKING:
        return "election"
    if zab.serving:
        return "broadcast"
    if zab.epoch:
        return "synchronization"
    return "discovery"


def _membership_of(replica: Replica) -> str:
    """The configuration in force: members from the log, and addresses also from the files."""
    configured = replica.zab.configured
    if not configured.version:
        return ""
    static = replica.options.membership.static
    text = text_of(configured) or str(configuration_of(configured, static))
    if text:
        return show(text, version_of(configured))
    return ""


def _mode_of(replica: Replica, facts: ZabStatus) -> str:
    if not replica.serving:
        if replica.clients.handshakes.read_only:
            return "read-only"
        return ""
    if not facts.is_in_touch:
        return ""
    if replica.options.standalone:
        return "standalone"
    return _MODES[replica.zab.role]


def _describe_fetching(replica: Replica) -> str | None:
    zab = replica.zab
    snapshot = replica.transfers.incoming
    if snapshot is not None:
        return f"this server is {snapshot.describe(replica.backend.now)} so far"
    if zab.dial is not None and zab.epoch and not replica.serving:
        return f"this server is fetching the latest writes from server {zab.leader}"
    if replica.transfers.outgoing and not replica.serving:
        return "this server leads, and waits for members that are fetching its data"
    return None


def _why_idle(zab: Zab, facts: ZabStatus) -> str | None:
    """Why no clients are served, if that may last."""
    waits = zab.role is Role.LOOKING and facts.is_blank and not zab.options.autocreate
    if facts.why_waiting:
        return facts.why_waiting
    if waits:
        return WAITS_FOR_DATA
    return None


def _link_statuses(replica: Replica) -> Iterator[LinkStatus]:
    return map(status_of_link, list(replica.clients.links.by_id.values()))


def status_of_link(link: ClientLink) -> LinkStatus:
    return LinkStatus(
        link.id,
        link.session,
        link.timeout_ms,
        len(link.queue) + len(link.deferred),
        link.received,
        link.sent,
        link.opened_ms,
        link.heard_ms,
        link.last_opcode,
        link.last_xid,
        link.last_zxid if link.sent > 1 else 0,
    )
