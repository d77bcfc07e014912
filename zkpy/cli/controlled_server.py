"""The process of a test's server: `python -m zkpy.cli.controlled_server FD LITTER ARGUMENTS`.

It is `zkpy serve ARGUMENTS`, except that its clock can be moved, and that it takes the commands of
`zkpy.testing.control` from the socket FD.

If the test run is killed, the process ends, and deletes the folder LITTER, unless that is "".

The clock is moved for the whole process, before any module of the server is imported: they all
read `time.monotonic_ns` and `time.time_ns`.  Timers of the event loop keep to real time, so each
step ends with a pass of the driver, which looks at the clock again.

A step ends at most a tick after the core's next deadline.  The core would take a longer one for a
standstill of the process, and give every session more time.
"""

import asyncio
import contextlib
import shutil
import signal
import socket
import sys
import time
from typing import TYPE_CHECKING, Final

import attrs

from zkpy.embedded.process import parent_ended
from zkpy.testing.control import DONE

if TYPE_CHECKING:
    from zkpy.server.app import Server

NS_PER_MS: Final = 1_000_000
UNANSWERED_MAX: Final = 3
"""Pings that a leader sends before the clock waits for an answer."""


class Clock:
    """The process's time: real time, and how far it is ahead of that.

    It stands still while it is moved.  Otherwise the core could take a busy machine for a
    standstill of its process.
    """

    def __init__(self) -> None:
        self._real_ns = time.monotonic_ns
        self._wall_ns = time.time_ns() - time.monotonic_ns()
        self._ahead_ns = 0
        self._stands_at: int | None = None

    def install(self) -> None:
        time.monotonic_ns = self._read_ns
        time.time_ns = lambda: self._read_ns() + self._wall_ns

    def _read_ns(self) -> int:
        return self._real_ns() + self._ahead_ns if self._stands_at is None else self._stands_at

    def stand(self, at_ms: int) -> None:
        self._stands_at = at_ms * NS_PER_MS

    def go_on(self) -> None:
        assert self._stands_at is not None
        self._ahead_ns, self._stands_at = self._stands_at - self._real_ns(), None


class Control:
    """Carries out the commands of one test."""

    def __init__(self, server: "Server", clock: Clock, line: socket.socket) -> None:
        self._server = server
        self._clock = clock
        self._line = line

    async def run(self) -> None:
        reader, writer = await asyncio.open_connection(sock=self._line)
        with contextlib.closing(writer):
            async for command in reader:
                name, *arguments = command.decode().split()
                await getattr(self, f"do_{name}")(*map(int, arguments))
                writer.write(f"{DONE}\n".encode())

    async def do_advance(self, ms: int, pinged: int, *members: int) -> None:
        from zkpy.server.clock import monotonic_ms

        clock, server = self._clock, self._server
        tick_ms = server.config.limits.tick_ms
        now = monotonic_ms()
        end = now + ms
        while now < end:
            deadline = server.core.deadline()
            now = end if deadline is None else min(max(deadline, now) + tick_ms, end)
            clock.stand(now)
            if pinged:
                # Let every connected client say nothing, which counts as a ping.
                for link in list(self._server.clients.links.values()):
                    waiting_since = link.waiting_since
                    self._server.driver.receive(link, b"")
                    link.waiting_since = waiting_since
            server.driver.request_pass()
            await asyncio.sleep(0)
            await asyncio.sleep(0)
        clock.go_on()
        while self._waits_for(members):  # noqa: ASYNC110 - there is no event
            await asyncio.sleep(0.0005)

    def _waits_for(self, members: tuple[int, ...]) -> bool:
        """Whether this server leads, and a linked one of these has not answered its last pings.

        On a busy machine, answers take longer than the next steps, and members count as silent."""
        zab = self._server.core.zab  # type: ignore[attr-defined]
        return any(zab.count_unanswered(each) > UNANSWERED_MAX for each in members)

    async def do_shut(self) -> None:
        self._server.clients.stop()

    async def do_open(self) -> None:
        from zkpy.server.boot import bind_clients

        config = self._server.config
        await self._server.listen_anew(bind_clients(config, config.client))


def keep_to_relays() -> None:
    """Dial each member only at the address in this server's own file.

    In an `Ensemble`, each file names other relays.  With `reconfigEnabled`, all members would take
    over those of the first leader, and to isolate that server would then part the others, too."""
    from zkpy.server.members import reconfig

    reconfig.with_addresses = lambda spec, more: attrs.evolve(spec, addresses=more.addresses)


def main() -> None:
    clock, line = Clock(), socket.socket(fileno=int(sys.argv[1]))
    clock.install()
    from zkpy.cli.serve import build_config, run_and_leave, run_server, serve
    from zkpy.server.startup_retry import retry_start

    keep_to_relays()
    options = serve.make_context("serve", sys.argv[3:]).params

    def run() -> int:
        try:
            config = retry_start(lambda: build_config(**options))
            return run_server(config, lambda server: Control(server, clock, line).run())
        finally:
            if parent_ended.is_set() and sys.argv[2]:
                # The other servers of an ensemble do so, too.
                shutil.rmtree(sys.argv[2], ignore_errors=True)

    # Until the server handles the signal, it would end the process without that `finally`.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    run_and_leave(run)


if __name__ == "__main__":
    main()
