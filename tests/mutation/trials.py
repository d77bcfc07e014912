"""Runs tests in forks of one pytest process: first to see what they reach, then on each mutant.

This module is a plugin of the pytest process that runs in the mutated copy.  Its order and its
results are the two JSON files beside that copy.
"""

import collections
import contextlib
import json
import os
import re
import shutil
import signal
import time
from pathlib import Path

import pytest
import zkpy_probes as probes
from _pytest.runner import runtestprotocol

WORK = Path.cwd().parent
RECORDING_S = 300
"""A test that takes longer without a mutant is left out."""
SLOWER, SPARE_CPU_S = 4, 1.5
"""A mutant hangs if a test takes four times as long with it, and some seconds more."""
HANGS = (signal.SIGALRM, signal.SIGPROF)
"""The statuses of a fork whose time was up."""
NO_MUTANT = 2**30
"""A number that no mutant has."""
DISTANCE = 3
"""A test counts as this many times as costly for each path that stands before its own."""


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session):
    if session.testsfailed:
        raise session.Interrupted("some tests cannot be collected")
    order = json.loads((WORK / "order.json").read_text())
    Trials(session.items, order).run()
    return True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed and probes.active >= 0:
        os._exit(1)  # The fixtures may hang with the mutant, and the parent ends their processes.
    return report


class Trials:
    def __init__(self, items, order):
        self.items, self.order = {item.nodeid: item for item in items}, order
        self.functions = {int(number): each for number, each in order["functions"].items()}
        self.costs = {}
        """A test -> its seconds, and its seconds of processor time."""
        self.marks = collections.Counter()
        self.witnesses = collections.defaultdict(list)
        """A mutant -> the tests in which it changes a value."""
        self.killers = collections.defaultdict(collections.Counter)
        """A function -> the tests that have killed its mutants."""
        self.passes_alone = {}
        """A test that has failed with a mutant -> whether it passes by itself without one."""

    def run(self):
        files = collections.defaultdict(list)
        for name, item in self.items.items():
            files[item.path].append(name)
        run_all([self.record(names) for names in files.values()], self.order["jobs"])
        run_all([self.judge(number) for number in self.functions], self.order["jobs"])

    def record(self, names):
        """Note what the tests of one file reach.  A test that fails by itself is not used."""
        lines, status = yield lambda folder: self.run_tests(folder, names, -1)
        if status:
            tell({"unused": f"{lines[-1]['test']}, and the rest of its file"})
        for line in filter(lambda line: "marks" in line, lines):
            self.costs[line["test"]] = line["cost"]
            for number, mark in line["marks"]:
                self.marks[number] |= mark
                if mark & probes.CHANGES:
                    self.witnesses[number].append(line["test"])
        for line in filter(lambda line: "failure" in line, lines):
            tell({"unused": line["test"], "failure": line["failure"]})

    def judge(self, number):
        mark, killer, status = self.marks[number], None, 0
        names = self.rank(number) if mark & probes.APPLIES else []
        waiting = self.afford(names)
        tried = len(waiting)
        while waiting and killer is None:
            lines, status = yield lambda folder, w=waiting: self.run_tests(folder, w, number)
            if not status:
                break
            failed = lines[-1]["test"]
            waiting = waiting[waiting.index(failed) + 1 :]
            killer = failed if (yield from self.confirm(failed, number, status)) else None
        if killer is not None:
            self.killers[self.functions[number]][killer] += 1
        result = {"number": number, "mark": mark, "tried": tried, "of": len(names)}
        tell(result | {"killer": killer, "hangs": status in HANGS})

    def confirm(self, name, number, status):
        """Whether the mutant is the cause of the failure.  A test may also fail on a busy machine,
        or without the tests that stand before it in its file."""
        if status in HANGS or not name.startswith(tuple(self.order["computing"])):
            _, status = yield lambda folder: self.run_tests(folder, [name], number)
        if status and not self.passes_alone.get(name):
            _, failure = yield lambda folder: self.run_tests(folder, [name], NO_MUTANT)
            self.passes_alone[name] = not failure
        return status and self.passes_alone[name]

    def price(self, name):
        """Processor time, which a busy machine does not inflate, unless other processes work."""
        wall_s, cpu_s = self.costs[name]
        return wall_s if self.items[name].get_closest_marker("served") else cpu_s

    def rank(self, number):
        """The likely killers come first: those of the function's other mutants, then near and cheap
        tests.  The cases of one parametrized test take turns with other tests."""
        killers, cases, scores = self.killers[self.functions[number]], collections.Counter(), {}
        for name in sorted(self.witnesses[number], key=self.price):
            cases[family := name.partition("[")[0]] += 1
            paths = self.order["tests"]
            far = next((n for n, path in enumerate(paths) if name.startswith(path)), 0)
            score = (self.price(name) + 0.01) * cases[family] * (1 + DISTANCE * far)
            scores[name] = score / (1 + 20 * killers[name])
        return sorted(scores, key=scores.get)

    def afford(self, names):
        chosen, seconds = [], 0
        for name in names:
            if seconds < self.order["seconds"] and self.price(name) < 3 * self.order["seconds"]:
                chosen.append(name)
                seconds += self.price(name)
        return chosen

    def run_tests(self, folder, names, number):
        """This runs in a fork.  Its last line names the test at which it ended."""
        (folder / "marks").write_bytes(blank := bytes(self.order["count"]))
        os.environ[probes.MARKS], os.environ[probes.ACTIVE] = str(folder / "marks"), str(number)
        os.environ["PYTEST_DEBUG_TEMPROOT"] = str(folder)
        probes.read_environment()
        items = [self.items[name] for name in names]
        with (folder / "lines").open("w", buffering=1) as out:
            for item, following in zip(items, [*items[1:], None], strict=True):
                line = {"test": item.nodeid}
                print(json.dumps(line), file=out)
                wall_s, cpu_s = self.costs.get(item.nodeid, (RECORDING_S, RECORDING_S))
                signal.setitimer(signal.ITIMER_REAL, SLOWER * wall_s + self.order["patience"])
                signal.setitimer(signal.ITIMER_PROF, SLOWER * cpu_s + SPARE_CPU_S)
                began = time.process_time()
                reports = runtestprotocol(item, log=False, nextitem=following)
                if number >= 0:
                    continue
                marks, probes.marks[:] = probes.marks[:], blank
                if failures := [each.longreprtext[-300:] for each in reports if each.failed]:
                    line["failure"] = failures[0]
                else:
                    line["cost"] = (
                        sum(each.duration for each in reports),
                        time.process_time() - began,
                    )
                    line["marks"] = [(m.start(), m[0][0]) for m in re.finditer(b"[^\0]", marks)]
                print(json.dumps(line), file=out)


def tell(result):
    with (WORK / "results.jsonl").open("a") as out:
        print(json.dumps(result), file=out)


def run_all(jobs, at_once):
    """Each job is a generator.  It yields a function to run in a fork, and gets that fork's lines
    and its status."""
    running, waiting = {}, collections.deque((job, None) for job in jobs)
    try:
        while waiting or running:
            if waiting and len(running) < at_once:
                job, answer = waiting.popleft()
                with contextlib.suppress(StopIteration):
                    running[fork(job.send(answer))] = job
            else:
                pid, status = os.wait()
                waiting.appendleft((running.pop(pid), (collect(pid), status)))
    finally:
        for pid in running:  # Ctrl-C does not reach their sessions.
            end_session(pid)


def collect(pid):
    """Clean up after a fork that has ended, and return its lines."""
    end_session(pid)
    text = (WORK / str(pid) / "lines").read_text()
    shutil.rmtree(WORK / str(pid), ignore_errors=True)
    return [json.loads(line) for line in text.splitlines()]


def fork(work):
    if pid := os.fork():
        return pid
    status = 1
    try:
        os.setsid()
        quiet = os.open(os.devnull, os.O_RDWR)
        for descriptor in range(3):
            os.dup2(quiet, descriptor)
        (folder := WORK / str(os.getpid())).mkdir()
        work(folder)
        status = 0
    finally:
        os._exit(status)


def end_session(leader):
    """Kill the servers that a fork has left."""
    for each in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(ProcessLookupError):
            if os.getsid(int(each.name)) == leader:
                os.kill(int(each.name), signal.SIGKILL)
