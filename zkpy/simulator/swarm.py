"""Faults of a run and their frequency, drawn anew for each seed (swarm testing).

`draw_faults` gives each kind of fault a mean interval or leaves it out. Half of all kinds are
missing in any one seed, since too many faults at once would hide what a few in the right order
show. `Nemesis` causes them until it is told to stop, and then repairs everything in random order.
"""

import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import attrs

from zkpy.simulator.cluster import Member, SimulatedEnsemble
from zkpy.simulator.invariants import is_quorum
from zkpy.simulator.model import CONFIG
from zkpy.simulator.network import SHAPES, Conditions, Direction, Socket
from zkpy.simulator.setup import line_of
from zkpy.simulator.workload import Client
from zkpy.simulator.world import MS, SECOND, World, exponential
from zkpy.wire import records
from zkpy.wire.codes import OpCode
from zkpy.wire.peer import Role

QUIET: Final = 5 * SECOND
FLAPS: Final = 4
TWO_LEADERS_CHANCE: Final = 0.15
ORACLE_PAUSE_TICKS: Final = 10
"""The oracle's longest pause.  It is part of the time in which the members must have a leader."""
DISK_CALLS: Final = ("write", "sync_data", "sync", "rename", "sync_dir", "create", "truncate")


@attrs.define(frozen=True)
class Faults:
    """The faults of one seed."""

    intervals: dict[str, int]
    """Kind -> mean interval, in microseconds."""
    down: int = 1 * SECOND
    """Mean time until a dead process is restarted."""
    duration: int = 2 * SECOND
    """Mean duration of partitions, pauses and slow disks."""
    boot_crash_chance: float = 0.0
    aim_at_leader: float = 0.3


def draw_faults(rng: random.Random, span: int) -> Faults:
    intervals = {
        kind: rng.choice((span // 30, span // 10, span // 5, span // 2))
        for kind in _FAULTS
        if kind not in ("rot", "two leaders", *_OF_FAILOVER) and rng.random() < 0.4
    }
    return Faults(
        intervals,
        down=rng.choice((50, 300, 1000, 3000)) * MS,
        duration=rng.choice((200, 1000, 2000, 5000)) * MS,
        boot_crash_chance=rng.choice((0.0, 0.0, 0.1, 0.4)),
        aim_at_leader=rng.choice((0.0, 0.3, 0.8)),
    )


def draw_rot(rng: random.Random, span: int) -> dict[str, int]:
    """The interval of that kind, if the seed has it."""
    return {"rot": rng.choice((span // 10, span // 5, span // 2))} if rng.random() < 0.3 else {}


def draw_two_leaders(rng: random.Random, faults: Faults, span: int) -> Faults:
    """Some seeds have two leaders and only one other kind of fault.  Among many faults, an
    ensemble seldom has even one leader that serves."""
    if rng.random() >= TWO_LEADERS_CHANCE:
        return faults
    other = dict(rng.sample(list(faults.intervals.items()), min(len(faults.intervals), 1)))
    intervals = {**other, "two leaders": rng.choice((span // 10, span // 5))}
    return attrs.evolve(faults, intervals=intervals)


def draw_failover_faults(rng: random.Random, span: int) -> dict[str, int]:
    """The intervals of the kinds that aim at early elections and at clients that are kept."""
    intervals = span // 30, span // 10, span // 5
    return {kind: rng.choice(intervals) for kind in _OF_FAILOVER if rng.random() < 0.5}


def draw_conditions(rng: random.Random) -> Conditions:
    return Conditions(
        delay=rng.choice((50, 200, 200, 2000, 10_000)),
        jitter=rng.choice((10, 300, 300, 5000)),
        spike_chance=rng.choice((0.0, 0.0, 0.01, 0.05)),
        loss=rng.choice((0.0, 0.0, 0.1, 0.3)),
        copies=rng.choice((0.0, 0.0, 0.1, 0.5)),
        reordering=rng.choice((0.0, 0.0, 0.2)),
    )


class Nemesis:
    """Causes the faults, between `start` and `heal`."""

    def __init__(
        self, world: World, ensemble: SimulatedEnsemble, clients: list[Client], faults: Faults
    ) -> None:
        self.faults = faults
        self.counts: dict[str, int] = {}
        self._world = world
        self._ensemble = ensemble
        self._network = ensemble.network
        self._clients = clients
        self._rng = world.stream("nemesis")
        self._on = False
        self._partitions: dict[int, tuple[str, list[Direction]]] = {}
        self._last_partition = 0
        self.may_wipe: Callable[[], bool] = lambda: True
        self.is_full: Callable[[Member], bool] = lambda member: False
        """Whether the server's disk holds the record of a full member; the checkers know."""

    def start(self) -> None:
        self._on = True
        self._ensemble.boot_crash_chance = self.faults.boot_crash_chance
        self._ensemble.restart_mean = self.faults.down
        for kind in self.faults.intervals:
            self._schedule(kind)

    def heal(self) -> None:
        """End the faults: repair everything piece by piece, in random order."""
        self._on = False
        ensemble = self._ensemble
        ensemble.boot_crash_chance = 0.0
        ensemble.restart_mean = 100 * MS
        self._network.conditions = Conditions()
        self._network.bandwidths.clear()
        mends: list[Callable[[], None]] = [
            partial(self._end_partition, number) for number in self._partitions
        ]
        mends += [partial(self._mend, member) for member in ensemble.members.values()]
        self._rng.shuffle(mends)
        for mend in mends:
            self._world.after(self._rng.randrange(500 * MS), mend)

    def _mend(self, member: Member) -> None:
        member.slow_disk = 1
        member.crash_in_batches = member.crash_in_passes = None
        member.fs.forgive()
        member.resume()
        if not member.alive:
            self._ensemble.restart(member)

    def _schedule(self, kind: str) -> None:
        wait = exponential(self._rng, self.faults.intervals[kind])
        self._world.after(wait, self._strike, kind)

    def _strike(self, kind: str) -> None:
        if self._on:
            self._schedule(kind)
            if _FAULTS[kind](self):
                self.counts[kind] = self.counts.get(kind, 0) + 1

    # --- choices

    def choose_victim(self) -> Member | None:
        alive = self._ensemble.alive
        leader = self._ensemble.leader()
        if leader is not None and self._rng.random() < self.faults.aim_at_leader:
            return leader
        return self._rng.choice(alive) if alive else None

    def _duration(self) -> int:
        return exponential(self._rng, self.faults.duration)

    def _peer_socket(self) -> Socket | None:
        members = self._ensemble.members
        sockets = [s for sid in members for s in self._network.sockets_of(sid) if s.remote > 0]
        return self._rng.choice(sockets) if sockets else None

    def _client_socket(self) -> Socket | None:
        hosts = [client.host for client in self._clients]
        sockets = [s for host in hosts for s in self._network.sockets_of(host)]
        return self._rng.choice(sockets) if sockets else None

    # --- processes

    def kill(self, member: Member, *, power: bool = False) -> None:
        member.crash(power=power)
        self._ensemble.restart_later(member)

    def power_cut(self, member: Member) -> None:
        self.kill(member, power=True)

    def power_cut_of_all(self) -> bool:
        alive = self._ensemble.alive
        for member in alive:
            self.kill(member, power=True)
        return bool(alive)

    def kill_of_some(self) -> bool:
        alive = self._ensemble.alive
        for member in self._rng.sample(alive, self._rng.randrange(len(alive) + 1)):
            self.kill(member, power=self._rng.random() < 0.5)
        return bool(alive)

    def crash_while_writing(self, member: Member) -> None:
        """Most bugs of this kind lie between two writes, so aim there."""
        member.crash_in_batches = self._rng.randrange(1, 5)
        member.crash_power = self._rng.random() < 0.7

    def crash_between_sends(self, member: Member) -> None:
        member.crash_in_passes = self._rng.randrange(1, 10)
        member.crash_power = self._rng.random() < 0.5

    def pause(self, member: Member) -> None:
        member.pause()
        self._world.after(self._duration(), member.resume)

    def hand_over(self) -> bool:
        leader = self._ensemble.leader()
        successor = self._rng.choice([None, *self._ensemble.members])
        return leader is not None and leader.hand_over(successor)

    def jump_of_clock(self, member: Member) -> None:
        """Change wall time only, which must not matter (ZOOKEEPER-2774)."""
        member.clock.wall_jump_ms += self._rng.choice((-86_400_000, 86_400_000, 5000, -5000))

    # --- disks

    def slow_disk(self, member: Member) -> None:
        member.slow_disk = self._rng.choice((10, 50, 300))
        self._world.after(self._duration(), self._quicken, member)

    def _quicken(self, member: Member) -> None:
        member.slow_disk = 1

    def disk_error(self, member: Member) -> None:
        member.fail_disk(self._rng.choice(DISK_CALLS))

    def wipe(self) -> bool:
        member = self._wipe_one()
        if member is not None:
            self._ensemble.restart_later(member)
        return member is not None

    def _wipe_one(self, spared: Sequence[int] = ()) -> Member | None:
        """Empty a data directory, whatever other faults there are. Not if the ensemble began as one
        server: with an empty directory that server would found a new one, as its configuration
        says."""
        if self._ensemble.setup.founding_set().alone(1):
            return None
        member = self._stop_one_that_is_not_needed("wiped", spared)
        if member is not None:
            member.wipe()
        return member

    def rot(self) -> bool:
        """The disk loses data that it had stored."""
        member = self._stop_one_that_is_not_needed("damaged")
        if member is None:
            return False
        self._ensemble.restart_later(member)
        return member.rot(self._rng)

    def _stop_one_that_is_not_needed(self, what: str, spared: Sequence[int] = ()) -> Member | None:
        """Only if all other voters have their records and are a quorum, so that each quorum's data
        still exists."""
        ensemble, leader = self._ensemble, self._ensemble.leader()
        counting = leader.replica.zab.member.voters if leader is not None else None
        if counting is None or counting.joint or not self.may_wipe():
            return None
        voters = [ensemble.members[sid] for sid in counting.voters()]
        if not all(map(self.is_full, voters)):
            return None
        alive = [voter for voter in voters if voter.alive and voter.sid not in spared]
        member = self._rng.choice(alive) if alive else None
        if member is None or not is_quorum([v.sid for v in voters if v is not member], counting):
            return None
        member.crash(power=False, why=f"to be {what}")
        return member

    # --- network

    def partition(self) -> bool:
        hosts = list(self._ensemble.members)
        if len(hosts) < 2 or len(self._partitions) >= 3:
            return False
        shape = self._rng.choice(list(SHAPES))
        if shape == "bridge" and len(hosts) < 3:
            return False
        directions = SHAPES[shape](self._rng, hosts)
        return self._block(shape, directions)

    def _block(self, name: str, directions: list[Direction], duration: int = 0) -> bool:
        self._last_partition += 1
        number = self._last_partition
        pairs = " ".join(f"{a}>{b}" for a, b in directions)
        text = f"{name} {number}: {pairs}"
        self._partitions[number] = text, directions
        self._network.block(directions)
        self._ensemble.note("fault", text)
        self._world.after(duration or self._duration(), self._end_partition, number)
        return True

    def _end_partition(self, number: int) -> None:
        text, directions = self._partitions.pop(number, ("", []))
        if directions:
            self._network.unblock(directions)
            self._ensemble.note("heal", text)

    def partition_of_client(self) -> bool:
        """Cut the connection between one client and one member, in one or both directions."""
        if not self._clients or len(self._partitions) >= 6:
            return False
        client = self._rng.choice(self._clients)
        sid = self._rng.choice(list(self._ensemble.members))
        pairs = [(client.host, sid), (sid, client.host)]
        directions = pairs if self._rng.random() < 0.5 else [self._rng.choice(pairs)]
        return self._block("client", directions)

    def cut(self) -> bool:
        return self._cut(self._peer_socket(), half_open=False)

    def depose(self) -> bool:
        """Cut all links of the leader at once: another election, with proposals in flight."""
        leader = self._ensemble.leader()
        if leader is None:
            return False
        for socket in self._network.sockets_of(leader.sid):
            if socket.remote > 0:
                self._network.cut(socket)
        return True

    def isolate_leader(self) -> bool:
        """Cut off the leader from the others, in one or both directions."""
        leader = self._ensemble.leader()
        if leader is None or len(self._partitions) >= 3:
            return False
        others = [sid for sid in self._ensemble.members if sid != leader.sid]
        out = [(leader.sid, sid) for sid in others]
        back = [(sid, leader.sid) for sid in others]
        return bool(others) and self._block("leader", self._rng.choice((out, back, out + back)))

    def depose_unnoticed(self) -> bool:
        """The followers see their links close, and elect another leader.  The old leader hears
        nothing, so there are two until it gives up."""
        leader = self._ensemble.leader()
        if leader is None or len(self._ensemble.members) < 3 or len(self._partitions) >= 3:
            return False
        setup = self._ensemble.setup
        patience = setup.sync_ticks * setup.tick_ms * MS
        for socket in self._network.sockets_of(leader.sid):
            if socket.remote > 0 and socket.other is not None:
                self._network.cut(socket.other, half_open=True)
        self._split({leader.sid}, patience)
        wait = self._rng.randrange(patience // 2)
        self._world.after(wait, self._return_empty, leader.sid, self._last_partition)
        return True

    def _return_empty(self, deposed: int, partition: int) -> None:
        """A follower of the new leader loses its disk, and with it its promise.  It then reaches
        only the old leader."""
        leader = self._ensemble.leader()
        if not self._on or partition not in self._partitions:
            return
        if leader is None or leader.sid == deposed:
            self._world.after(20 * MS, self._return_empty, deposed, partition)
            return
        member = self._wipe_one(spared=(deposed, leader.sid))
        if member is not None:
            self._end_partition(partition)
            self._split({deposed, member.sid})
            self._ensemble.restart(member)

    def _split(self, side: set[int], duration: int = 0) -> None:
        hosts = self._ensemble.members
        across = [(a, b) for a in hosts for b in hosts if (a in side) != (b in side)]
        self._block("split", across, duration)

    def flap(self) -> bool:
        """One direction of one link fails again and again."""
        hosts = list(self._ensemble.members)
        if len(hosts) < 2:
            return False
        source, target = self._rng.sample(hosts, 2)
        period = self._duration()
        for turn in range(FLAPS):
            self._world.after(turn * period, self._flap_once, (source, target), period // 2)
        return True

    def _flap_once(self, direction: Direction, duration: int) -> None:
        if self._on:
            self._block("flap", [direction], duration)

    def move_unnoticed(self) -> bool:
        """A client leaves a follower that has not passed on its writes, and does not notice that
        the client has gone.  Soon afterwards the leader changes."""
        leader = self._ensemble.leader()
        away = [c for c in self._clients if leader and c.server not in (None, leader.sid)]
        if leader is None or not away:
            return False
        client = self._rng.choice(away)
        assert client.server is not None
        wait = self._rng.randrange(client.mix.think + 1)
        self._block("leaving", [(client.server, leader.sid)], wait + 200 * MS)
        self._world.after(wait, self._leave_unnoticed, client, client.server)
        self._world.after(wait + self._rng.randrange(200 * MS), self._depose_while_on)
        return True

    def _leave_unnoticed(self, client: Client, server: int) -> None:
        if self._on:
            self._block("client", [(client.host, server)])
            client.drop()

    def _depose_while_on(self) -> None:
        if self._on:
            self.depose()

    def half_open(self) -> bool:
        return self._cut(self._peer_socket(), half_open=True)

    def cut_of_client(self) -> bool:
        return self._cut(self._client_socket(), half_open=self._rng.random() < 0.3)

    def _cut(self, socket: Socket | None, *, half_open: bool) -> bool:
        if socket is None:
            return False
        self._network.cut(socket, half_open=half_open)
        return True

    def stall(self) -> bool:
        return self._stall(self._peer_socket())

    def stall_of_client(self) -> bool:
        return self._stall(self._client_socket())

    def _stall(self, socket: Socket | None) -> bool:
        if socket is None:
            return False
        socket.stall(self._duration())
        return True


def _on_member(act: Callable[[Nemesis, Member], None]) -> Callable[[Nemesis], bool]:
    """A fault of a process or its machine, if one runs."""

    def strike(nemesis: Nemesis) -> bool:
        member = nemesis.choose_victim()
        if member is not None:
            act(nemesis, member)
        return member is not None

    return strike


_FAULTS: Final[dict[str, Callable[[Nemesis], bool]]] = {
    "kill": _on_member(Nemesis.kill),
    "power cut": _on_member(Nemesis.power_cut),
    "power cut of all": Nemesis.power_cut_of_all,
    "kill of some": Nemesis.kill_of_some,
    "crash while writing": _on_member(Nemesis.crash_while_writing),
    "crash between sends": _on_member(Nemesis.crash_between_sends),
    "pause": _on_member(Nemesis.pause),
    "clock jump": _on_member(Nemesis.jump_of_clock),
    "slow disk": _on_member(Nemesis.slow_disk),
    "disk error": _on_member(Nemesis.disk_error),
    "wipe": Nemesis.wipe,
    "rot": Nemesis.rot,
    "partition": Nemesis.partition,
    "client partition": Nemesis.partition_of_client,
    "isolated leader": Nemesis.isolate_leader,
    "depose": Nemesis.depose,
    "cut": Nemesis.cut,
    "half-open": Nemesis.half_open,
    "client cut": Nemesis.cut_of_client,
    "stall": Nemesis.stall,
    "client stall": Nemesis.stall_of_client,
    "hand-over": Nemesis.hand_over,
    "flapping link": Nemesis.flap,
    "unnoticed move": Nemesis.move_unnoticed,
    "two leaders": Nemesis.depose_unnoticed,
}
_OF_FAILOVER: Final = ("hand-over", "flapping link", "unnoticed move")
KINDS: Final = tuple(_FAULTS)
"""All kinds of faults."""


class Reconfigurer:
    """Changes the members of the ensemble, through a client of its own, between `start` and `stop`.

    Any server may become voter, observer or nothing, the leader included. Half of the changes are
    small, as people make them; the others draw everything anew.
    """

    def __init__(
        self,
        world: World,
        client: Client,
        ids: Sequence[int],
        interval: int,
        is_mending: Callable[[], bool],
    ) -> None:
        """`is_mending()`: a server has lost its disk, and is not yet a full member again.

        If a change made that server decide alone, a quorum would be lost with its data, which only
        an operator can repair.
        """
        self._is_mending = is_mending
        self._asked_at = -QUIET
        self._world = world
        self._client = client
        self._ids = list(ids)
        self._interval = interval
        self._rng = world.stream("reconfigurer")
        self._on = False
        self.asked = 0

    def start(self) -> None:
        self._on = True
        self._wait()

    def stop(self) -> None:
        self._on = False

    @property
    def is_quiet(self) -> bool:
        """Whether none of its requests can still be under way."""
        return self._world.now - self._asked_at > QUIET

    def _wait(self) -> None:
        self._world.after(exponential(self._rng, self._interval), self._ask)

    def _ask(self) -> None:
        if not self._on:
            return
        self._wait()
        draw = self._small if self._rng.random() < 0.5 else self._whole
        if self._client.is_busy or self._is_mending():
            return
        self._asked_at = self._world.now
        if self._client.request(OpCode.RECONFIG, draw()):
            self.asked += 1
            if self._rng.random() < 0.3:
                self._client.request(OpCode.GET_DATA, records.GetDataRequest(CONFIG, True))

    def _small(self) -> records.ReconfigRequest:
        """One server joins or changes its role, another one leaves, or both."""
        joining, leaving = self._rng.choice(self._ids), self._rng.choice(self._ids)
        kind = self._rng.randrange(3)
        return records.ReconfigRequest(
            self._line(joining, self._rng.random() < 0.3) if kind != 1 else "",
            str(leaving) if kind != 0 and leaving != joining else "",
            "",
            self._rng.choice((-1, -1, -1, 5)),
        )

    def _whole(self) -> records.ReconfigRequest:
        chosen = self._rng.sample(self._ids, self._rng.randrange(1, len(self._ids) + 1))
        voters = self._rng.randrange(1, len(chosen) + 1)
        lines = [self._line(sid, index >= voters) for index, sid in enumerate(chosen)]
        return records.ReconfigRequest("", "", ",".join(lines), -1)

    def _line(self, sid: int, observer: bool) -> str:
        return f"server.{sid}={line_of(sid, observer)}"


class Oracle:
    """Replaces the election: names leaders at random, several at once.

    Elections are hints, so this may cost availability only. `settle` makes it name one member that
    could win an election, so that liveness can be checked.
    """

    def __init__(self, world: World, ensemble: SimulatedEnsemble) -> None:
        self._world = world
        self._ensemble = ensemble
        self._rng = world.stream("oracle")
        self._interval = self._rng.choice((1, 2, 5)) * ensemble.setup.tick_ms * MS
        self._agree = self._rng.choice((0.0, 0.5, 0.9))
        self._settled = True

    def start(self) -> None:
        self._speak_later()

    def settle(self, settled: bool = True) -> None:
        self._settled = settled

    def _speak_later(self) -> None:
        longest = ORACLE_PAUSE_TICKS * self._ensemble.setup.tick_ms * MS
        self._world.after(min(exponential(self._rng, self._interval), longest), self._speak)

    def _speak(self) -> None:
        self._speak_later()
        looking = [m for m in self._ensemble.alive if not m.paused and _is_looking(m)]
        setup = self._ensemble.setup
        voters = list(setup.ids if setup.changes else setup.voters)
        common = self._best() if self._settled else self._rng.choice(voters)
        for member in looking:
            agrees = self._settled or self._rng.random() < self._agree
            leader = common if agrees else self._rng.choice(voters)
            if leader is not None:
                member.decide(leader)

    def _best(self) -> int | None:
        leader = self._ensemble.leader()
        if leader is not None:
            return leader.sid
        fit = [m for m in self._ensemble.alive if m.replica.zab.member.may_lead]
        best = max(fit, key=lambda m: (m.replica.zab.log.last, m.sid), default=None)
        return best.sid if best is not None else None


def _is_looking(member: Member) -> bool:
    return member.replica.zab.role is Role.LOOKING
