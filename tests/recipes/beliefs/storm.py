"""Three believers and three servers, under faults that a seed chooses.

    python -m tests.recipes.beliefs.storm --seed 7 --rounds 24
    python -m tests.recipes.beliefs.storm --python OLD/bin/python    # the recipes of that release

In each round, one believer first gets the lock, the leadership and a lease.  A fault then strikes
it, and lasts until the others have taken over.  Afterwards all must have recovered.  The servers
have the times that users get.  The seed fixes faults and victims, but not the timing of processes.
"""

import argparse
import asyncio
import contextlib
import json
import logging
import math
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from types import SimpleNamespace

from kazoo.exceptions import NoNodeError

from tests.recipes.beliefs import believer
from tests.recipes.beliefs.believer import GROUPS, LEASES, TIMEOUT_S, Settings
from tests.recipes.beliefs.checker import Checker
from tests.recipes.beliefs.tasks import DIRECTORIES
from tests.waiting import LIMIT_S
from zkpy.recipes.config import ConfigPublisher
from zkpy.recipes.kafka import Broker, Znodes, create_topic, paths, prepare
from zkpy.recipes.kafka.formats import encode_broker
from zkpy.recipes.shared.wait import TimeUp
from zkpy.testing import Ensemble
from zkpy.testing.relays import HOST, Proxy, Relay, RelayThread

SETTINGS = (
    "tickTime=2000\ninitLimit=10\nsyncLimit=5\nreconfigEnabled=false\nreadonlymode.enabled=true"
)
VOTES = re.compile("Mode: (leader|follower)")
PARTITIONS = [f"partition {number}" for number in range(3)]
HELD = ["lock", "election", "semaphore"]
CAPACITIES = dict.fromkeys([*HELD, "controller", *PARTITIONS], 1) | {"semaphore": LEASES}
PROGRAM = 0
"""A believer's end of its links, beside the numbers of the servers."""


class Stuck(Exception):
    """The believers did not get where they should, or one of them has ended."""


class Link(Relay):
    """A believer's way to one server."""

    is_cut = False
    bytes_per_s = math.inf
    """For each direction of each connection."""

    def cut(self):
        """End its connections, and refuse new ones."""
        self.is_cut = True
        for each in self._links:
            each.cancel()

    async def _carry(self, reader, writer):
        if not self.is_cut:
            await super()._carry(reader, writer)

    async def _pump(self, way, reader, writer):
        async def read(most):
            data = await reader.read(int(min(most, self.bytes_per_s / 50)))
            await asyncio.sleep(len(data) / self.bytes_per_s)
            return data

        await super()._pump(way, SimpleNamespace(read=read), writer)


class Program:
    """A believer's process, its links, and what it believed last."""

    def __init__(self, storm, number, stack):
        self.number, self.beliefs, self.looked_at = number, {}, 0.0
        self._storm, self._thread = storm, storm.relays
        servers = storm.ensemble.servers
        self._gates = Proxy([PROGRAM, *(each.number for each in servers)])
        self._links = {each.number: Link(self._gates, (PROGRAM, each.number)) for each in servers}
        for server, link in zip(servers, self._links.values(), strict=True):
            self._thread.run(link.start(server.port, server.port))
            stack.callback(lambda link=link: self._thread.run(link.stop()))
        hosts = ",".join(f"{HOST}:{each.tcp_port}" for each in self._links.values())
        self.log = storm.directory / f"believer-{number}.log"
        command = [storm.python, "-P", believer.__file__, hosts, str(number)]
        command += [str(storm.seed)] if storm.has_tasks else []
        with self.log.open("wb") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self.process = stack.enter_context(subprocess.Popen(command, **pipes))
        reader = threading.Thread(target=self._read)
        reader.start()
        stack.callback(reader.join)
        stack.callback(self.process.kill)

    def _read(self):
        for line in self.process.stdout:
            before, beliefs, after = json.loads(line)
            with self._storm.news:
                self._storm.checker.note(self.number, before, beliefs, after)
                self.beliefs, self.looked_at = beliefs, before
                self._storm.news.notify_all()

    def has(self, names):
        return all(f"{group}/{name}" in self.beliefs for group in GROUPS for name in names)

    def order(self, line):
        with contextlib.suppress(BrokenPipeError):  # the next wait says why it has ended
            os.write(self.process.stdin.fileno(), f"{line}\n".encode())

    def load(self, bytes_per_s):
        """Slow its links down, and have its busy client read and write large znodes."""
        for link in self._links.values():
            link.bytes_per_s = bytes_per_s
        self.order("load")

    def block(self, *, requests=True, answers=True):
        ways = [(PROGRAM, each) for each in self._links if requests]
        ways += [(each, PROGRAM) for each in self._links if answers]
        self._thread.call(self._gates.block, ways)

    def cut(self, *servers):
        """Cut the links to these servers, or to all."""
        for number in [each.number for each in servers] or self._links:
            self._thread.call(self._links[number].cut)

    def heal(self):
        self.process.send_signal(signal.SIGCONT)
        self._thread.call(self._gates.heal)
        for link in self._links.values():
            link.is_cut, link.bytes_per_s = False, math.inf


class Storm:
    def __init__(self, stack, directory, seed, python):
        self.directory, self.python, self.random = directory, python, random.Random(seed)
        self.seed, self.has_tasks = seed, python == sys.executable
        self.in_force = []
        """The values of the configuration that the next publish replaces."""
        self.checker, self.news, self.published = Checker(), threading.Condition(), 0
        self.ensemble = stack.enter_context(Ensemble(3, SETTINGS, keeps_clients=True))
        for server in self.ensemble.servers:
            stack.callback(shutil.copy, server.log, directory)
        self.relays = stack.enter_context(contextlib.closing(RelayThread()))
        self._publishers = [self._prepare(group) for group in GROUPS]
        self._witness = self.ensemble.client()
        self._witness.create("/tasks")
        self.programs = [Program(self, number, stack) for number in (1, 2, 3)]
        self.victim = self.programs[0]

    def _prepare(self, group):
        client = self.ensemble.client()
        client.create(f"/{group}")
        client.chroot = f"/{group}"
        prepare(Znodes(client))
        client.create(paths.broker(9), encode_broker(Broker.at(9, "h", 1)), makepath=True)
        create_topic(Znodes(client), "t", assignment={n: [9] for n in range(len(PARTITIONS))})
        return client

    def publish(self):
        """A publish is repeated if a fault has ended its session."""
        self.published += 1
        for client in self._publishers:
            publisher = ConfigPublisher(client, "/config", Settings, timeout=LIMIT_S)
            client.retry(publisher.publish, Settings(self.published))
        for number in self.in_force:
            self.checker.note_outdated(number, time.monotonic())
        self.in_force = [self.published]

    # --- waits --------------------------------------------------------------------------------

    def wait(self, what, condition):
        def is_over():
            ended = [each for each in self.programs if each.process.poll() is not None]
            if ended:
                raise Stuck(f"program {ended[0].number} ended: {ended[0].log.read_text()[-3000:]}")
            return condition()

        with self.news:
            if not self.news.wait_for(is_over, LIMIT_S):
                shown = "".join(f"\n  {each.number}: {each.beliefs}" for each in self.programs)
                raise Stuck(f"waited in vain until {what}{shown}")

    def watch(self, seconds, programs=None):
        """Let the believers look for this long."""
        end = time.monotonic() + seconds
        programs = programs or self.programs
        self.wait("all have looked", lambda: all(each.looked_at > end for each in programs))

    @property
    def others(self):
        return [each for each in self.programs if each is not self.victim]

    def have_all(self, programs):
        """Whether these programs have each resource between them, and the last configuration."""
        return all(
            sum(f"{group}/{name}" in each.beliefs for each in programs) == capacity
            and all(each.beliefs.get(f"{group}/config") == self.published for each in programs)
            for group in GROUPS
            for name, capacity in CAPACITIES.items()
        )

    def await_recovery(self):
        def is_balanced():
            counts = (sum("partition" in name for name in each.beliefs) for each in self.programs)
            return set(counts) == {len(GROUPS)}

        self.watch(0)
        self.wait("all have recovered", lambda: self.have_all(self.programs) and is_balanced())

    def await_tasks(self):
        """Wait until the tasks of each program have had each of their resources once more."""

        def have_all_had_it():
            missing.difference_update(
                (each.number, name) for each in self.programs for name in each.beliefs
            )
            return not missing

        missing = {(each.number, f"tasks/{name}") for each in self.programs for name in HELD}
        self.wait("all tasks go on", have_all_had_it)

    def await_turnover(self):
        """A znode that a cancelled task has left behind would stay as long as its session."""

        def list_all():
            found = set()
            for path in DIRECTORIES:
                with contextlib.suppress(NoNodeError):
                    names = self._witness.retry(self._witness.get_children, f"/tasks{path}")
                    found |= {f"{path}/{name}" for name in names}
            return found

        left, end = list_all(), time.monotonic() + LIMIT_S
        while left := left & list_all():
            if time.monotonic() > end:
                raise Stuck(f"tasks have left znodes behind: {sorted(left)}")
            self.watch(0.1)

    def favour_victim(self):
        end = time.monotonic() + LIMIT_S
        while not self.victim.has(HELD):
            if time.monotonic() > end:
                raise Stuck(f"program {self.victim.number} does not get its turn")
            for each in self.others:
                each.order("give way")
            self.watch(0.2)

    def tie_victim_to(self, server):
        """Leave the victim no other server."""
        self.victim.cut(*(each for each in self.ensemble.servers if each is not server))
        self.watch(0.2)
        self.await_recovery()
        self.favour_victim()

    def isolate(self, server):
        """Split the network: the victim and this server are on one side.  The others must not reach
        the server, since kazoo may stay with a read-only one for good."""
        for each in self.others:
            each.cut(server)
        self.tie_victim_to(server)
        self.ensemble.isolate(server)

    def await_takeover(self):
        self.publish()
        self.wait("the others have taken over", lambda: self.have_all(self.others))
        self.watch(0.5, self.others)

    # --- a round ------------------------------------------------------------------------------

    def play(self, fault):
        self.victim = self.random.choice(self.programs)
        self.favour_victim()
        self.watch(self.random.uniform(0, TIMEOUT_S / 4))  # any moment between two heartbeats
        try:
            FAULTS[fault](self)
        finally:
            self.ensemble.heal()
            for each in self.programs:
                each.heal()
        self.publish()
        self.await_recovery()
        if self.has_tasks:
            self.await_tasks()
            self.await_turnover()


# --- the faults -----------------------------------------------------------------------------------


def silence_links(storm):
    storm.victim.block()
    storm.await_takeover()


def lose_requests(storm):
    storm.victim.block(answers=False)
    storm.await_takeover()


def lose_answers(storm):
    """The server still hears the victim, so the session may outlive what the victim gives up."""
    storm.victim.block(requests=False)
    storm.publish()
    storm.watch(1.5 * TIMEOUT_S)


def cut_links(storm):
    storm.victim.cut()
    storm.await_takeover()


def flicker(storm):
    """Outages of about a session's length, so that some end just before it, and some just after."""
    for _ in range(3):
        storm.random.choice([storm.victim.cut, storm.victim.block])()
        storm.watch(storm.random.uniform(0.2, 1.4) * TIMEOUT_S)
        storm.victim.heal()
        storm.watch(storm.random.uniform(0, 0.5))


def slow_links(storm):
    """The load takes longer than a session's timeout in each direction, and must cost no term."""
    victim, loads = storm.victim, f"busy/loads of {storm.victim.number}"
    before = dict(victim.beliefs)
    victim.load(1_000_000)
    storm.wait("the load is over", lambda: victim.beliefs.get(loads) != before.get(loads))
    held = (f"{group}/{name}" for group in GROUPS for name in HELD)
    if lost := [
        each for each in held if each in before and victim.beliefs.get(each) != before[each]
    ]:
        raise Stuck(f"program {victim.number} has lost {lost} behind its own load")


def choke_links(storm):
    """Bytes arrive all the time, but one znode takes longer than a session's timeout."""
    storm.victim.load(believer.LARGE // (1.5 * TIMEOUT_S))
    storm.publish()
    storm.watch(2 * TIMEOUT_S)


def pause_program(storm):
    """The victim wakes up without a network, so no server can tell it what has happened."""
    storm.victim.process.send_signal(signal.SIGSTOP)
    storm.victim.block()
    storm.await_takeover()
    storm.victim.process.send_signal(signal.SIGCONT)
    storm.watch(0.5)


def freeze_follower(storm):
    server = storm.random.choice(storm.ensemble.followers)
    storm.tie_victim_to(server)
    server.freeze()
    storm.await_takeover()


def make_read_only(storm):
    server = storm.random.choice(storm.ensemble.followers)
    storm.isolate(server)
    storm.await_takeover()
    storm.wait("the member is read-only", lambda: server.ask("isro") == "ro")
    storm.watch(TIMEOUT_S / 2)


def kill_leader(storm):
    storm.ensemble.leader.kill()
    storm.publish()
    storm.await_recovery()


def freeze_leader(storm):
    server = storm.ensemble.leader
    storm.tie_victim_to(server)
    server.freeze()
    storm.await_takeover()


def isolate_leader(storm):
    storm.isolate(storm.ensemble.leader)
    storm.await_takeover()


def restore(storm):
    """The backup lacks two revisions of the configuration, whose numbers are then used again."""
    servers, backup = storm.ensemble.servers, storm.directory / "backup"
    data = {each.number: each.directory / f"data-{each.number}" for each in servers}
    source = storm.ensemble.followers[0]
    source.stop()
    shutil.copytree(data[source.number], backup)
    source.start()
    kept = storm.published
    storm.publish()
    storm.publish()
    storm.await_recovery()
    for each in servers:
        each.kill()
        shutil.rmtree(data[each.number])
        data[each.number].mkdir()
        (data[each.number] / "myid").write_text(f"{each.number}\n")
    config = source.directory / f"zoo-{source.number}.cfg"
    command = [sys.executable, "-m", "zkpy", "restore", config, backup]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    shutil.rmtree(backup)
    storm.in_force.append(kept)
    storm.ensemble.heal()
    storm.wait("all vote again", lambda: all(VOTES.search(each.ask("srvr")) for each in servers))


FAULTS = {
    each.__name__: each
    for each in (
        *(silence_links, lose_requests, lose_answers, cut_links, flicker, pause_program),
        *(slow_links, choke_links),
        *(freeze_follower, make_read_only, kill_leader, freeze_leader, isolate_leader, restore),
    )
}


def run(directory, seed, faults, python=sys.executable):
    """Play one round for each fault.  Returns what went wrong, and the number of terms."""
    begun, problems = {0.0: "the start"}, []
    with contextlib.ExitStack() as stack:
        storm = Storm(stack, directory, seed, python)
        try:
            storm.publish()
            storm.await_recovery()
            for number, fault in enumerate(faults, 1):
                begun[time.monotonic()] = f"round {number}, {fault}"
                print(f"seed {seed}, round {number}: {fault}", flush=True)
                storm.play(fault)
        except (Stuck, TimeUp) as why:
            problems.append((time.monotonic(), str(why)))
    problems += storm.checker.find_violations()
    rounds = [(begun[max(t for t in begun if t <= at)], text) for at, text in sorted(problems)]
    return [f"{name}: {text}" for name, text in rounds], storm.checker.count_terms()


def choose_faults(seed, rounds, names=tuple(FAULTS)):
    """Each fault has its turn before any of them comes again."""
    dice = random.Random(seed)
    return [each for _ in range(rounds) for each in dice.sample(names, len(names))][:rounds]


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, help="default: one for each fault")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument(
        "--python", default=sys.executable, help="runs the believers, without tasks"
    )
    options = parser.parse_args()
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    faults = choose_faults(options.seed, options.rounds or len(options.faults), options.faults)
    directory = Path(tempfile.mkdtemp(prefix="zkpy-storm-"))
    problems, terms = run(directory, options.seed, faults, options.python)
    print(*problems, f"{terms} terms, {len(problems)} violations", sep="\n")
    if problems:
        sys.exit(f"the logs are in {directory}")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
