"""Servers that start in any order, with any data and any files: one ensemble comes of it.

Each seed draws machines, what their directories hold, which members their files name, and when
they start.  There are two phases. *Chance*: servers start late, stop, and start again, while the
files may differ. *Order*: all get the same files, one after the other, and start.

At every step, at most one ensemble takes writes.  In the end all servers that have no foreign data
belong to it and vote, and it has the data that there was: an empty tree never hides it.
"""

import random
from typing import Final

import attrs

from tests.simulator.script import Stage
from zkpy.simulator.cluster import Member, Watcher
from zkpy.simulator.world import MS, SECOND, Violation
from zkpy.wire.peer import Role
from zkpy.zab.bootstrap import Permit

CHANCE_S: Final = 40
ORDER_S: Final = 60
"""How long it may take until the ensemble is as the files say."""


@attrs.define(frozen=True)
class Start:
    """One machine, as a seed draws it."""

    listed: tuple[int, ...]
    """The voters in its files during the first phase."""
    at: int
    """When it starts, in microseconds."""
    again: int
    """When it is stopped and started again; 0: never."""


@attrs.define(frozen=True)
class Starts:
    """The content of one run."""

    count: int
    groups: tuple[tuple[int, ...], ...]
    """Servers that were an ensemble before; each group has data of its own."""
    told: tuple[int, ...]
    """Servers that an operator has marked as seeds (`zkpy init --seed`, `zkpy import`)."""
    wiped: tuple[int, ...]
    """Members of a group that have lost their data."""
    machines: tuple[Start, ...]

    def __str__(self) -> str:
        rows = [
            f"server {sid}: files {each.listed}, starts at {each.at / SECOND:.1f} s"
            + (f", again at {each.again / SECOND:.1f} s" if each.again else "")
            for sid, each in enumerate(self.machines, start=1)
        ]
        return "\n".join([f"data {self.groups}, told {self.told}, wiped {self.wiped}", *rows])


def draw_starts(seed: int) -> Starts:
    rng = random.Random(f"{seed} starts")
    count = rng.choice((2, 3, 3, 3, 4, 5))
    everyone = tuple(range(1, count + 1))
    groups = _draw_groups(rng, everyone)
    holders = [sid for group in groups for sid in group]
    alone = [group[0] for group in groups if len(group) == 1]
    told = tuple(sid for sid in alone if rng.random() < 0.5)
    wiped = tuple(rng.choice(group) for group in groups if len(group) == 3 and rng.random() < 0.3)
    differ = rng.random() < 0.3
    machines = []
    for sid in everyone:
        # An empty server whose files name no server with data cannot know of that data.
        free = [other for other in everyone if other != sid and other not in holders]
        left_out = rng.choice(free) if differ and free and count > 2 and rng.random() < 0.5 else 0
        listed = tuple(other for other in everyone if other != left_out)
        late = rng.choice((0, 0, 50 * MS, 2 * SECOND, 5 * SECOND, 20 * SECOND))
        again = rng.choice((0, 0, 0, 10 * SECOND, 25 * SECOND))
        machines.append(Start(listed, late + rng.randrange(50 * MS), again + rng.randrange(MS)))
    return Starts(count, groups, told, wiped, tuple(machines))


def _draw_groups(rng: random.Random, everyone: tuple[int, ...]) -> tuple[tuple[int, ...], ...]:
    kind = rng.choice(("none", "one", "one", "one", "two", "trio"))
    shuffled = rng.sample(everyone, len(everyone))
    if kind == "one":
        return ((shuffled[0],),)
    if kind == "two":
        return (shuffled[0],), (shuffled[1],)
    if kind == "trio" and len(everyone) >= 3:
        return (tuple(sorted(shuffled[:3])),)
    return ()


class StartsRun:
    """One run; `run` raises Violation."""

    def __init__(self, seed: int) -> None:
        self.plan = draw_starts(seed)
        self.stage = Stage(seed)
        count = self.plan.count
        self.stage.play(f"start voters=1 strangers={count - 1} boot=0")
        self.members = self.stage.ensemble.members
        for member in self.members.values():
            member.watcher = _Look(self)
        self._base = attrs.evolve(self.stage.ensemble.setup, strangers=())
        self._all = tuple(self.members)
        self._held: dict[int, None] = {}
        """Servers that have served as the only voter, beside files that name more."""

    def run(self) -> None:
        for group in self.plan.groups:
            self._make_data(group)
        for sid in self.plan.wiped:
            self.members[sid].wipe()
        self._start_by_chance()
        self._start_in_order()
        self._check_end()

    # --- before

    def _make_data(self, group: tuple[int, ...]) -> None:
        """The servers were an ensemble, and got a znode named after the first of them."""
        for sid in group:
            self._configure(sid, group)
            self.stage.play(f"boot {sid}")
        name = f"c{group[0]}"
        self.stage.play("until equal")
        self.stage.play(f"client {name} {group[0]}")
        said = self.stage.play(f"ask {name} create /from-{group[0]}")
        assert said[-1].endswith(f"/from-{group[0]}"), said
        self.stage.play("until equal")
        for sid in group:
            self.stage.play(f"kill {sid}")

    def _configure(self, sid: int, listed: tuple[int, ...]) -> None:
        permit = Permit.TOLD if sid in self.plan.told else Permit.NONE
        if sid in self._held:
            permit = Permit.HELD
        self.members[sid].setup = attrs.evolve(self._base, voters=listed, permit=permit)

    # --- the two phases

    def _start_by_chance(self) -> None:
        world, begun = self.stage.world, self.stage.world.now
        for sid, each in enumerate(self.plan.machines, start=1):
            self._configure(sid, each.listed)
            world.at(begun + each.at, self.stage.ensemble.restart, self.members[sid])
            if each.again > each.at:
                world.at(begun + each.again, self._start_again, self.members[sid])
        world.run_until(begun + CHANCE_S * SECOND)

    def _start_again(self, member: Member) -> None:
        member.crash(power=False)
        self.stage.ensemble.restart(member)

    def _start_in_order(self) -> None:
        """As an operator updates the files: one server after the other."""
        world = self.stage.world
        for sid in self._all:
            self._configure(sid, self._all)
            self._start_again(self.members[sid])
            world.run_until(world.now + 3 * SECOND)
        if not world.run_until(world.now + ORDER_S * SECOND, stop=self._is_whole):
            self._decide()
            world.run_until(world.now + ORDER_S * SECOND, stop=self._is_whole)

    def _decide(self) -> None:
        """Two servers with different data wait for an operator: `zkpy init`."""
        if len(self.plan.groups) > 1 and not self.leaders():
            member = self.members[self.plan.groups[0][0]]
            member.replica.go_on(member.clock.now_ms())
            member._request_pass()

    # --- checks

    def leaders(self) -> list[Member]:
        """Leaders that take writes."""
        return [
            member
            for member in self.members.values()
            if member.alive
            and member.replica.zab.serving
            and member.replica.zab.role is Role.LEADING
        ]

    def check(self) -> None:
        leaders = self.leaders()
        if len({member.replica.zab.member.cluster_id for member in leaders}) > 1:
            ids = [member.sid for member in leaders]
            raise Violation("A15", f"servers {ids} lead different ensembles")
        for member in leaders:
            voters = member.replica.zab.member.voters.voters()
            if voters == [member.sid] != list(member.setup.voters):
                self._held[member.sid] = None

    def _is_whole(self) -> bool:
        """Whether every server without foreign data serves and votes."""
        leaders = self.leaders()
        if len(leaders) != 1:
            return False
        zab = leaders[0].replica.zab
        belongs = [sid for sid in self._all if self._serves(sid)]
        foreign = len(self._all) - len(belongs)
        voters = zab.member.voters.voters()
        return foreign <= max(0, len(self.plan.groups) - 1) and (
            foreign > 0 or voters == list(self._all)
        )

    def _serves(self, sid: int) -> bool:
        return self.members[sid].alive and self.members[sid].replica.serving

    def _check_end(self) -> None:
        if not self._is_whole():
            roles = [f"{sid} {self.members[sid]._role_text()}" for sid in self._all]
            raise Violation("A14", f"no whole ensemble: {'; '.join(roles)}")
        self.stage.world.run_until(self.stage.world.now + SECOND)  # the last entries are applied
        held = {f"/from-{group[0]}" for group in self.plan.groups}
        for sid in self._all:
            nodes = self.members[sid].replica.state.tree.nodes
            if self._serves(sid) and held and not any(path in nodes for path in held):
                raise Violation("A15", f"server {sid} serves a tree without the data")


class _Look(Watcher):
    def __init__(self, run: StartsRun) -> None:
        self._run = run

    def stepped(self, member: Member) -> None:
        if member.replica.zab.role is Role.LEADING:
            self._run.check()


def run_starts(seed: int) -> str:
    """Run one seed; returns the rule that it broke and the plan of the run, or nothing."""
    run = StartsRun(seed)
    try:
        run.run()
    except Violation as violation:
        return f"{violation}\n{run.plan}"
    return ""
