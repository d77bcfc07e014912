"""Programs keep what they hold while each machine of three falls silent in turn."""

import contextlib
import signal
import time

import pytest
from kazoo.client import KazooClient

from tests.recipes.config.settings import Settings
from tests.recipes.conftest import end
from tests.silence import silenced
from tests.waiting import LIMIT_S, until
from zkpy.recipes import kafka
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber
from zkpy.recipes.election import Election
from zkpy.recipes.locks import Lock
from zkpy.testing.proxy import FaultProxy
from zkpy.testing.realserver import RealEnsemble

HOLDERS = 50
PARTITIONS = 6
TIMEOUT_S = 10
RETRY = {"max_tries": -1, "max_delay": 5}
"""The timeout and the policy are those of the guides."""


class Programs:
    """Holders of locks, a leader, a subscriber and a consumer group.  Each has its own client."""

    def __init__(self, hosts, stack, spawn):
        self._hosts = hosts
        self._stack = stack
        self.clients = []
        self.locks = [Lock(self._connect(), f"/lock-{number}") for number in range(HOLDERS)]
        for lock in self.locks:
            lock.acquire()
        self.leadership = None
        spawn(Election(self._connect(), "/election").run, self._lead)
        until(lambda: self.leadership)
        self.publisher = ConfigPublisher(self._connect(), "/config", Settings)
        self.subscriber = stack.enter_context(
            ConfigSubscriber(self._connect(), "/config", Settings)
        )
        self.consumers = self._start_group()

    def _connect(self):
        client = KazooClient(self._hosts, timeout=TIMEOUT_S, connection_retry=RETRY)
        self._stack.callback(end, client)
        client.start(LIMIT_S)
        self.clients.append(client)
        return client

    def _lead(self, leadership):
        self.leadership = leadership
        leadership.wait()

    def _start_group(self):
        znodes = kafka.Znodes(self._connect())
        kafka.prepare(znodes)
        self._stack.enter_context(
            kafka.BrokerRegistration(znodes.client, kafka.Broker.at(1, "h", 1))
        )
        kafka.create_topic(znodes, "t", assignment={number: [1] for number in range(PARTITIONS)})
        consumers = []
        for _ in range(3):
            consumer = kafka.Consumer(self._connect(), "g", kafka.Subscription({"t": 1}))
            consumers.append(self._stack.enter_context(consumer))
        until(lambda: all(len(consumer.owned) == PARTITIONS / 3 for consumer in consumers))
        return consumers

    def work(self, turn):
        """A guarded write raises an error if its lock or its term has ever been lost."""
        until(lambda: all(client.connected for client in self.clients))
        for lock in self.locks:
            lock.guard().set(lock.path, b"%d" % turn)
        self.leadership.guard.set("/election", b"%d" % turn)
        revision = self.publisher.publish(Settings(rate=turn))
        assert self.subscriber.wait(revision=revision, timeout=LIMIT_S).value.rate == turn
        for consumer in self.consumers:
            assert consumer.active
            for partition in consumer.owned:
                consumer.commit(partition, turn)

    def list_sessions_and_claims(self):
        witness = self.clients[0]
        witness.sync("/")
        claims = [witness.get(f"/consumers/g/owners/t/{number}") for number in range(PARTITIONS)]
        return [client.client_id for client in self.clients], claims


@pytest.mark.slow
def test_no_program_loses_what_it_holds(tmp_path, spawn):
    with RealEnsemble(tmp_path, keeps_clients=True) as ensemble, contextlib.ExitStack() as stack:
        proxies = [stack.enter_context(FaultProxy(member.port)) for member in ensemble.servers]
        programs = Programs(",".join(proxy.hosts for proxy in proxies), stack, spawn)
        programs.work(1)
        before = programs.list_sessions_and_claims()
        for member, proxy in zip(ensemble.servers, proxies, strict=True):
            member.process.send_signal(signal.SIGSTOP)
            try:
                with silenced(proxy):
                    # By then, a session that has not moved has expired.
                    time.sleep(TIMEOUT_S + member.tick_ms / 1000)
                    programs.work(1 + member.number)
                    assert programs.list_sessions_and_claims() == before
            finally:
                member.kill()
            member.start()
