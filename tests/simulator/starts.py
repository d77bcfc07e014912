"""Servers that start in any order, with any data, under crashes and partitions: one history.

Each seed draws a `Story`: what happened to the machines before, and how their members are named.

    story      before                                         ways to start
    alone      nothing, or a server has served alone          a single server
    new        nothing                                        all found; a majority founds
    grown      one or two servers have served alone           a seed; its votes by edited lines, a
    planted    ... and one was made a seed, as by an import   reconfig, or its invitation
    restored   a backup, or two, on some or all machines      a founding with that data
    repaired   an ensemble; a disk was lost or damaged        a restart; a copy; new members by
                                                              lines, a reconfig or `member add`
    recovered  an ensemble has lost its majority              `zkpy recover`, --force-new-cluster

There are two phases.  *Chance*: servers start late, crash, pause, and are cut off, while clients
write wherever they can.  *Order*: the network heals, and all servers run.

Rule A15: all acknowledged writes are in one history, and no server loses data of its own.  In the
end, all servers belong to that ensemble and vote (A14).  Where the data of several ensembles is
in the way, an operator first empties the directories that the log would name.
"""

import attrs

from tests.simulator.machines import ETCD, FILES, RECONFIG, STYLES, Machine, Settings, lines_of
from zkpy.replica.membership import configuration_of, founding_set
from zkpy.simulator.cluster import DATA_DIR, SimulatedEnsemble
from zkpy.simulator.setup import WALL_START_MS, Setup, line_of
from zkpy.simulator.workload import Client, Mix
from zkpy.simulator.world import MS, SECOND, Violation, World
from zkpy.start import markers, procedure
from zkpy.wire.codes import OpCode
from zkpy.wire.records import OPEN_ACL, CreateRequest

CHANCE_S = 12
ORDER_S = 40
"""How long it may take until the ensemble is as the settings say."""
KINDS = ("alone", "new", "grown", "planted", "restored", "repaired", "recovered")
CHANCES = (1, 4, 5, 2, 12, 4, 3)


@attrs.frozen
class Story:
    kind: str
    style: str
    count: int
    holders: tuple
    """The servers that have data at first, or had it."""
    autocreate: bool | None
    is_calm: bool
    """There are no faults, and the servers with data start first."""

    @property
    def everyone(self):
        return tuple(range(1, self.count + 1))


def draw_story(rng):
    (kind,) = rng.choices(KINDS, CHANCES)
    count = 1 if kind == "alone" else rng.choice((2, 3, 3, 3, 4, 5))
    count = max(count, 3) if kind in ("repaired", "recovered") else count
    how_many = {
        "alone": rng.randrange(2),
        "new": 0,
        "grown": rng.choice((1, 1, 2)),
        "planted": 1,
        "restored": rng.choice((1, count, count, rng.randint(1, count))),
    }.get(kind, 3)
    style = FILES if kind == "alone" else rng.choice(STYLES)
    # A majority of empty servers may overlook a seed that an operator lets serve alone.
    may_overlook = kind in ("new", "grown", "restored")
    if style == ETCD:
        autocreate = may_overlook or kind == "planted"
    else:
        autocreate = rng.choice((None, None, True)) if may_overlook else None
    holders = tuple(rng.sample(range(1, count + 1), how_many))
    return Story(kind, style, count, holders, autocreate, rng.random() < 0.15)


class StartsRun:
    """One run; `run` raises Violation."""

    def __init__(self, seed):
        self.world = World(seed)
        self.rng = self.world.stream("starts")
        self.story = draw_story(self.rng)
        setup = Setup(self.story.everyone, tick_ms=400, failover_ms=600, keeps_clients=True)
        self.ensemble = SimulatedEnsemble(self.world, setup, member_type=Machine)
        self.machines = self.ensemble.members
        self.own = {}
        """Server -> the znode by which its data is known."""
        self.written = {}
        """Znode -> the cluster id of the server that has acknowledged it."""
        self._clients = 0
        self._probed = set()

    def run(self):
        for machine in self.machines.values():
            machine.settings = self._usual_settings()
        getattr(self, f"_prepare_{self.story.kind}")()
        self.written.clear()
        self._go_by_chance()
        self._put_in_order()
        self._check_end()

    def _usual_settings(self):
        story = self.story
        return Settings(story.style, story.everyone if story.count > 1 else (), story.autocreate)

    # --- before

    def _serve_before(self, group, settings):
        """The servers were an ensemble, and got a znode."""
        machines = [self.machines[sid] for sid in group]
        usual = [machine.settings for machine in machines]
        for machine in machines:
            machine.settings = settings
            self.ensemble.restart(machine)
        assert self._wait(lambda: all(each.replica.serving for each in machines))
        path = self._write(machines[0])
        assert self._wait(lambda: path in self.written)
        self.world.run_until(self.world.now + SECOND)
        for machine, again in zip(machines, usual, strict=True):
            machine.crash(power=False)
            machine.settings, self.own[machine.sid] = again, path

    def _prepare_new(self):
        machine = self.machines[self.rng.choice(self.story.everyone)]
        if self.story.autocreate is None and self.rng.random() < 0.3:
            machine.open()
            machine.mark({markers.INITIALIZE: ""})

    def _prepare_grown(self):
        for sid in self.story.holders:
            self._serve_before([sid], Settings())

    _prepare_alone = _prepare_grown

    def _prepare_planted(self):
        self._prepare_grown()
        self.machines[self.story.holders[0]].mark({markers.SEED: markers.FRESH})
        if self.story.style == ETCD:
            self._set_all(autocreate=False, but=self.story.holders)

    def _prepare_restored(self):
        story, rng = self.story, self.rng
        if story.count == 3 and len(story.holders) < 3 and rng.random() < 0.2:
            self._serve_before(
                story.everyone, attrs.evolve(self._usual_settings(), autocreate=True)
            )
            left = next(sid for sid in story.everyone if sid not in story.holders)
            self._wipe([sid for sid in story.everyone if sid != left])
        is_named = story.style == ETCD and rng.random() < 0.5
        is_legacy = len(story.holders) == 1 and not is_named and rng.random() < 0.2
        for sid in story.holders:
            path = "/other-backup" if rng.random() < 0.05 else "/backup"
            late_s = rng.choice((0, 0, 1, 2, 60))
            self.machines[sid].restore(path, late_s, is_named=is_named, is_legacy=is_legacy)
            self.own[sid] = path
        if rng.random() < 0.3:
            self._set_all(autocreate=False, but=story.holders)

    def _prepare_repaired(self):
        group = tuple(sorted(self.story.holders))
        self._serve_before(group, Settings(self.story.style, group, True))
        unlucky = self.machines[self.story.holders[0]]
        fate = self.rng.choice(("nothing", "wipe", "rot"))
        if fate == "wipe":
            self._wipe([unlucky.sid])
        elif fate == "rot" and unlucky.rot(self.rng):
            del self.own[unlucky.sid]

    def _prepare_recovered(self):
        survivor, *lost = self.story.holders
        group = tuple(sorted(self.story.holders))
        self._serve_before(group, Settings(self.story.style, group, True))
        self._wipe(lost)
        machine = self.machines[survivor]
        if self.story.style == ETCD and self.rng.random() < 0.8:
            machine.settings = attrs.evolve(machine.settings, is_forced=True)  # and it stays
        else:
            machine.recover()

    def _set_all(self, but, **changes):
        for sid, machine in self.machines.items():
            if sid not in but:
                machine.settings = attrs.evolve(machine.settings, **changes)

    def _wipe(self, sids):
        for sid in sids:
            self.machines[sid].crash(power=False)
            self.machines[sid].wipe()
            self.own.pop(sid, None)

    # --- chance

    def _go_by_chance(self):
        world, rng = self.world, self.rng
        self._order_at = world.now + CHANCE_S * SECOND
        for sid, machine in self.machines.items():
            machine.after_pass = lambda machine=machine: self._probe(machine)
            late = rng.choice((0, 0, 50 * MS, 700 * MS, 2 * SECOND, 5 * SECOND))
            if self.story.is_calm:
                late = 0 if sid in self.own else late + SECOND
            world.after(late + rng.randrange(50 * MS), self.ensemble.restart, machine)
            if not self.story.is_calm:
                machine.cut_chance = 0.2
                machine.crash_in_batches = rng.choice((None, None, None, 1, 2, 3, 4, 5))
        for _ in range(0 if self.story.is_calm else rng.randrange(8)):
            world.after(rng.choice((0, rng.randrange(9 * SECOND))), self._disturb)
        self._operate()
        world.run_until(self._order_at)

    def _disturb(self):
        rng, network = self.rng, self.ensemble.network
        machine, length = self.machines[rng.choice(self.story.everyone)], rng.randrange(8 * SECOND)
        length = min(length, self._order_at - self.world.now)
        others = [sid for sid in self.story.everyone if sid != machine.sid]
        fault = rng.choice(("crash", "crash", "pause", "isolate", "isolate", "cut", "cut"))
        if fault == "crash":
            machine.crash(power=rng.random() < 0.5)
            self.world.after(length // 2, self.ensemble.restart, machine)
        elif fault == "pause":
            machine.pause()
            self.world.after(length, machine.resume)
        else:
            apart = others if fault == "isolate" else rng.sample(others, min(1, len(others)))
            ways = [way for sid in apart for way in ((machine.sid, sid), (sid, machine.sid))]
            network.block(ways)
            self.world.after(length, network.unblock, ways)

    def _operate(self):
        """Each second, add a server that the leader lacks, where the lines do not do that."""
        self.world.after(SECOND, self._operate)
        leader = self.ensemble.leader()
        if leader is None or leader.paused or self.story.style == FILES:
            return
        zab = leader.replica.zab
        known = configuration_of(zab.member.voters, lines_of([]))
        able = zab.lags if self.story.style == RECONFIG else self.story.everyone
        missing = [sid for sid in able if sid not in zab.member.voters.everyone()]
        if not missing or not known.servers:
            return
        weights = {**known.weights, **({missing[0]: 0} if self.story.style == ETCD else {})}
        servers = [*known.servers.values(), line_of(missing[0])]
        new = founding_set(known.of(servers, {}, weights), WALL_START_MS)
        if zab.may_change_voters(new.members):
            zab.propose_voters(new.members, new.note)
            leader._request_pass()

    # --- clients

    def _probe(self, machine):
        """Write once at each leader that begins to serve."""
        zab = machine.replica.zab
        office = machine.sid, machine.life, zab.epoch
        if machine.replica.serving and zab.leader == machine.sid and office not in self._probed:
            self._probed.add(office)
            self._write(machine)

    def _write(self, machine):
        self._clients += 1
        path, mix = f"/write-{self._clients}", Mix({"get": 1}, timeout_ms=2000)
        client = Client(self._clients, self.world, self.ensemble.network, [machine.sid], mix, id)
        client.asks = False
        client.start()
        self._attend(client, machine, path, None, 30)
        return path

    def _attend(self, client, machine, path, write, looks):
        if write is None and client.server is not None and machine.alive:
            request = CreateRequest(path, b"", list(OPEN_ACL), 0)
            write = client.request(OpCode.CREATE, request), machine.replica.hello().cluster_id
        if write is not None and write[0] is not None and write[0].is_known:
            looks = 0
            if client.acknowledged:
                self._note_write(path, write[1])
        if looks:
            self.world.after(20 * MS, self._attend, client, machine, path, write, looks - 1)
        else:
            client.stop()

    def _note_write(self, path, cluster_id):
        is_checked = any(machine.after_pass for machine in self.machines.values())
        rivals = [each for each, other in self.written.items() if other != cluster_id]
        if rivals and is_checked:
            raise Violation("A15", f"{rivals[0]} and {path} are acknowledged in two histories")
        self.written[path] = cluster_id

    # --- order

    def _put_in_order(self):
        for machine in self.machines.values():
            machine.cut_chance, machine.crash_in_batches = 0.0, None
        self.world.run_until(self.world.now + 2 * SECOND)  # links that were cut are given up
        is_contested = self._is_contested()
        if self._wait(self._is_whole, 15 if is_contested else ORDER_S) or not is_contested:
            return
        self._check_own_data()
        self._decide()
        self._wait(self._is_whole, ORDER_S)

    def _is_contested(self):
        """Whether the data of several ensembles may stand in each other's way."""
        return len(set(self.own.values())) > 1 or self._may_be_overlooked()

    def _may_be_overlooked(self):
        """A majority of empty servers may found an ensemble while they cannot reach the data."""
        empty = [each for sid, each in self.machines.items() if sid not in self.own]
        is_told = any(each.settings.autocreate for each in empty)
        are_enough = self.story.count < 2 * len(empty) < 2 * self.story.count
        return is_told and are_enough and not self.story.is_calm

    def _decide(self):
        """The operator keeps the ensemble that has served, or else one server's data."""
        ids = {sid: self._cluster_id(machine) for sid, machine in self.machines.items()}
        chosen = set(self.written.values()) or {ids[self.story.holders[0]]}
        kept = [sid for sid in ids if ids[sid] in chosen]
        for machine in self.machines.values():
            machine.crash(power=False)
        self._wipe([sid for sid in self.machines if sid not in kept])
        self._set_all(autocreate=False, but=kept)
        for machine in self.machines.values():
            self.ensemble.restart(machine)

    def _cluster_id(self, machine):
        identity = procedure.peek(DATA_DIR, machine.fs).identity
        return identity and identity.cluster_id

    def _wait(self, holds, seconds=10):
        for _ in range(10 * seconds):
            self.world.run_until(self.world.now + 100 * MS)
            if holds():
                return True
        return False

    def _is_whole(self):
        leader = self.ensemble.leader()
        if leader is None or not all(m.alive and m.replica.serving for m in self.machines.values()):
            return False
        voters = leader.replica.zab.member.voters
        return not voters.joint and voters.weighty() == list(self.story.everyone)

    # --- checks

    def _check_own_data(self):
        """Only a server that has joined an ensemble may have given up its copy of the data."""
        for sid, path in self.own.items():
            machine = self.machines[sid]
            if not machine.alive or path in machine.replica.state.tree.nodes:
                continue
            if not any(path.encode() in e.data for e in machine.replica.zab.log.entries):
                raise Violation("A15", f"server {sid} has lost its data, {path}")

    def _check_end(self):
        if not self._is_whole():
            roles = [
                f"{sid} {each._role_text() if each.alive else each.refusal or 'is down'}"
                for sid, each in self.machines.items()
            ]
            raise Violation("A14", f"no whole ensemble: {'; '.join(roles)}")
        last = self._write(self.machines[self.rng.choice(self.story.everyone)])
        self.world.run_until(self.world.now + SECOND)
        self._check_own_data()
        for sid, machine in self.machines.items():
            lost = [each for each in self.written if each not in machine.replica.state.tree.nodes]
            if lost:
                raise Violation("A15", f"server {sid} lacks the acknowledged write {lost[0]}")
        if last not in self.written:
            raise Violation("A14", "the whole ensemble takes no write")


def run_starts(seed):
    """Run one seed; returns the rule that it broke and the story of the run, or nothing."""
    run = StartsRun(seed)
    try:
        run.run()
    except Violation as violation:
        return f"{violation}\n{run.story}"
    return ""
