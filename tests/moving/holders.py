"""Clients that hold a lock, an ephemeral and a watch, and write all the time.

A `Holder` uses kazoo with its defaults, in this process.  `Curators` runs `Holders.java`, which
does the same with Apache Curator.
"""

import subprocess
import threading
import time
from pathlib import Path

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.recipe.lock import Lock

from tests.waiting import until

WRITE_EVERY_S = 0.02
BACK_S = 120
"""How long a client may need to write again."""


@attrs.frozen
class Report:
    """What one client saw since the last report."""

    client: str
    lost: int
    """Sessions that ended."""
    pause_s: float
    """The longest time between two acknowledged writes."""
    complaints: tuple[str, ...] = ()
    """What must not happen to a client whose session lives; and lost writes."""

    def __str__(self):
        more = f"; {', '.join(self.complaints)}" if self.complaints else ""
        return (
            f"{self.client:16} sessions lost {self.lost}, longest pause {self.pause_s:4.1f} s{more}"
        )


class Holder:
    """A client of kazoo."""

    def __init__(self, hosts, timeout_s, name="kazoo"):
        self.name = f"{name} {timeout_s:g} s"
        self.base = f"/{name}/{timeout_s:g}"
        self.client = KazooClient(hosts, timeout=timeout_s)
        self.client.start(BACK_S)
        self.client.create(f"{self.base}/count", b"0", makepath=True)
        self.lock = Lock(self.client, f"{self.base}/lock")
        self.lock.acquire()
        self.client.create(f"{self.base}/here", ephemeral=True)
        self.session = self.client.client_id
        self.seen = self.acknowledged = 0
        self.last, self.longest = time.monotonic(), 0.0
        self.ended = threading.Event()
        self.client.DataWatch(f"{self.base}/count", self.see)
        self.writer = threading.Thread(target=self.write)
        self.writer.start()

    def see(self, data, stat):
        self.seen = int(data or 0)

    def write(self):
        number = 0
        while not self.ended.wait(WRITE_EVERY_S):
            number += 1
            try:
                self.client.set(f"{self.base}/count", b"%d" % number)
            except KazooException:  # the next write shows how long it took
                continue
            now = time.monotonic()
            self.longest, self.last = max(self.longest, now - self.last), now
            self.acknowledged = number

    def report(self):
        """Wait for the next acknowledged write, and say what became of this client."""
        wait_for(lambda before=self.acknowledged: self.acknowledged > before, self.name)
        promised, client = self.acknowledged, self.client
        stored = int(client.get(f"{self.base}/count")[0])
        lost = client.client_id != self.session
        owners = [
            client.exists(f"{self.base}/lock/{self.lock.node}"),
            client.exists(f"{self.base}/here"),
        ]
        owned = [each is not None and each.owner_session_id == self.session[0] for each in owners]
        wait_for(lambda: self.seen >= promised, f"the watch of {self.name}")
        pause, self.longest = self.longest, 0.0
        return judge(self.name, lost, pause, promised - stored, owned)

    def stop(self):
        self.ended.set()
        self.client.stop()
        self.writer.join()
        self.client.close()


def judge(name, lost, pause_s, lacking, owned):
    complaints = [f"{lacking} acknowledged writes lost"] if lacking > 0 else []
    if not lost and not all(owned):
        complaints.append("its session lives, but not its lock and ephemeral")
    return Report(name, int(lost), pause_s, tuple(complaints))


class Curators:
    """Clients of Curator, in one process."""

    def __init__(self, classes, hosts, timeouts_s, log):
        source = str(Path(__file__).with_name("Holders.java"))
        numbers = [str(round(each * 1000)) for each in timeouts_s]
        self.count = len(numbers)
        with log.open("wb") as errors:
            self.process = subprocess.Popen(
                ["java", "-Xmx256m", "-cp", classes, source, hosts, *numbers],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )
        assert self.process.stdout is not None
        if self.process.stdout.readline() != "ready\n":
            raise RuntimeError(log.read_text(errors="replace")[-3000:])

    def reports(self):
        assert self.process.stdin is not None and self.process.stdout is not None
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return [self._read(self.process.stdout.readline()) for _ in range(self.count)]

    def _read(self, line):
        timeout, sessions, pause, promised, stored, *owned = line.split()
        return judge(
            f"Curator {int(timeout) / 1000:g} s",
            int(sessions) - 1,
            int(pause) / 1000,
            int(promised) - int(stored),
            [each == "true" for each in owned[:2]],
        )

    def stop(self):
        self.process.stdin.close()
        self.process.wait(BACK_S)


def wait_for(condition, what):
    until(condition, BACK_S, explain=lambda: f"{what} did not come back")
