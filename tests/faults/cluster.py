"""An ensemble of zkpy processes with ordinary zoo.cfgs, whose members meet through a `Proxy`.

Tests wait for conditions that a member reports itself (`srvr`, `isro`), with a limit after which
`TooLate` is raised.
"""

import asyncio
import contextlib
import signal
import sys
import time
from pathlib import Path

from tests.server.processes import Member, member_ports
from zkpy.testing.relays import HOST, Proxy

ASK_S = 2.0
LOOK_S = 0.02
SERVING_S = 30.0
"""Longest time from a process's start, or the end of a fault, until the member serves."""


class TooLate(Exception):
    """A condition did not hold in time."""


def release_command(source):
    """This interpreter, with the zkpy that lies in `source`."""
    return ["env", f"PYTHONPATH={source}", "PYTHONSAFEPATH=1", sys.executable]


class ReleaseMember(Member):
    """A member that may run another release of zkpy than the tests."""

    source: Path | None = None
    """Source of that release; None: the one under test."""
    settings = ""
    """Lines of zoo.cfg for this member alone."""

    def command(self):
        own = super().command()
        return own if self.source is None else [*release_command(self.source), *own[1:]]


class Cluster:
    """Members by server id, all of them voters."""

    def __init__(self, directory, size, settings):
        ports = member_ports(size)
        self.members = {
            sid: ReleaseMember(sid, directory, ports[sid - 1]) for sid in range(1, size + 1)
        }
        self.proxy = Proxy(list(self.members))
        self.paused = {}
        self._settings = settings

    @property
    def client_ports(self):
        return {sid: member.client_port for sid, member in self.members.items()}

    async def start(self):
        await self.proxy.start(
            {sid: member.quorum_port for sid, member in self.members.items()},
            {sid: member.election_port for sid, member in self.members.items()},
        )
        for sid, member in self.members.items():
            member.write_files("\n".join([self._settings, member.settings, *self._lines(sid), ""]))
            member.start()
        await self.until_all_serve()

    def _lines(self, reader):
        """The server lines for `reader`: its own address, and relays in place of the others'."""
        lines = []
        for sid, member in self.members.items():
            ports = member.quorum_port, member.election_port
            if sid != reader:
                relay = self.proxy.relays[reader, sid]
                ports = relay.tcp_port, relay.udp_port
            lines.append(f"server.{sid}={HOST}:{ports[0]}:{ports[1]}")
        return lines

    # --- faults

    def kill(self, sid):
        """Kill a member's process, even if it is paused."""
        self.paused.pop(sid, None)
        self.members[sid].end()

    async def end(self, sid):
        """Stop it with SIGTERM, as an operator does."""
        return await asyncio.to_thread(self.members[sid].end, signal.SIGTERM)

    def pause(self, sid):
        self._signal(sid, signal.SIGSTOP)
        self.paused[sid] = None

    def resume_all(self):
        for sid in list(self.paused):
            self._signal(sid, signal.SIGCONT)
            del self.paused[sid]

    def _signal(self, sid, number):
        self.members[sid].process.send_signal(number)

    def restart(self):
        """Start all members that are down."""
        for member in self.members.values():
            if member.process is None:
                member.start()

    async def replace_leader(self):
        """Restart the leader, once another member leads."""
        await self.until_all_equal()
        await self.end(await self.find_leader())
        await self.find_leader()
        self.restart()
        await self.until_all_serve()

    async def change_leader_until(self, wanted):
        """Replace leaders until one of these members leads."""
        while await self.find_leader() not in wanted:
            await self.replace_leader()

    def repair(self):
        self.proxy.heal()
        self.resume_all()
        self.restart()

    async def stop(self):
        self.resume_all()
        for member in self.members.values():
            member.end()
        await self.proxy.stop()

    def died(self):
        """Members that ended without having been stopped."""
        children = {sid: member.process for sid, member in self.members.items()}
        return [sid for sid, child in children.items() if child and child.poll() is not None]

    # --- asking

    async def ask(self, sid, word):
        """Ask a four-letter word; empty if there is no answer."""
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(ASK_S):
                reader, writer = await asyncio.open_connection(HOST, self.client_ports[sid])
                try:
                    writer.write(word.encode())
                    return (await reader.read(-1)).decode()
                finally:
                    writer.close()
        return ""

    async def leader(self):
        for sid, member in self.members.items():
            running = member.process is not None and sid not in self.paused
            if running and "Mode: leader\n" in await self.ask(sid, "srvr"):
                return sid
        return None

    async def find_leader(self):
        """Waits while there is an election, and while the leader is slow to answer."""
        while (leader := await self.leader()) is None:
            await until("a member leads", self.leader, SERVING_S)
        return leader

    async def leader_last(self):
        """All members, in the order in which one after the other can end without an election."""
        leader = await self.find_leader()
        return sorted(self.members, key=lambda sid: sid == leader)

    async def all_serve(self):
        return all([await self.ask(sid, "isro") == "rw" for sid in self.members])

    async def last_zxids(self):
        """As each member reports it; empty where it does not serve."""
        found = []
        for sid in self.members:
            lines = (await self.ask(sid, "srvr")).splitlines()
            found.append("".join(line for line in lines if line.startswith("Zxid: ")))
        return found

    async def until_all_serve(self):
        return await until("every member serves", self.all_serve, SERVING_S)

    async def until_all_equal(self):
        async def equal():
            found = await self.last_zxids()
            return all(found) and len(set(found)) == 1

        return await until("every member is at the same zxid", equal, SERVING_S)


async def until(what, holds, limit_s):
    """Seconds until `holds()` is true; TooLate if it takes too long. `holds` may be a coroutine."""
    began = time.monotonic()
    while True:
        answer = holds()
        if asyncio.iscoroutine(answer):
            answer = await answer
        if answer:
            return time.monotonic() - began
        if time.monotonic() - began > limit_s:
            raise TooLate(f"not within {limit_s:.0f} s: {what}")
        await asyncio.sleep(LOOK_S)
