"""The two ends of a session lease, each on a real Zab whose peers are scripted."""

import random
from collections import defaultdict
from dataclasses import replace

from tests.simulator.single_server import Solo
from tests.zab.leaders import of_kind, with_followers
from tests.zab.learners import following
from tests.zab.scripted import OPTIONS
from zkpy.base.effects import EntryKind
from zkpy.replica.leader.backend import LeaderBackend
from zkpy.replica.sessions.leases import FIRST_GRANT, HeldLeases
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.state.sessions import SessionTable
from zkpy.wire import forwarding
from zkpy.wire.codes import OpCode
from zkpy.wire.peer import Ack, ReplicaMessage
from zkpy.wire.records import OpenSession
from zkpy.wire.txn import TxnHeader

ANN, BOB = 7, 8
TICK_MS = 1000
TIMEOUT_MS = 12_000
PASSWORD = b"p" * 16
LINK = 5
"""The number of the connection on which Ann resumes her session."""
RESUMED = forwarding.Revalidated(LINK, ANN, TIMEOUT_MS)
REFUSED = forwarding.Revalidated(LINK, ANN, forwarding.EXPIRED)


class Leader:
    """Server 1 with the followers 2 and 3.  Its proposals wait for `commit`."""

    def __init__(self, keeps_clients=False, versions=None, **limits):
        self._driver = with_followers(3, options=replace(OPTIONS, keeps_clients=keeps_clients))
        self._replica = Solo(tick_ms=TICK_MS, **limits).replica
        self._versions = versions or {}
        self._sent = defaultdict(list)
        self.zab = self._driver.zab
        self.state = self._replica.state
        self.begin_leadership()

    def begin_leadership(self):
        """Only the replicated state is kept, and the time is 0."""
        self.backend = LeaderBackend(
            self._replica.options,
            self.state,
            self.zab,
            self._replica.clients,
            rng=random.Random(1),
            wall_clock=lambda: 0,
            ttl_clock=self._replica._ttl_clock,
            versions=self._versions,
            now=0,
        )
        self.tracker = self.backend.sessions

    def submit(self, step, server=2):
        """That member forwards a write of Ann."""
        self.backend.submit(TxnHeader(ANN, 1, server, 1, 1, 0), *step, ())

    def propose_session(self, server=2):
        self.submit((OpCode.CREATE_SESSION, OpenSession(TIMEOUT_MS, PASSWORD)), server)

    def open_session(self, server=2):
        self.propose_session(server)
        self.commit()

    def resume_at(self, server):
        self.backend.receive(server, forwarding.Revalidate(LINK, ANN, PASSWORD))

    def keep_at(self, server):
        self.backend.receive(server, forwarding.Kept(forwarding.pack_sessions([ANN])))

    def run_pass(self):
        self.backend.progress()
        self.backend.flush()
        self._driver.sent()
        for server, message in self._driver.last.peers:
            if isinstance(message, ReplicaMessage):
                self._sent[server].append(forwarding.decode(message.data))

    def commit(self):
        """Run a pass, and apply all proposals.  Returns their number."""
        self.run_pass()
        self._driver.save()
        self.zab.receive(2, Ack(self.zab.log.last), self._driver.now)
        entries = self.zab.take_committed()
        for entry in entries:
            if entry.kind == EntryKind.TXN:
                header, txn = self.backend.decoded(entry)
                applied = self.state.apply(entry.zxid, header, txn)
                self.backend.applied(entry.zxid, header, txn, applied.changes)
            else:
                self.state.zxid = entry.zxid
        return len(entries)

    def take_sent(self):
        """Run a pass, and return the new messages for each member."""
        self.run_pass()
        sent, self._sent = self._sent, defaultdict(list)
        return sent

    def assert_timeout_runs_from(self, heard_ms):
        """Ann's session expires within one tick after its timeout."""
        assert self.tracker.take_expired(heard_ms + TIMEOUT_MS - 1) == []
        assert self.tracker.take_expired(heard_ms + TIMEOUT_MS + TICK_MS) == [ANN]


class Learner:
    """A follower whose link to the leader begins at time 0."""

    def __init__(self, kind=HeldLeases, tick_ms=TICK_MS):
        self._driver = following()
        self._last_link = 0
        self.links = LinkTable(1000, self._on_closed)
        self.leases = kind(SessionTable(), self.links, Uplink(self._driver.zab, 2), tick_ms, 0)

    def _on_closed(self, link):
        self.leases.on_connection_closed(link.session, link.heard_ms)

    def connect(self, session=ANN, now=0, grant=FIRST_GRANT, timeout_ms=TIMEOUT_MS):
        self._last_link += 1
        link = self.links.open(self._last_link, "127.0.0.1:1", now)
        self.links.attach(link, session, timeout_ms)
        self.leases.on_granted(session, grant, timeout_ms, now)
        return link

    def run_pass(self, now):
        """Returns the messages for the leader."""
        self.leases.handle_timer(now)
        self.leases.flush(now)
        sent = of_kind(ReplicaMessage, self._driver.sent())
        return [forwarding.decode(message.data) for message in sent]
