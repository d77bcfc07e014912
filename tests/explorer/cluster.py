"""One state of an explored ensemble: its commands, the calm order, and the departures from it.

A command is a tuple of words.  A and B are server ids.  In the *calm order*, the next command is
the first one of this list that is possible and not held:

    the scenario's next command, unless it waits
    deliver A B      the oldest message of the link from A to B arrives, or the end of that link
    vote A B         the oldest datagram from A to B arrives
    dial A           A gets a link to its leader
    save A           A's disk completes its batch
    decide A B       without elections: an oracle tells A that B leads, at first the best choice
    release ...      a command is no longer held
    boot A           a member that has crashed starts again
    go-on            the scenario's `until quiet` or `until equal` holds
    tick             time passes for all members, until the next timer

A *departure* is one of these commands in place of the calm one:

    hold ...         the calm command waits until nothing else is left to do
    release ..., boot A       earlier than in the calm order
    decide A B       the oracle names any other voter
    lose A B         the datagram that would arrive now is lost
    cut A B          a link breaks, and loses the messages on their way
    timeout A        initLimit passes for A alone, before anything else happens
    crash A K        A loses power, when K steps of its batch are on the disk

Scenarios also use:

    kill A, wipe A, pause A, resume A      a killed member stays down until `boot`
    write, sync, hand-over A, voters A ... on each leader that serves
"""

from tests.explorer.machine import Machine
from tests.explorer.states import Rules, States
from zkpy.simulator.world import Violation
from zkpy.wire.peer import Role

END = b""
"""The end of a link, behind its last message."""
STEPS_MAX = 3000
"""A calm run that takes more steps than this makes no progress."""
VOTES_MAX = 30
"""A longer queue of datagrams goes first, even if it is held.  Otherwise two members that keep
answering each other would starve the third one, which no network does for ever."""


def words_of(line):
    return tuple(int(word) if word.isdigit() else word for word in line.split())


class Cluster:
    """The method `do_X` is the command X."""

    def __init__(self, scenario):
        self.setup, self.states = scenario.setup, States()
        self.ids = self.setup.ids
        self.nodes = [None, *(self.states.node(Machine(sid, self.setup)) for sid in self.ids)]
        self.rules = self.states.rules(Rules(self.setup))
        self.wires = {}
        """("deliver" or "vote", from, to) -> the messages on their way."""
        self.held = self.away = self.told = frozenset()
        """Commands that wait; members that are paused or killed; members that the oracle has
        answered, which ask it again only after something else has happened."""
        self._begin(scenario.before)
        for _ in self.run_calmly():
            pass
        self._begin(scenario.script)

    def _begin(self, script):
        self.script = [words_of(line) for line in f"{script}, until equal".split(",") if line]
        self.place = 0

    def get_state(self):
        wires = tuple(sorted(self.wires.items()))
        return tuple(self.nodes), self.rules, wires, self.held, self.away, self.told, self.place

    def set_state(self, state):
        nodes, self.rules, wires, self.held, self.away, self.told, self.place = state
        self.nodes, self.wires = list(nodes), dict(wires)

    def do(self, command):
        """Carry out a command.  Raises Violation, also for any exception of the code under test."""
        try:
            _COMMANDS[command[0]](self, *command[1:])
        except Violation:
            raise
        except Exception as error:
            raise Violation("crash", f"{type(error).__name__}: {error}") from error

    # --- the calm order

    def run_calmly(self):
        """Yield each command before it is carried out, until the scenario has ended."""
        for _ in range(STEPS_MAX):
            if self.place == len(self.script):
                return
            command = self.find_calm()
            yield command
            self.do(command)
        raise self.stuck()

    def stuck(self):
        members = "; ".join(f"server {sid} {self.nodes[sid].facts}" for sid in self.ids)
        return Violation("A14", f"the members do not become equal: {members}")

    def find_calm(self):
        due = self.script[self.place]
        if due[0] != "until":
            return ("go-on", *due)
        for wire in sorted(wire for wire, data in self.wires.items() if len(data) > VOTES_MAX):
            if wire[0] == "vote" and wire[2] not in self.away:
                return wire
        for command in self._find_possible():
            if command not in self.held:
                return command
        for command in self._find_postponed():
            return command
        return ("go-on", *due) if due[1] == "quiet" or self._are_equal() else ("tick",)

    def _find_possible(self):
        for wire in sorted(self.wires):
            if wire[2] not in self.away:
                yield wire
        running = self._find_running()
        for sid, facts in running.items():
            if facts.dial in running and self._is_unlinked(sid, facts.dial):
                yield "dial", sid
        for sid, facts in running.items():
            if facts.unsaved:
                yield "save", sid
        for sid, facts in () if self.setup.elects else running.items():
            if facts.role is Role.LOOKING and sid not in self.told:
                yield "decide", sid

    def _find_postponed(self):
        down = [s for s in self.ids if self.nodes[s].facts.role is None and s not in self.away]
        return [("release", *each) for each in sorted(self.held)] + [("boot", s) for s in down]

    def _find_running(self):
        facts = {sid: self.nodes[sid].facts for sid in self.ids if sid not in self.away}
        return {sid: each for sid, each in facts.items() if each.role is not None}

    def _is_unlinked(self, one, other):
        is_busy = ("deliver", one, other) in self.wires or ("deliver", other, one) in self.wires
        return not is_busy and other not in self.nodes[one].facts.links

    def _find_best(self):
        """The member that leads the latest epoch, or else the candidate with the longest log."""
        ranks = [
            (True, facts.epoch, facts.last, sid)
            if facts.role is Role.LEADING
            else (False, 0, facts.last, sid)
            for sid, facts in self._find_running().items()
            if facts.may_lead or facts.role is Role.LEADING
        ]
        return max(ranks)[-1] if ranks else None

    def _are_equal(self):
        running = self._find_running()
        kinds = {(facts.leader, facts.epoch, facts.last) for facts in running.values()}
        return len(kinds) <= 1 and all(
            facts.serving and facts.applied == facts.last and facts.leader in running
            for facts in running.values()
        )

    # --- departures

    def find_departures(self, calm):
        """All commands that may come in place of `calm`."""
        found = [command for command in self._find_postponed() if command != calm]
        if calm[0] in ("deliver", "vote", "dial", "save", "decide"):
            found.append(("hold", *calm))
        if calm[0] == "vote":
            found.append(("lose", *calm[1:]))
        if calm[0] == "decide":
            others = [sid for sid in self.ids if sid not in self.setup.observers]
            found += [(*calm, sid) for sid in others if sid != self._find_best()]
        running = self._find_running()
        for sid, facts in running.items():
            found += [("cut", sid, facts.dial)] * (facts.dial in facts.links)
            found += [("timeout", sid)] * (facts.wait is not None)
            found += [("crash", sid, saved) for saved in range(facts.unsaved + 1)]
        return found

    def depart(self, command):
        self.told = frozenset()
        self.do(command)

    # --- inputs and their effects

    def _give(self, sid, *event):
        node = self.nodes[sid]
        step = node.steps.get(event) or self.states.step(node, event)
        self.nodes[sid], peers, votes, closes, seen = step
        if seen is not None:
            self.rules = self.states.check(self.rules, seen)
        for to, data in peers:
            if END not in self.wires.get(("deliver", to, sid), ()):
                self._put(("deliver", sid, to), data)
        for to in closes:
            self._close(sid, to)
        for to, data in votes:
            if self.nodes[to].facts.role is not None:
                self._put(("vote", sid, to), data)

    def _put(self, wire, data):
        self.wires[wire] = (*self.wires.get(wire, ()), data)

    def _take(self, wire):
        data, *rest = self.wires.pop(wire)
        if rest:
            self.wires[wire] = tuple(rest)
        return data

    def _close(self, sid, other):
        """`sid` reads no more.  `other` reads to the end, unless it has closed the link too."""
        if END not in self.wires.pop(("deliver", other, sid), ()):
            self._put(("deliver", sid, other), END)

    def _give_leaders(self, *event):
        for sid, facts in self._find_running().items():
            if facts.serving and facts.role is Role.LEADING:
                self._give(sid, *event)

    # --- commands

    def do_go_on(self, *command):
        self.place += 1
        self.told = frozenset()
        if command[0] != "until":
            self.do(command)

    def do_deliver(self, source, target):
        if ("deliver", source, target) not in self.wires:  # a departure has upset the scenario
            return
        data = self._take(("deliver", source, target))
        self._give(target, *(("message", source, data) if data else ("link_down", source)))

    def do_vote(self, source, target):
        self._give(target, "vote", source, self._take(("vote", source, target)))

    def do_lose(self, source, target):
        self._take(("vote", source, target))

    def do_dial(self, sid):
        """A member refuses a call from its own leader, as the server does."""
        leader = self.nodes[sid].facts.dial
        if self.nodes[leader].facts.dial == sid:
            self._close(leader, sid)
        else:
            self._give(leader, "link_up", sid)
        self._give(sid, "link_up", leader)

    def do_cut(self, one, other):
        """The first member knows it at once."""
        if other not in self.nodes[one].facts.links:
            return
        self.wires.pop(("deliver", one, other), None)
        self._close(one, other)
        self._give(one, "link_down", other)

    def do_save(self, sid):
        if self.nodes[sid].facts.unsaved:
            self._give(sid, "save")

    def do_decide(self, sid, leader=None):
        self.told |= {sid}
        leader = leader or self._find_best()
        if leader is not None:
            self._give(sid, "decide", leader)

    def do_hold(self, *command):
        self.held |= {command}

    def do_release(self, *command):
        self.held -= {command}

    def do_tick(self):
        running = self._find_running()
        waits = [facts.wait for facts in running.values() if facts.wait is not None]
        self.told = frozenset()
        for sid in running:
            self._give(sid, "time", min(waits, default=0))

    def do_timeout(self, sid):
        self._give(sid, "time", self.setup.init_ticks * self.setup.tick_ms)

    def do_crash(self, sid, saved=0):
        """Its messages on their way are lost, so this is also a crash between two sends."""
        if self.nodes[sid].facts.role is None:
            return
        for other in self.nodes[sid].facts.links:
            self.wires.pop(("deliver", sid, other), None)
            self._close(sid, other)
        self.wires = {w: data for w, data in self.wires.items() if (w[0], w[2]) != ("vote", sid)}
        self._give(sid, "crash", saved)

    def do_kill(self, sid):
        self.do_crash(sid)
        self.do_pause(sid)

    def do_boot(self, sid):
        self.do_resume(sid)
        if self.nodes[sid].facts.role is None:
            self._give(sid, "boot")

    def do_wipe(self, sid):
        self.do_crash(sid)
        self._give(sid, "wipe")

    def do_pause(self, sid):
        self.away |= {sid}

    def do_resume(self, sid):
        self.away -= {sid}

    def do_write(self):
        self._give_leaders("write")

    def do_sync(self):
        self._give_leaders("sync")

    def do_hand_over(self, successor=None):
        self._give_leaders("hand_over", successor)

    def do_voters(self, *voters):
        self._give_leaders("voters", *voters)


_COMMANDS = {
    name[3:].replace("_", "-"): act for name, act in vars(Cluster).items() if name.startswith("do_")
}
