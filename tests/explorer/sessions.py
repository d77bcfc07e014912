"""All schedules of faults around one session, within a bound: `python -m tests.explorer.sessions`.

Three real members run in the simulator, and one client holds an ephemeral.  A schedule is a series
of faults, each after one of the waits, and then an ending.  The checks see only what the client
receives, and when its ephemeral is deleted.

    wait 30, uplink stalls, wait 40, new link, cut off at probe 1

A wait is given in percent of the session timeout.  Schedules with the same beginning share it,
because the process forks at each choice.
"""

import argparse
import gc
import os
import pickle
import sys
import traceback
from functools import partial

from tests.simulator.raw import Raw
from tests.simulator.stages import begin, followers_of, play, run
from zkpy.simulator.world import MS, Violation
from zkpy.wire import forwarding, records
from zkpy.wire.codes import XID_PING, CreateMode, OpCode
from zkpy.wire.peer import ReplicaMessage

TIMEOUT = 4000 * MS
TICK = 200 * MS
DELAY = 10 * MS
RETRANSMISSION = 200 * MS
"""The simulated network delivers what has waited within this time after a repair."""
SETUP = {"sync_ticks": 50, "init_ticks": 50, "keeps_clients": 1, "failover_ms": 1200}
WAITS = (2, 30, 40)
"""Just after a ping, just before the next one, and long enough to lose two pings."""
CLIENT = -1


class Holder:
    """The least careful client that C15 covers.  It pings after each third of its timeout, and
    believes in its session for two thirds after any reply."""

    def __init__(self, stage, server):
        self.stage = stage
        self.world = stage.world
        self.session = 0
        self.password = bytes(16)
        self.believes_until = 0
        self.reconnects = True
        self.raw = None
        self.connect(server)

    def connect(self, server):
        self.close()
        self.server = server
        self.raw = raw = self.knock(server)
        self.heard_at = self.world.now
        raw.socket.on_data = partial(self._receive, raw.socket.on_data)
        raw.socket.on_close = self._try_next_server
        self.world.after(TIMEOUT // 3, self._wake, raw)

    def knock(self, server):
        return Raw(self.stage, CLIENT, server, lambda raw: raw.connect(self.session, self.password))

    def close(self):
        self.believes_until = 0
        if self.raw is not None:
            self.raw.socket.close()
            self.raw = None

    def ping(self):
        if self.raw is not None and self.raw.granted is not None:
            self.raw.ask(XID_PING, OpCode.PING, None)

    def _receive(self, decode, data):
        has_given_up = self.world.now - self.heard_at > TIMEOUT * 2 // 3
        if has_given_up:
            self._try_next_server()
            return
        decode(data)
        grant = self.raw.granted
        if grant.timeout_ms == 0:
            self.close()
            return
        self.session = grant.session_id
        self.password = grant.password
        self.heard_at = self.world.now
        self.believes_until = self.world.now + TIMEOUT * 2 // 3

    def _wake(self, raw):
        if raw is not self.raw:
            return
        if self.world.now - self.heard_at >= TIMEOUT * 2 // 3:
            self._try_next_server()
        else:
            self.ping()
            self.world.after(TIMEOUT // 3, self._wake, raw)

    def _try_next_server(self):
        if self.reconnects:
            self.connect(self.server % 3 + 1)


class Run:
    """One schedule.  "The member" is the one that the client has dialled last."""

    def __init__(self, **setup):
        self.stage = stage = begin(tick_ms=TICK // MS, delay=DELAY, **SETUP | setup)
        self.world = stage.world
        self.network = stage.ensemble.network
        self.members = stage.ensemble.members
        self.holder = Holder(stage, followers_of(stage)[0])
        self.world.run_until(self.world.now + TIMEOUT, stop=lambda: self.holder.session)
        lock = records.CreateRequest("/lock", b"", list(records.OPEN_ACL), CreateMode.EPHEMERAL)
        self.holder.raw.ask(1, OpCode.CREATE, lock)
        run(stage, TIMEOUT * 4 // 3 - 10 * DELAY)
        assert all("/lock" in member.replica.state.tree.nodes for member in self.members.values())
        self.created = stage.ensemble.leader().replica.zxid
        self.has_expired = False
        self.faults = 0

    def step(self, name):
        if name in FAULTS:
            self.faults += 1
        STEPS[name](self)

    def wait(self, duration, until=lambda: False):
        def check():
            for member in self.stage.ensemble.alive:
                state = member.replica.state
                if state.zxid >= self.created and "/lock" not in state.tree.nodes:
                    self.has_expired = True
            left = self.holder.believes_until - self.world.now
            if self.has_expired and left > 0:
                raise Violation("C15", f"the holder trusts a deleted lock for {left // MS} ms")
            return until()

        return self.world.run_until(self.world.now + duration, stop=check)

    @property
    def member(self):
        return self.members[self.holder.server]

    @property
    def leader(self):
        """The present leader, or the last one."""
        leaders = self.stage.invariants.leaders
        return self.members[leaders[max(leaders)]]

    @property
    def others(self):
        return [sid for sid in self.members if sid != self.member.sid]

    @property
    def spare(self):
        return next(sid for sid in self.others if sid != self.leader.sid)

    # --- faults

    def stall_uplink(self):
        play(self.stage, *(f"block {self.member.sid}>{sid}" for sid in self.others))

    def stall_write(self):
        """If the link is then replaced, the member cannot know the outcome of this write."""
        self.stall_uplink()
        raw = self.holder.raw
        if raw is not None and raw.granted is not None:
            write = records.SetDataRequest("/lock", b"", -1)
            raw.ask(1 + self.faults, OpCode.SET_DATA, write)

    def stall_downlink(self):
        play(self.stage, *(f"block {sid}>{self.member.sid}" for sid in self.others))

    def renew_link(self):
        """All that waits on the old link is lost."""
        for socket in self.network.sockets_of(self.member.sid):
            if socket.remote in self.members:
                socket.on_data = lambda data: None
                if socket.other is not None:
                    socket.other.on_data = lambda data: None
                self.network.cut(socket)
        play(self.stage, "heal")

    def renew_link_under_load(self):
        """Another client's syncs cause rounds of pings, which the member answers as it rejoins."""

        def send_syncs(raw):
            raw.connect()
            raw.skip_grant()
            for xid in range(1, 20):
                raw.ask(xid, OpCode.SYNC, records.SyncRequest("/"))

        Raw(self.stage, CLIENT - 1, self.leader.sid, send_syncs)
        self.renew_link()

    def restart(self, member):
        member.crash(power=True)
        self.stage.ensemble.restart(member)

    def pause(self, member):
        member.pause()
        self.world.after(TIMEOUT // 3, member.resume)

    def send_late_handshake(self):
        """The client has long given up this connection."""
        self.world.after(3 * DELAY, self.holder.knock(self.spare).socket.close)

    # --- endings

    def cut_off(self, probes):
        """The worst end for a live client: right after a probe, the member is heard no more.  The
        client asks for as long as it gets replies, and is not told that its connection closes."""
        arrived = []
        heard = self.stage.invariants.heard

        def count_probes(member, sid, message):
            heard(member, sid, message)
            if sid == self.member.sid and isinstance(message, ReplicaMessage):
                decoded = forwarding.decode(message.data)
                if isinstance(decoded, forwarding.Sync):
                    arrived.append(message)

        self.stage.invariants.heard = count_probes
        self.wait(TIMEOUT // 2, until=lambda: len(arrived) >= probes)
        if self.has_expired and self.faults <= 1:
            raise Violation("C11", "a single fault has cost a live client its session")
        self.holder.reconnects = False
        self.stall_uplink()
        for _ in range(8):
            self.wait(TIMEOUT // 36)
            self.holder.ping()
        self.wait(TIMEOUT // 36)
        self.holder.ping()
        self.wait(2 * TIMEOUT, until=lambda: self.world.now > self.holder.believes_until + TICK)

    def die(self, *, silently):
        """The client dies, and the faults end.  If the member has seen the connection close, it
        loses power later, which must not prolong the session."""
        if silently and self.holder.raw is not None:
            self.holder.raw.socket.black = True
        self.holder.close()
        play(self.stage, "heal")
        self.wait(TIMEOUT, until=lambda: not any(one.paused for one in self.members.values()))
        self.wait(RETRANSMISSION)
        for _ in range(5):
            self.wait(5 * TIMEOUT, until=self.stage.all_serve)
            epochs = len(self.stage.invariants.leaders)
            self.wait(TIMEOUT // 2)
            if self.stage.all_serve() and epochs == len(self.stage.invariants.leaders):
                break
        if not silently and self.member is not self.leader:
            self.member.crash(power=True)
        if not self.wait(TIMEOUT // 2 + TICK + 10 * DELAY, until=lambda: self.has_expired):
            raise Violation("C16", "the session of a dead client outlives its timeout and a tick")


FAULTS = {
    "uplink stalls": Run.stall_uplink,
    "write stalls": Run.stall_write,
    "downlink stalls": Run.stall_downlink,
    "new link": Run.renew_link,
    "new link under load": Run.renew_link_under_load,
    "member restarts": lambda run: run.restart(run.member),
    "member pauses": lambda run: run.pause(run.member),
    "client moves": lambda run: run.holder.connect(run.spare),
    "client reconnects": lambda run: run.holder.connect(run.member.sid),
    "late handshake": Run.send_late_handshake,
    "leader pauses": lambda run: run.pause(run.leader),
    "leader restarts": lambda run: run.restart(run.leader),
    "leader hands over": lambda run: run.leader.hand_over(),
}
ENDINGS = {
    "cut off at probe 1": partial(Run.cut_off, probes=1),
    "cut off at probe 4": partial(Run.cut_off, probes=4),
    "client crashes": partial(Run.die, silently=False),
    "client loses power": partial(Run.die, silently=True),
}
STEPS = {
    **{f"wait {share}": partial(Run.wait, duration=TIMEOUT * share // 100) for share in WAITS},
    **FAULTS,
    **ENDINGS,
}


def replay(schedule, **setup):
    """Raises Violation."""
    run = Run(**setup)
    for name in schedule.split(", "):
        run.step(name)


def explore(run, faults, schedule=()):
    """Return each schedule that goes on from this one, with its violation or None."""
    if not schedule or schedule[-1] in FAULTS:
        choices = list(ENDINGS)
        if run.faults < faults:
            choices += [f"wait {share}" for share in WAITS]
    elif schedule[-1] in ENDINGS:
        return {schedule: None}
    else:
        choices = list(FAULTS)
    results = {}
    for name in choices:
        results |= in_child(partial(take_step, run, faults, (*schedule, name)))
    return results


def take_step(run, faults, schedule):
    try:
        run.step(schedule[-1])
    except Violation as violation:
        return {schedule: str(violation)}
    except Exception:
        return {schedule: traceback.format_exc()}
    return explore(run, faults, schedule)


def in_child(work):
    """Return the result of the work, whose changes stay in a forked process."""
    reading, writing = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            with open(writing, "wb") as pipe:
                pickle.dump(work(), pipe)
        finally:
            os._exit(0)
    os.close(writing)
    with open(reading, "rb") as pipe:
        result = pickle.load(pipe)
    os.waitpid(child, 0)
    return result


def report(results):
    """Print the violations, the shortest first, and return a summary."""
    broken = [schedule for schedule in results if results[schedule] is not None]
    for schedule in sorted(broken, key=len):
        print(f"{', '.join(schedule)}: {results[schedule]}")
    return f"{len(results)} schedules, {len(broken)} violations"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--faults", type=int, default=1, help="the most faults in a schedule")
    parser.add_argument("setup", nargs="*", help="changes of the setup, such as readers=1")
    arguments = parser.parse_args()
    gc.disable()
    setup = dict(word.split("=") for word in arguments.setup)
    results = explore(Run(**setup), arguments.faults)
    print(report(results))
    if any(results.values()):
        sys.exit(1)


if __name__ == "__main__":
    main()
