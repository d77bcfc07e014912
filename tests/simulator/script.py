"""Text scripts that drive an ensemble, with all of its events as the expected output.

A script is a sequence of blocks

    # comment
    command argument ...
    ----
    its output

    command ...

`run_script` runs the commands and returns the whole text with the new output.  A test compares it
with the file; `pytest --rewrite` replaces the file, to be read in the diff (as with etcd's
interaction tests).

    start [voters=3] [observers=0] [strangers=0] [readers=0] [delay=US] [jitter=US] [key=value ...]
                                                        boot; keys are fields of `Setup`
    run 500ms | run 2s                                  let time pass
    until leader | serving | equal                      let time pass until this holds
    kill N | power N | boot N | wipe N | pause N | resume N
    hand-over N [SUCCESSOR]                             a leader gives up in favour of another voter
    damage N                                            flip one bit in the middle of its log, or
                                                        flip it back
    crash-in-batch N [K]                                power cut within the K-th batch from now
    block A>B ... | unblock A>B ... | isolate N | heal
    slow N FACTOR                                       its disk
    client NAME N [super] [short]                       connect to server N
    ask NAME OP PATH [DATA] [version=V] [watch]         and wait for the reply
    ask NAME reconfig [+N[:observer]] [-N] [=N[:observer]] ... [from=V]
                                                        join, leave, or all members
    send NAME OP ...                                    do not wait
    events NAME                                         watch events so far
    logs                                                how far each member is
    voters                                              by which set each member counts
    check                                               histories, and equal trees

N is a server id, or `leader`.  Every rule of `Invariants` is checked at each step.
"""

from collections.abc import Callable
from typing import Any, Final

import attrs

from zkpy.base.zxid import show
from zkpy.simulator import histories
from zkpy.simulator.cluster import DATA_DIR, Member, SimulatedEnsemble
from zkpy.simulator.histories import Connection, Event, History, Op
from zkpy.simulator.invariants import Invariants
from zkpy.simulator.network import Conditions, Direction
from zkpy.simulator.readers import ReadingMember
from zkpy.simulator.setup import SUPERUSER, Setup, line_of
from zkpy.simulator.timeline import Mark
from zkpy.simulator.workload import Client, Mix
from zkpy.simulator.world import MS, SECOND, Violation, World
from zkpy.storage.record import BATCH_HEADER_BYTES, SEGMENT_HEADER_BYTES
from zkpy.wire import records
from zkpy.wire.codes import CreateMode, ErrorCode, EventType, OpCode
from zkpy.wire.records import OPEN_ACL
from zkpy.zab.quorum import Members

PATIENCE: Final = 30 * SECOND
RULE: Final = "----"


class ScriptError(Exception):
    """The script itself is wrong."""


def run_script(text: str, stage: Any = None) -> str:
    """Run a script; returns the same text with what really happened.

    `stage` plays the commands, and is a new `Stage` by default."""
    stage = stage or Stage()
    out: list[str] = []
    for block in text.rstrip("\n").split("\n\n"):
        lines = block.split("\n")
        commands = lines[: lines.index(RULE)] if RULE in lines else lines
        printed: list[str] = []
        for line in commands:
            if line.strip() and not line.startswith("#"):
                printed += _tell(stage, line)
        played = any(line.strip() and not line.startswith("#") for line in commands)
        out.append("\n".join([*commands, *([RULE, *printed] if played else [])]))
    return "\n\n".join(out) + "\n"


def _tell(stage: Any, line: str) -> list[str]:
    """In a script, a violation is a part of the output."""
    try:
        return stage.play(line)
    except Violation as violation:
        return [*stage.take_news(), f"VIOLATION {violation}"]


class Stage:
    """The ensemble that a script runs on.  The method `do_X` is the command X; it returns what it
    prints."""

    ensemble: SimulatedEnsemble

    def __init__(self, seed: int = 1) -> None:
        self.world = World(seed)
        self.clients: dict[str, Client] = {}
        self.connections: list[Connection] = []
        self._told = 0
        self._blocked: list[Direction] = []

    def play(self, line: str) -> list[str]:
        """Carry out one command; returns the events of the members meanwhile, then its own
        output.  Raises Violation."""
        name, *arguments = line.split()
        command = getattr(self, f"do_{name.replace('-', '_')}", None)
        if command is None:
            raise ScriptError(f"no such command: {line}")
        printed = command(*arguments) or []
        return [*self.take_news(), *printed]

    def take_news(self) -> list[str]:
        marks = self.ensemble.timeline.marks
        told, self._told = self._told, len(marks)
        return [_show_mark(mark) for mark in marks[told:]]

    def member(self, name: str) -> Member:
        if name == "leader":
            leader = self.ensemble.leader()
            if leader is None:
                raise ScriptError("there is no leader")
            return leader
        return self.ensemble.members[int(name)]

    @property
    def history(self) -> History:
        return History(self.connections, self.invariants.commits)

    # --- the ensemble

    def do_start(self, *arguments: str) -> None:
        options = dict(argument.split("=") for argument in arguments)
        voters, observers = int(options.pop("voters", 3)), int(options.pop("observers", 0))
        members = voters + observers
        strangers = int(options.pop("strangers", 0))
        boots = options.pop("boot", "1") != "0"
        member_type = Member if options.pop("readers", "0") == "0" else ReadingMember
        ids = tuple(range(1, members + strangers + 1))
        opted_out = tuple(int(sid) for sid in options.pop("opted_out", "").split(",") if sid)
        old_members = tuple(int(sid) for sid in options.pop("old_members", "").split(",") if sid)
        numbers = {key: int(value) for key, value in options.items()}
        conditions = Conditions(delay=numbers.pop("delay", 300), jitter=numbers.pop("jitter", 0))
        # There is no randomness in the world, so only the members can change a trace.
        steady = Setup(
            voters=ids[:voters],
            observers=ids[voters:members],
            strangers=ids[members:],
            opted_out=opted_out,
            old_members=old_members,
            pass_delay=0,
            steady=True,
        )
        values = {key: type(getattr(steady, key))(number) for key, number in numbers.items()}
        setup = attrs.evolve(steady, **values)
        self.invariants = Invariants(setup)
        self.ensemble = SimulatedEnsemble(
            self.world, setup, conditions, self.invariants, member_type
        )
        self.invariants.ensemble = self.ensemble
        if boots:
            self.ensemble.boot()

    def do_run(self, duration: str) -> None:
        self.world.run_until(self.world.now + _duration(duration))

    def do_until(self, condition: str) -> None:
        holds = {"leader": self.has_leader, "serving": self.all_serve, "equal": self.all_equal}
        end = self.world.now + PATIENCE
        while self.world.now < end:
            if holds[condition]():
                return
            self.world.run_until(self.world.now + 5 * MS)
        raise Violation("A14", f"`until {condition}` has waited for {PATIENCE // SECOND} s")

    def has_leader(self) -> bool:
        return self.ensemble.leader() is not None

    def all_serve(self) -> bool:
        return all(member.replica.serving for member in self.ensemble.alive)

    def all_equal(self) -> bool:
        states = [member.replica.state for member in self.ensemble.alive]
        same = {(state.zxid, state.digest) for state in states}
        return self.all_serve() and len(same) == 1

    def do_logs(self) -> list[str]:
        return [_show_log(member) for member in self.ensemble.members.values()]

    def do_voters(self) -> list[str]:
        return [_show_voters(member) for member in self.ensemble.members.values()]

    def do_check(self) -> list[str]:
        histories.check(self.history)
        return ["sound" if self.all_equal() else "members differ"]

    # --- faults

    def do_kill(self, member: str) -> None:
        self.member(member).crash(power=False)

    def do_power(self, member: str) -> None:
        self.member(member).crash(power=True)

    def do_boot(self, member: str) -> None:
        self.ensemble.restart(self.member(member))

    def do_wipe(self, member: str) -> None:
        self.member(member).wipe()

    def do_damage(self, name: str) -> None:
        member = self.member(name)
        directory = f"{DATA_DIR}/gen-0001"
        first = min(name for name in member.fs.listdir(directory) if name.startswith("log."))
        member.fs.flip(f"{directory}/{first}", SEGMENT_HEADER_BYTES + BATCH_HEADER_BYTES)

    def do_pause(self, member: str) -> None:
        self.member(member).pause()

    def do_resume(self, member: str) -> None:
        self.member(member).resume()

    def do_hand_over(self, member: str, successor: str = "") -> list[str]:
        is_begun = self.member(member).hand_over(int(successor) if successor else None)
        return [] if is_begun else ["refused"]

    def do_crash_in_batch(self, member: str, count: str = "1") -> None:
        self.member(member).crash_in_batches = int(count)
        self.ensemble.restart_mean = 1 << 50  # the script boots it again

    def do_slow(self, member: str, factor: str) -> None:
        self.member(member).slow_disk = int(factor)

    def do_block(self, *directions: str) -> None:
        self._block([_direction(each) for each in directions])

    def do_unblock(self, *arguments: str) -> None:
        directions = [_direction(each) for each in arguments]
        for direction in directions:
            self._blocked.remove(direction)
        self.ensemble.network.unblock(directions)

    def do_isolate(self, member: str) -> None:
        one = self.member(member).sid
        others = [sid for sid in self.ensemble.members if sid != one]
        self._block([pair for sid in others for pair in ((one, sid), (sid, one))])

    def do_heal(self) -> None:
        self.ensemble.network.unblock(self._blocked)
        self._blocked = []

    def _block(self, directions: list[Direction]) -> None:
        self.ensemble.network.block(directions)
        self._blocked += directions

    # --- clients

    def do_client(self, name: str, member: str, *traits: str) -> list[str]:
        server = self.member(member).sid
        ticks = 2 if "short" in traits else 20
        mix = Mix({"get": 1}, timeout_ms=ticks * self.ensemble.setup.tick_ms)
        number = len(self.clients) + 1
        client = Client(
            number, self.world, self.ensemble.network, [server], mix, self.connections.append
        )
        client.asks = False
        client.credential = SUPERUSER if "super" in traits else None
        client.start()
        self.clients[name] = client
        self._wait(lambda: client.server is not None)
        return [f"{name} is connected to {server}" if client.server else f"{name} is not connected"]

    def do_ask(self, name: str, *words: str) -> list[str]:
        op, client = self._request(name, *words), self.clients[name]
        if op is None:
            return [f"{name} is not connected"]
        self._wait(lambda: op.is_known or not client.is_busy)
        return [_show_reply(op)]

    def do_send(self, name: str, *words: str) -> list[str]:
        return [] if self._request(name, *words) else [f"{name} is not connected"]

    def do_events(self, name: str) -> list[str]:
        session = self.clients[name].session
        streams = [each.stream for each in self.connections if each.session == session]
        events = [item for stream in streams for item in stream if isinstance(item, Event)]
        return [f"{EventType(e.type).name} {e.path} {show(e.zxid)}" for e in events] or ["none"]

    def _request(self, name: str, operation: str, *rest: str) -> Op | None:
        return self.clients[name].request(*_REQUESTS[operation]([*rest]))

    def _wait(self, holds: Callable[[], bool]) -> None:
        end = self.world.now + 5 * SECOND
        self.world.run_until(end, stop=holds)


# --- words


def _duration(text: str) -> int:
    unit = MS if text.endswith("ms") else SECOND
    return int(text.rstrip("ms")) * unit


def _direction(text: str) -> Direction:
    source, _, target = text.partition(">")
    return int(source), int(target)


def _show_mark(mark: Mark) -> str:
    lane = f"{mark.lane}: " if mark.lane else ""
    return f"{mark.at / SECOND:6.2f} {lane}{mark.kind} {mark.text}"


def _show_log(member: Member) -> str:
    if not member.alive:
        return f"{member.sid}: down"
    window = member.replica.zab.log
    return (
        f"{member.sid}: last {show(window.last)}, saved {show(window.saved)}, "
        f"committed {show(window.committed)}, applied {show(window.applied)}"
    )


def _show_voters(member: Member) -> str:
    if not member.alive:
        return f"{member.sid}: down"
    zab = member.replica.zab
    sets = [_show_members(zab.member.voters.members)]
    sets += [_show_members(zab.member.voters.joining)] if zab.member.voters.joining else []
    serves = "serves" if zab.serving else "does not serve"
    return f"{member.sid}: {' and '.join(sets)}, {serves}"


def _show_members(members: Members) -> str:
    observers = f" observers {list(members.observers)}" if members.observers else ""
    return f"{list(members.voters)}{observers}"


def _show_reply(op: Op) -> str:
    if not op.is_known:
        return "lost"
    told = ErrorCode(op.error).name if op.error else _TOLD.get(type(op.reply), _tell_nothing)(op)
    return f"{show(op.zxid)} {told}".rstrip()


def _tell_nothing(op: Op) -> str:
    return ""


_TOLD: Final[dict[type, Callable[[Op], str]]] = {
    records.CreateResponse: lambda op: str(op.reply.path),
    records.SetDataResponse: lambda op: f"version {op.reply.stat.version}",
    records.GetDataResponse: lambda op: (
        f"{(op.reply.data or b'').decode()} version {op.reply.stat.version}"
    ),
    records.ReconfigResponse: lambda op: (op.reply.data or b"").decode().replace("\n", " "),
    records.GetChildrenResponse: lambda op: " ".join(sorted(op.reply.children)),
}


def _make_create(flags: CreateMode) -> Callable[[list[str]], tuple[int, Any]]:
    def make(rest: list[str]) -> tuple[int, Any]:
        data = rest[1].encode() if len(rest) > 1 else b""
        return OpCode.CREATE, records.CreateRequest(rest[0], data, list(OPEN_ACL), flags)

    return make


def _version(rest: list[str]) -> int:
    given = [word for word in rest if word.startswith("version=")]
    return int(given[0].removeprefix("version=")) if given else -1


def _make_set(rest: list[str]) -> tuple[int, Any]:
    body = records.SetDataRequest(rest[0], rest[1].encode(), _version(rest))
    return OpCode.SET_DATA, body


def _make_delete(rest: list[str]) -> tuple[int, Any]:
    return OpCode.DELETE, records.DeleteRequest(rest[0], _version(rest))


def _make_reconfig(rest: list[str]) -> tuple[int, Any]:
    given = [word for word in rest if word.startswith("from=")]
    version = int(given[0].removeprefix("from="), 16) if given else -1
    joining, members = (
        ",".join(_line(word[1:]) for word in rest if word[0] == sign) for sign in "+="
    )
    leaving = ",".join(word[1:] for word in rest if word[0] == "-")
    return OpCode.RECONFIG, records.ReconfigRequest(joining, leaving, members, version)


def _line(word: str) -> str:
    number, _, role = word.partition(":")
    return f"server.{number}={line_of(int(number), role == 'observer')}"


_REQUESTS: Final[dict[str, Callable[[list[str]], tuple[int, Any]]]] = {
    "reconfig": _make_reconfig,
    "create": _make_create(CreateMode.PERSISTENT),
    "ephemeral": _make_create(CreateMode.EPHEMERAL),
    "sequential": _make_create(CreateMode.PERSISTENT_SEQUENTIAL),
    "set": _make_set,
    "delete": _make_delete,
    "get": lambda rest: (OpCode.GET_DATA, records.GetDataRequest(rest[0], "watch" in rest)),
    "exists": lambda rest: (OpCode.EXISTS, records.ExistsRequest(rest[0], "watch" in rest)),
    "children": lambda rest: (
        OpCode.GET_CHILDREN,
        records.GetChildrenRequest(rest[0], "watch" in rest),
    ),
    "sync": lambda rest: (OpCode.SYNC, records.SyncRequest(rest[0])),
    "close": lambda rest: (OpCode.CLOSE_SESSION, None),
}
