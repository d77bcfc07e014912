"""One seed, from the draw of its faults to its verdict.

There are two phases. *Safety*: clients work, the seed's faults happen, and `Invariants` checks
every step. *Liveness*: all faults are repaired; within a limit there must be a leader, every member
must serve and hold the same log and tree, and a new write must commit. Then the clients leave, and
their sessions, ephemerals and watches must go with them. A seed with slow links then makes one
write that takes longer to cross a link than syncLimit.  Last, the histories are checked against
the log.

The same `Plan` gives the same run, event for event, as `Result.trace_hash` shows.
"""

import gc
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import attrs

from zkpy.base.steps import STEP_NS
from zkpy.base.zxid import show
from zkpy.replica.leader.backend import LeaderBackend
from zkpy.simulator import histories, keys
from zkpy.simulator.cluster import Member, SimulatedEnsemble
from zkpy.simulator.histories import Connection, History, Summary
from zkpy.simulator.invariants import Invariants
from zkpy.simulator.keys import KeysClient, KeysPort
from zkpy.simulator.model import CONFIG, Model
from zkpy.simulator.network import Conditions
from zkpy.simulator.readers import LATE, ReadingMember
from zkpy.simulator.setup import SUPERUSER, Setup
from zkpy.simulator.swarm import (
    Faults,
    Nemesis,
    Oracle,
    Reconfigurer,
    draw_conditions,
    draw_failover_faults,
    draw_faults,
    draw_rot,
    draw_two_leaders,
)
from zkpy.simulator.timeline import NETWORK
from zkpy.simulator.workload import REGISTER, SETUP, Client, Mix, draw_mix
from zkpy.simulator.world import MS, SECOND, Violation, World
from zkpy.state import znode as zn
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.wire import records
from zkpy.wire.codes import CreateMode, OpCode
from zkpy.wire.records import OPEN_ACL

RECONFIG_CHANCE: Final = 0.2
WEIGHTS_CHANCE: Final = 0.25
LOCAL_CHANCE: Final = 0.15
BATCHES_CHANCE: Final = 0.7
KEYS_CHANCE: Final = 0.3
FAILOVER_CHANCE: Final = 0.6
OPTED_OUT_CHANCE: Final = 0.25
SLOW_LINKS_CHANCE: Final = 0.15
LARGE_VALUE_BYTES: Final = 50_000
SMALL_WINDOW_BYTES: Final = 100_000
LEADER_TICKS: Final = 40
"""Ticks from the last repair to a leader. One failed attempt, up to its initLimit, is included."""
LIVENESS_TICKS: Final = 120
"""Ticks from the last repair until all members have recovered."""


@attrs.define(frozen=True)
class Plan:
    """The content of one run; all of it follows from seed and command line."""

    seed: int
    setup: Setup
    conditions: Conditions
    faults: Faults
    mixes: tuple[Mix, ...]
    """One mix per client."""
    duration: int
    """Duration of the first phase, in microseconds."""
    reconfig_interval: int = 0
    """Mean interval of changes of membership, in microseconds; 0: there are none."""
    keys_clients: int = 0
    """How many clients of keyspaces there are."""
    bandwidth: int | None = None
    """Bytes per second between members during the faults, if the seed has slow links."""


@attrs.define(frozen=True)
class Choice:
    """The command line's choices for all seeds."""

    members: int | None = None
    """Number of voters; drawn if None."""
    observers: int | None = None
    oracle: bool = False
    faults: bool = True
    reconfig: bool | None = None
    """Whether the membership changes; drawn if None."""
    seconds: int | None = None
    """Virtual time of the first phase; drawn if None."""
    readers: bool = False
    """Whether each member has reader processes."""
    keys: bool | None = None
    """Whether there are clients of keyspaces; drawn if None."""
    failover: bool | None = None
    """Whether silent leaders are replaced early, and clients are kept; drawn if None."""


DRAWN: Final = Choice()
"""Whether there are no choices, so that everything is drawn."""


@attrs.define
class Result:
    seed: int
    virtual: int = 0
    """Microseconds simulated."""
    cpu: float = 0.0
    """Seconds that the run took."""
    events: int = 0
    trace_hash: int = 0
    elections: int = 0
    faults: dict[str, int] = attrs.Factory(dict)
    boundaries: dict[str, int] = attrs.Factory(dict)
    """Calls in which processes died while they wrote."""
    summary: Summary | None = None
    violation: Violation | None = None
    text: str = ""
    """The violation, with the exception that caused it, if there is one."""


def draw_plan(seed: int, choice: Choice = DRAWN) -> Plan:
    rng = random.Random(f"{seed} plan")
    duration = (choice.seconds or rng.choice((4, 8, 8, 15, 30))) * SECOND
    setup = _draw_setup(rng, choice)
    faults = draw_faults(rng, duration) if choice.faults else Faults({})
    if choice.faults:
        faults.intervals.update(draw_rot(random.Random(f"{seed} rot"), duration))
    conditions = draw_conditions(rng)
    count = rng.choice((1, 2, 3, 3, 5, 8))
    session_ticks = random.Random(f"{seed} sessions").choice((2, 4, 4))
    mixes = [draw_mix(rng, session_ticks * setup.tick_ms) for _ in range(count)]
    setup, interval = _draw_reconfigs(seed, choice, setup, duration)
    if not setup.changes:
        setup = _draw_weights(random.Random(f"{seed} weights"), setup)
    inflight_bytes = random.Random(f"{seed} inflight").choice((1000, 1 << 20, 1 << 20))
    setup = attrs.evolve(setup, inflight_bytes=inflight_bytes)
    if random.Random(f"{seed} batches").random() < BATCHES_CHANCE:
        setup = attrs.evolve(setup, batches=True)
    at_once = random.Random(f"{seed} ends").choice((1, 2, 500))
    per_pass = random.Random(f"{seed} parts").choice((2, 4, 2000))
    setup = attrs.evolve(setup, ephemerals_at_once=at_once, changes_per_pass=per_pass)
    setup = attrs.evolve(setup, look_ns=random.Random(f"{seed} looks").choice((0, STEP_NS)))
    if random.Random(f"{seed} local").random() < LOCAL_CHANCE:
        setup = attrs.evolve(setup, local_sessions=len(setup.ids) > 1)
    keys_clients = _draw_keys(random.Random(f"{seed} keys"), choice)
    rng = random.Random(f"{seed} failover")
    drawn = rng.random() < FAILOVER_CHANCE
    if len(setup.ids) > 1 and (drawn if choice.failover is None else choice.failover):
        setup = _draw_failover(rng, setup)
        faults.intervals.update(draw_failover_faults(rng, duration) if choice.faults else {})
    if choice.faults and len(setup.voters) > 2:
        faults = draw_two_leaders(random.Random(f"{seed} two leaders"), faults, duration)
    plan = Plan(seed, setup, conditions, faults, tuple(mixes), duration, interval, keys_clients)
    return _draw_slow_links(random.Random(f"{seed} slow links"), plan)


def _draw_slow_links(rng: random.Random, plan: Plan) -> Plan:
    """In some seeds the links are slow, and the first client writes large values."""
    if len(plan.setup.ids) == 1 or rng.random() >= SLOW_LINKS_CHANCE:
        return plan
    first = attrs.evolve(plan.mixes[0], data_bytes=LARGE_VALUE_BYTES, think=100 * MS)
    bandwidth = rng.choice((200_000, 1_000_000))
    return attrs.evolve(plan, mixes=(first, *plan.mixes[1:]), bandwidth=bandwidth)


def _draw_failover(rng: random.Random, setup: Setup) -> Setup:
    """Mostly both settings, and sometimes with servers that have neither.  The failover time may be
    longer than the sessions, and than syncLimit."""
    ticks, keeps = rng.choice((0.6, 0.6, 0.6, 1.5, 4, 12, 0)), rng.random() < 0.8
    count = rng.choice((1, 1, 2)) if rng.random() < OPTED_OUT_CHANCE else 0
    return attrs.evolve(
        setup,
        failover_ms=int(ticks * setup.tick_ms),
        keeps_clients=keeps,
        opted_out=tuple(rng.sample(setup.ids, count)),
    )


def _draw_keys(rng: random.Random, choice: Choice) -> int:
    drawn = rng.random() < KEYS_CHANCE
    return rng.choice((1, 2, 4)) if (drawn if choice.keys is None else choice.keys) else 0


def _draw_reconfigs(seed: int, choice: Choice, setup: Setup, duration: int) -> tuple[Setup, int]:
    """With random numbers of its own, so that the rest of the plan stays the same."""
    rng = random.Random(f"{seed} reconfig")
    drawn = rng.random() < RECONFIG_CHANCE and not choice.oracle
    if not (drawn if choice.reconfig is None else choice.reconfig):
        return setup, 0
    count = len(setup.ids)
    strangers = range(count + 1, count + 1 + rng.choice((0, 1, 2, 2)))
    interval = duration // rng.choice((5, 15, 40))
    return attrs.evolve(setup, strangers=tuple(strangers), reconfig=True), interval


def _draw_weights(rng: random.Random, setup: Setup) -> Setup:
    """Voters with different weights, some with none, and groups of them."""
    count = len(setup.voters)
    if count < 2 or rng.random() >= WEIGHTS_CHANCE:
        return setup
    weights = [rng.choice((0, 1, 1, 2, 3)) for _ in range(count)]
    weights[rng.randrange(count)] = 1
    groups = [rng.randrange(1, 4) for _ in range(count)] if rng.random() < 0.4 else []
    return attrs.evolve(setup, weights=tuple(weights), groups=tuple(groups))


def _draw_setup(rng: random.Random, choice: Choice) -> Setup:
    voters = choice.members or rng.choice((1, 2, 3, 3, 3, 3, 3, 4, 5, 5))
    observers = choice.observers if choice.observers is not None else rng.choice((0, 0, 0, 1, 2))
    if voters == 1 and choice.observers is None:
        observers = 0
    return Setup(
        voters=tuple(range(1, voters + 1)),
        observers=tuple(range(voters + 1, voters + 1 + observers)),
        tick_ms=rng.choice((100, 200, 200, 500)),
        sync_ticks=rng.choice((2, 5, 5, 10)),
        snap_entries=rng.choice((5, 20, 100, 100_000)),
        segment_bytes=rng.choice((4096, 1 << 16)),
        window_bytes=rng.choice((10_000, 50_000, 1 << 20, 1 << 20)),
        frame_bytes=rng.choice((500, 1 << 16, 1 << 16)),
        snapshot_slice_nodes=rng.choice((5, 50, 400)),
        fsync=rng.choice((100, 500, 500, 5000, 20_000)),
        fsync_spike_chance=rng.choice((0.0, 0.0, 0.02)),
        pass_delay=rng.choice((50, 100, 1000)),
        drift_ppm=rng.choice((0, 0, 10_000)),
        elects=not choice.oracle,
        finalize_ms=rng.choice((0, 1, 20)),
    )


class Simulation:
    """The parts of one run, and their order."""

    def __init__(self, plan: Plan, member_type: type[Member] = Member) -> None:
        self.plan = plan
        self.world = World(plan.seed)
        self.invariants = Invariants(plan.setup)
        self.ensemble = SimulatedEnsemble(
            self.world, plan.setup, plan.conditions, self.invariants, member_type
        )
        self.invariants.ensemble = self.ensemble
        self.connections: list[Connection] = []
        self.clients = [self._client(number, mix) for number, mix in enumerate(plan.mixes, start=1)]
        self.nemesis = Nemesis(self.world, self.ensemble, self.clients, plan.faults)
        self.nemesis.is_full = lambda member: self.invariants.disks[member.sid].is_full
        ports = [KeysPort(member) for member in self.ensemble.members.values()]
        for member in self.ensemble.members.values():
            if isinstance(member, ReadingMember):
                ports += map(KeysPort, member.seats)
        self.keys_clients = [
            KeysClient(number, self.world, ports) for number in range(plan.keys_clients)
        ]
        self.reconfigurer = self._reconfigurer() if plan.reconfig_interval else None
        self.oracle = None if plan.setup.elects else Oracle(self.world, self.ensemble)
        self.summary: Summary | None = None

    def _reconfigurer(self) -> Reconfigurer:
        plan = self.plan
        mix = Mix({"get": 1}, timeout_ms=20 * plan.setup.tick_ms)
        self._admin = self._client(len(self.clients) + 2, mix)
        self._admin.asks, self._admin.credential = False, SUPERUSER
        reconfigurer = Reconfigurer(
            self.world, self._admin, plan.setup.ids, plan.reconfig_interval, self._is_mending
        )
        self.nemesis.may_wipe = lambda: reconfigurer.is_quiet
        return reconfigurer

    def _is_mending(self) -> bool:
        return any(disk.wiped for disk in self.invariants.disks.values())

    def _client(self, number: int, mix: Mix, servers: list[int] | None = None) -> Client:
        return Client(
            number,
            self.world,
            self.ensemble.network,
            servers or list(self.plan.setup.ids),
            mix,
            self.connections.append,
        )

    def run(self) -> None:
        """Raises Violation."""
        self._found()
        self._break()
        self._heal()
        self._leave()
        if self.plan.bandwidth is not None:
            self._write_over_slow_links()
        self.check()

    # --- phases

    def _found(self) -> None:
        """The first start, and the znodes that the workload needs."""
        self.ensemble.boot()
        if self.oracle is not None:
            self.oracle.start()
        if self._founds_in_peace:
            self._await("founding", self._has_leader)
        for client in self.clients:
            client.start()
        for keys_client in self.keys_clients:
            keys_client.start()
        timeout_ms = 20 * self.plan.setup.tick_ms
        self._probe = self._client(len(self.clients) + 1, Mix({"set": 1}, timeout_ms=timeout_ms))
        self._probe.asks = False
        self._probe.start()
        if self.reconfigurer is not None:
            self._admin.start()
        if self._founds_in_peace:
            self._await("first session", lambda: self._probe.server is not None)
            for path in SETUP:
                self._create(path)

    @property
    def _founds_in_peace(self) -> bool:
        """In one seed of four, faults also happen during the founding. Datagrams are never lost
        then, since blank members learn by them that another member has data."""
        return self.plan.seed % 4 != 0 or not self.plan.setup.elects

    def _create(self, path: str) -> None:
        body = records.CreateRequest(path, b"", list(OPEN_ACL), CreateMode.PERSISTENT)
        self._probe.request(OpCode.CREATE, body)

    def _break(self) -> None:
        if self.plan.bandwidth is not None:
            self.ensemble.limit_bandwidth(self.plan.bandwidth)
        self.nemesis.start()
        if self.reconfigurer is not None:
            self.reconfigurer.start()
        if self.oracle is not None:
            self.oracle.settle(False)
        self.world.run_until(self.world.now + self.plan.duration)

    def _heal(self) -> None:
        self.ensemble.note("note", "healing")
        self.nemesis.heal()
        if self.reconfigurer is not None:
            self.reconfigurer.stop()
        if self.oracle is not None:
            self.oracle.settle()
        self.world.run_until(self.world.now + SECOND)
        self._await("a leader", self._has_leader, ticks=LEADER_TICKS)
        self._catch_up()
        self._await("a write commits", self._probe_writes)
        self._quiet()
        self._await("everyone holds the same", self._all_equal)

    def _catch_up(self) -> None:
        """Heal under load. But where the window holds only a few entries, a SNAP may take longer
        than the window reaches back, again and again; then the load has to end first."""
        try:
            self._await("every member serves", self._all_serve)
        except Violation:
            if self.plan.setup.window_bytes > SMALL_WINDOW_BYTES:
                raise
            self._quiet()
            self._await("every member serves", self._all_serve)

    def _quiet(self) -> None:
        for client in self.clients:
            client.asks = False
        for keys_client in self.keys_clients:
            keys_client.asks = False

    def _leave(self) -> None:
        """Stop all clients; the ensemble must keep nothing of them."""
        for client in (*self.clients, self._probe):
            if client.number % 2 == 0:
                client.stop()
            else:
                client.lose_power()
        if self.reconfigurer is not None:
            self._admin.stop()
        self._check_expiries()
        self._await("sessions end", self._no_sessions, ticks=400)
        self._await("leases end", self._no_leases)
        self._await("watches tell all", self._all_told)
        self._await("everyone holds the same", self._all_equal)
        # A connection without a first packet is kept for as long as a handshake may take.
        patience = self.plan.setup.limits().handshake_ms // self.plan.setup.tick_ms + 2
        self._await("connections end", self._no_links, ticks=patience)
        for member in self.ensemble.members.values():
            self._check_left(member)

    def _check_expiries(self) -> None:
        """C16: the clients have just died, and each session expires within its timeout and a tick.
        A second tick allows for the network, the drift of clocks and the reports of readers."""
        leader = self.ensemble.leader()
        assert leader is not None
        backend = leader.replica.backend
        assert isinstance(backend, LeaderBackend)
        silent_from = self.ensemble.network.last_arrival()
        holders = self._list_holders()
        grace = 2 * self.plan.setup.tick_ms * MS + 2 * self.plan.conditions.spike
        if isinstance(leader, ReadingMember):
            grace += 2 * LATE
        sessions = leader.replica.state.sessions.items()
        for timeout_ms, session in sorted((known.timeout_ms, key) for key, known in sessions):
            self.world.run_until(silent_from + timeout_ms * MS + grace)
            if holders != self._list_holders():
                return  # A late effect of a fault has changed a role, or ended a reader.
            if backend.sessions.is_alive(session):
                raise Violation("C16", f"session {session:#x} outlives its timeout")

    def _list_holders(self) -> list[object]:
        """The backends and readers that hold the clients' connections."""
        holders: list[object] = []
        for member in self.ensemble.alive:
            holders.append(member.replica.backend)
            if isinstance(member, ReadingMember):
                holders.append(member.reader_numbers)
        return holders

    def _write_over_slow_links(self) -> None:
        setup = self.plan.setup
        for member in self.ensemble.members.values():
            member.slow_disk = 0  # a leader may resign because of its disk
        self._await("slow syncs end", self._all_saved)
        # The writer knows one server.  If its session moved, the write would be refused (C12).
        server = self.world.stream("slow write").choice(setup.ids)
        writer = self._client(len(self.clients) + 3, self._probe.mix, [server])
        writer.asks = False
        writer.start()
        self._await("a session", lambda: writer.server is not None)
        self._await("everyone holds the same", self._all_equal)
        self._check_progress(writer, crossing=(setup.sync_ticks + 3) * setup.tick_ms * MS)
        writer.stop()
        self._await("sessions end", self._no_sessions, ticks=400)
        self._await("everyone holds the same", self._all_equal)

    def _check_progress(self, writer: Client, crossing: int) -> None:
        """A16, for a value that takes the time `crossing` on each link.  It goes to the leader and
        from there to the learners.  A third crossing allows for all other messages."""
        leader = self.ensemble.leader()
        assert leader is not None
        epoch, value = leader.replica.zab.epoch, writer.value().ljust(LARGE_VALUE_BYTES)
        self.ensemble.note("fault", "slow links")
        self.ensemble.limit_bandwidth(LARGE_VALUE_BYTES * SECOND // crossing)
        writer.request(OpCode.SET_DATA, records.SetDataRequest(REGISTER, value, -1))
        self.world.run_until(self.world.now + 3 * crossing)
        self.ensemble.network.bandwidths.clear()
        if leader.replica.zab.epoch != epoch:
            raise Violation("A16", f"a large write has caused an election; {self._describe()}")
        if zn.data_of(leader.replica.state.tree.nodes[REGISTER]) != value:
            raise Violation("A16", f"a large write is not committed in time; {self._describe()}")

    def _await(self, what: str, holds: Callable[[], bool], ticks: int = LIVENESS_TICKS) -> None:
        """Let time pass until the condition holds: A14 if it does not in time."""
        tick = self.plan.setup.tick_ms * MS
        for _ in range(2 * ticks):
            if holds():
                return
            self.world.run_until(self.world.now + tick // 2)
        raise Violation("A14", f"not within {ticks} ticks: {what}; {self._describe()}")

    def _describe(self) -> str:
        parts = []
        for member in self.ensemble.members.values():
            state = member._role_text() if member.alive else "down"
            zxid = show(member.replica.state.zxid) if member.alive else "?"
            parts.append(f"server {member.sid} {state} at {zxid}")
        return "; ".join(parts)

    # --- conditions

    def _has_leader(self) -> bool:
        return self.ensemble.leader() is not None

    def _all_serve(self) -> bool:
        members = self.ensemble.members.values()
        return all(member.alive and member.replica.serving for member in members)

    def _probe_writes(self) -> bool:
        """Its session may be new, and so may be the znode."""
        if self._probe.acknowledged and self._wrote_after_healing():
            return True
        if self._probe.server is not None and not self._probe.is_busy:
            self._create(REGISTER)
            body = records.SetDataRequest(REGISTER, self._probe.value(), -1)
            self._probed = self._probe.request(OpCode.SET_DATA, body)
        return False

    _probed: histories.Op | None = None

    def _wrote_after_healing(self) -> bool:
        return self._probed is not None and self._probed.is_known and not self._probed.error

    def _all_equal(self) -> bool:
        """A3, A12 once all members have the whole log."""
        leader = self.ensemble.leader()
        if leader is None or not self._all_serve():
            return False
        last = leader.replica.zab.log.last
        states = [member.replica.state for member in self.ensemble.members.values()]
        return all(state.zxid == last for state in states) and (
            len({state.digest for state in states}) == 1
        )

    def _all_saved(self) -> bool:
        logs = [member.replica.zab.log for member in self.ensemble.members.values()]
        return all(log.saved == log.last for log in logs)

    def _no_sessions(self) -> bool:
        replicas = [member.replica for member in self.ensemble.members.values()]
        return not any(len(r.state.sessions) + r.clients.local_sessions for r in replicas)

    def _no_leases(self) -> bool:
        replicas = [member.replica for member in self.ensemble.members.values()]
        return not any(r.keys.leases() or r.keys.leases(CONSUL) for r in replicas)

    def _all_told(self) -> bool:
        replicas = [member.replica for member in self.ensemble.members.values()]
        last = max(replica.keys.status().revision for replica in replicas)
        return all(watch.next > last for client in self.keys_clients for watch in client.watches)

    def _no_links(self) -> bool:
        return not any(member.open_client_links for member in self.ensemble.members.values())

    def _check_left(self, member: Member) -> None:
        clients, lifetimes = member.replica.clients, member.replica.state.lifetimes
        left = {
            "watches": clients.watches.count,
            "ephemerals": lifetimes.ephemeral_count,
            "requests": len(clients.requests.outstanding),
            "local sessions": clients.local_sessions,
        }
        if any(left.values()):
            raise Violation("leak", f"server {member.sid} keeps {left} of clients that are gone")

    # --- the end

    @property
    def history(self) -> History:
        return History(self.connections, self.invariants.commits)

    def check(self) -> None:
        self.summary = histories.check(self.history)
        self.summary.keys = keys.check(self.keys_clients, self.invariants.commits)
        for member in self.ensemble.members.values():
            _compare_trees(member, self.summary.model)


def _compare_trees(member: Member, model: Model) -> None:
    """C7: the tree is the result of all acknowledged writes, and of some unknown ones."""
    sessions = member.replica.state.sessions
    opened = {session: ms for session, ms in model.sessions.items() if ms != histories.LOCAL}
    if {session: each.timeout_ms for session, each in sessions.items()} != opened:
        raise Violation("C7", f"server {member.sid} knows other sessions than the history opens")
    nodes = member.replica.state.tree.nodes
    if sorted(nodes) != sorted(model.nodes):
        raise Violation("C7", f"server {member.sid} has other znodes than the history makes")
    if zn.data_of(nodes[CONFIG]) != model.nodes[CONFIG].data:
        raise Violation("C7", f"server {member.sid} shows another configuration")
    for path, node in model.nodes.items():
        if path in ("/", "/zookeeper") or path.startswith("/zookeeper/"):
            continue
        shown = zn.data_of(nodes[path]), records.Stat.parse(zn.stat_of(nodes[path]), 0, 68)
        if shown != (node.data, node.stat()):
            raise Violation("C7", f"server {member.sid}: {path} is {shown}, not {node}")


def run_seed(
    seed: int,
    choice: Choice = DRAWN,
    clock: Callable[[], float] = float,
) -> tuple[Result, Simulation]:
    """Run one seed; a violation is in the result. `clock` measures the run, in seconds."""
    member_type = ReadingMember if choice.readers else Member
    simulation = Simulation(draw_plan(seed, choice), member_type)
    result = Result(seed)
    started = clock()
    with _without_collector():
        try:
            simulation.run()
        except Violation as violation:
            result.violation, result.text = violation, str(violation)
        except Exception as error:
            result.violation = Violation("crash", f"{type(error).__name__}: {error}")
            result.violation.__cause__ = error
            result.text = str(result.violation)
    result.cpu = clock() - started
    _fill(result, simulation)
    return result, simulation


def _fill(result: Result, simulation: Simulation) -> None:
    world = simulation.world
    if result.violation is not None:
        simulation.ensemble.timeline.add(world.now, NETWORK, "violation", result.text)
    result.virtual, result.events = world.now, world.events
    result.trace_hash = world.trace_hash
    result.elections = len(simulation.invariants.leaders)
    result.faults = dict(simulation.nemesis.counts)
    if simulation.reconfigurer is not None:
        result.faults["reconfig"] = simulation.reconfigurer.asked
    result.boundaries = dict(simulation.ensemble.boundaries)
    result.summary = simulation.summary


@contextmanager
def _without_collector() -> Iterator[None]:
    """A run takes a second and is dropped as a whole, so collecting garbage meanwhile is a
    waste."""
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
