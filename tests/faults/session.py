"""One recorded run: an ensemble, clients that use it, and the verdict at the end.

    session = Session(cluster, seed, clients)
    await session.begin()          # serves, the workload's znodes exist, clients run
    ...                            # faults
    await session.until_written()  # a write that begins now is acknowledged
    verdict = await session.finish()

`finish` repairs nothing: it expects members that can recover. The clients leave, their sessions
end, the members arrive at the same zxid and are stopped; then the clients' records are compared
with the logs on the disks. Violation names the broken rule.
"""

import random

import attrs

from tests.faults import record
from tests.faults.cluster import TooLate, until
from tests.faults.live import LiveNetwork, LiveWorld
from zkpy.simulator import histories
from zkpy.simulator.histories import History, Summary, linearizable, register_ops
from zkpy.simulator.workload import REGISTER, SETUP, Client, Mix, draw_mix
from zkpy.simulator.world import Violation
from zkpy.wire import records
from zkpy.wire.codes import CreateMode, OpCode
from zkpy.wire.records import OPEN_ACL

WRITTEN_S = 15.0
"""Longest time from the end of a fault until a new write is acknowledged, starts included."""
SESSIONS_S = 60.0


@attrs.define
class Verdict:
    summary: Summary
    digest: int
    """Digest of the tree that all members' logs make."""
    sessions: int
    connections: int
    searched: int
    """The number of operations that the search without zxids has judged, too."""


class Session:
    bound_s = WRITTEN_S

    def __init__(self, cluster, seed, clients, timeout_ms, mix=None, credential=None):
        """`credential` is for the client of `until_done`: "user:password" of scheme digest."""
        self.cluster = cluster
        self.world = LiveWorld(seed)
        self.connections = []
        network = LiveNetwork(self.world, cluster.client_ports)
        rng = random.Random(f"{seed} mixes")
        mixes = [mix or draw_mix(rng, timeout_ms) for _ in range(clients)]
        mixes.append(Mix({"set": 1}, timeout_ms=5 * timeout_ms))
        self.clients = [
            Client(i, self.world, network, list(cluster.members), each, self.connections.append)
            for i, each in enumerate(mixes, start=1)
        ]
        self._probe = self.clients.pop()
        self._probe.asks = False
        self._probe.credential = credential

    async def begin(self):
        self.world.enter(self._probe.start)
        await self._until("a first session", lambda: self._probe.server is not None, self.bound_s)
        for path in SETUP:
            body = records.CreateRequest(path, b"", list(OPEN_ACL), CreateMode.PERSISTENT)
            self.world.enter(self._probe.request, OpCode.CREATE, body)
        await self.until_written()
        for client in self.clients:
            self.world.enter(client.start)

    async def until_written(self):
        """Seconds until a write that begins now, or later, is acknowledged."""
        return await self.until_done(
            OpCode.SET_DATA, lambda: records.SetDataRequest(REGISTER, self._probe.value(), -1)
        )

    async def until_done(self, opcode, make):
        """Seconds until a request that is sent now, or again later, succeeds."""
        asked = []

        def done():
            if any(op.is_known and not op.error for op in asked):
                return True
            if self._probe.server is not None and not self._probe.is_busy:
                self.world.enter(ask)
            return False

        def ask():
            op = self._probe.request(opcode, make())
            if op is not None:
                asked.append(op)

        return await self._until(f"{OpCode(opcode).name} succeeds", done, self.bound_s)

    async def _until(self, what, holds, limit_s):
        def look():
            if self.world.violation is not None:
                raise self.world.violation
            died = self.cluster.died()
            if died:
                raise Violation("A14", f"servers {died} ended by themselves")
            return bool(holds())

        try:
            return await until(what, look, limit_s)
        except TooLate as why:
            raise Violation("A14", str(why)) from None

    async def until_all_serve(self):
        try:
            return await self.cluster.until_all_serve()
        except TooLate as why:
            raise Violation("A14", str(why)) from None

    async def finish(self):
        for client in (*self.clients, self._probe):
            self.world.enter(client.stop)
        if self.world.violation is not None:
            raise self.world.violation
        await self._settle()
        # The others would elect another leader, whose first entry only some of the logs may have.
        for sid in await self.cluster.leader_last():
            code = await self.cluster.end(sid)
            if code:
                raise Violation("A14", f"server {sid} ended with code {code} when it was stopped")
        return self._judge()

    async def _settle(self):
        """Sessions and their ephemerals end, then the members stay as they are."""

        async def gone():
            shown = [await self.cluster.ask(sid, "mntr") for sid in self.cluster.members]
            return all("zk_global_sessions\t0\n" in each for each in shown)

        try:
            await until("sessions of clients that left end", gone, SESSIONS_S)
            await self.cluster.until_all_equal()
        except TooLate as why:
            raise Violation("A14", str(why)) from None

    def _judge(self):
        logs = {sid: record.read_log(each.data) for sid, each in self.cluster.members.items()}
        lasts = {record.find_last(log) for log in logs.values()}
        if len(lasts) != 1:
            raise Violation("A3", f"logs end at {sorted(map(hex, lasts))}")
        entries, digests = record.merge(logs)
        commits, digest = record.replay(entries, digests)
        history = History(self.connections, commits)
        summary = histories.check(history)
        if summary.model.sessions:
            raise Violation("C10", f"sessions stay: {summary.model.sessions}")
        return Verdict(
            summary,
            digest,
            len(histories.sessions_of(history)),
            len(self.connections),
            _search(history),
        )


def _search(history):
    ops = register_ops(history, REGISTER)
    if not linearizable(ops, (b"", 0)):
        raise Violation("C1", f"{REGISTER}: no order of its {len(ops)} operations explains them")
    return len(ops)
