"""When ZooKeeper has ended, and whether the log of one server is complete."""

import random

import pytest

from zkpy.base.zxid import make
from zkpy.offline.zookeeper_files.shutdown import Answer, ServerState, ShutdownWatch
from zkpy.zab.quorum import Members, Voter

OWN = 1


class Ensemble:
    """Servers with logs, which elect leaders and acknowledge writes as ZooKeeper does."""

    def __init__(self, size, rng):
        self.rng = rng
        self.members = Members({sid: Voter() for sid in range(1, size + 1)})
        self.logs = {sid: [] for sid in self.members.voters}
        self.running = set(self.logs)
        self.acknowledged = []
        self.leader = None
        self.epoch = 0
        self.elect()

    def elect(self):
        self.leader = None
        if self.members.won(self.running):
            self.epoch += 1
            self.leader = max(sorted(self.running), key=lambda sid: (self.logs[sid] or [0])[-1])
            for sid in self.running:  # who joins cuts off what the leader never had
                own, its = self.logs[sid], self.logs[self.leader]
                self.logs[sid] = [zxid for zxid in own if zxid in its]
            self.commit()

    def write(self):
        if self.leader is not None:
            log = self.logs[self.leader]
            log.append(make(self.epoch, len(log) + 1))
            self.spread()

    def spread(self):
        """Some servers get some more of the leader's log."""
        if self.leader is not None:
            log = self.logs[self.leader]
            for sid in sorted(self.running - {self.leader}):
                more = self.rng.choice((0, 1, 100))
                self.logs[sid] = log[: len(self.logs[sid]) + more]
            self.commit()

    def commit(self):
        assert self.leader is not None
        log = self.logs[self.leader]
        have = {sid: len(self.logs[sid]) for sid in self.running}
        self.acknowledged = log[: max(len(self.acknowledged), self.members.agreed(have))]

    def stop(self, sid):
        self.running.discard(sid)
        if sid == self.leader or not self.members.won(self.running):
            self.elect()

    def start(self, sid):
        self.running.add(sid)
        self.elect()

    def answers(self):
        applied = (self.acknowledged or [0])[-1]
        serving = self.leader is not None
        return {
            sid: Answer(
                ServerState.RUNS, min(applied, (self.logs[sid] or [0])[-1]) if serving else None
            )
            if sid in self.running
            else Answer(ServerState.SILENT if self.rng.random() < 0.03 else ServerState.STOPPED)
            for sid in self.logs
        }


@pytest.mark.parametrize("size", [1, 2, 3, 5])
def test_a_complete_log_has_every_acknowledged_write(size, rng):
    complete = 0
    for _ in range(400):
        ensemble = Ensemble(size, rng)
        ending = ShutdownWatch(ensemble.members, OWN)
        for _ in range(60):
            draw, sid = rng.random(), rng.choice(list(ensemble.logs))
            if draw < 0.4:
                ensemble.write()
            elif draw < 0.5 and sid in ensemble.running:
                ensemble.stop(sid)
                ending.note(ensemble.answers())
            elif draw < 0.53 and sid not in ensemble.running:
                ensemble.start(sid)
                ending.note(ensemble.answers())
            else:
                ensemble.spread()
                answers = ensemble.answers()
                ending.note(answers)
                if ending.has_ended(answers):
                    break
        answers = ensemble.answers()
        if not ending.has_ended(answers):
            continue
        assert not ensemble.members.won(ensemble.running)
        log = ensemble.logs[OWN]
        if ending.is_complete((log or [0])[-1]):
            complete += 1
            assert set(ensemble.acknowledged) <= set(log)
    assert complete > 20


def test_servers_that_stop_together_leave_a_doubt():
    ensemble = Ensemble(3, random.Random(1))
    ending = ShutdownWatch(ensemble.members, OWN)
    for _ in range(5):
        ensemble.write()
        ending.note(ensemble.answers())
    for sid in (2, 3, 1):
        ensemble.stop(sid)
    stopped = dict.fromkeys(ensemble.logs, Answer(ServerState.STOPPED))
    ending.note(stopped)
    assert ending.has_ended(stopped) and not ending.is_complete(make(9, 9))


def test_our_server_is_complete_once_no_write_can_do_without_it():
    ending = ShutdownWatch(Ensemble(3, random.Random(1)).members, OWN)
    runs, stopped = Answer(ServerState.RUNS, 7), Answer(ServerState.STOPPED)
    ending.note({1: runs, 2: runs, 3: runs})
    ending.note({1: runs, 2: runs, 3: stopped})
    assert not ending.is_complete(7), "a write may have been acknowledged just before"
    ending.note({1: runs, 2: runs, 3: stopped})
    assert ending.is_complete(7) and not ending.is_complete(6)
    ending.note({1: runs, 2: runs, 3: runs})
    assert not ending.is_complete(7), "the others are a quorum again"
