"""The rule for dialling, with kazoo's own loop and several machines, in simulated time."""

import contextlib
import itertools
import math
import socket

import pytest
from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from tests.recipes.simulated.network import Handler, Link, T
from zkpy.recipes.locks import Lock
from zkpy.recipes.shared.session import Session, State

IPS = [f"127.0.0.{number}" for number in range(1, 6)]
NAME = "ensemble.invalid"


class SlowLink(Link):
    """The server takes `answer_s` for the handshake."""

    def __init__(self, network, address, answer_s):
        super().__init__(network, address)
        self._answer_s = answer_s

    def send(self, message):
        if not self._is_new:
            self._network.link = self
            return super().send(message)
        if self._answer_s < math.inf:
            clock = self._network.clock
            clock.at(clock.time + self._answer_s, self._answer, bytes(message))
        return len(message)

    def _answer(self, handshake):
        if not self.is_cut:
            self._network.is_silent = False
            self._network.held.clear()
            self.forward(handshake)


class Machines(Handler):
    """Several addresses that lead to the one server."""

    def __init__(self, network):
        super().__init__(network)
        self.ips = IPS[:3]
        self.connect_s = dict.fromkeys(IPS, 0)
        self.answer_s = dict.fromkeys(IPS, 0)
        self.links = []
        self.refusing = set()
        self.has_names = True
        self.attempts = []

    def make_client(self, hosts=None, retry=None, **options):
        policy = KazooRetry(sleep_func=self.sleep_func, **{"max_tries": -1, **(retry or {})})
        options.setdefault("timeout", T)
        self._network.client = KazooClient(
            hosts or ",".join(self.ips), handler=self, connection_retry=policy, **options
        )
        return self._network.client

    def switch_off(self, ip):
        self.connect_s[ip] = math.inf

    def freeze(self, ip):
        """Its kernel still accepts connections."""
        self.answer_s[ip] = math.inf

    def resolve(self, host, port, *ignored):
        if not self.has_names:
            raise socket.gaierror
        ips = self.ips if host == NAME else [host]
        return [(0, 0, 0, "", (ip, port)) for ip in ips]

    def create_connection(self, address, timeout, **options):
        ip = address[0]
        self.attempts.append((self._network.clock.time, ip))
        self.sleep_func(min(timeout, self.connect_s[ip]))
        if timeout < self.connect_s[ip]:
            raise TimeoutError
        if ip in self.refusing or self._network.refuses:
            raise ConnectionRefusedError
        self.links.append(SlowLink(self._network, address, self.answer_s[ip]))
        return self.links[-1]

    def attempts_between(self, begin, end):
        return [time for time, _ in self.attempts if begin <= time < end]


@pytest.fixture
def machines(net, monkeypatch):
    """A shuffle keeps the order of `ips`, and pauses have no jitter."""
    machines = Machines(net)
    monkeypatch.setattr("socket.getaddrinfo", machines.resolve)
    monkeypatch.setattr("kazoo.retry.time", net.clock)
    monkeypatch.setattr("random.shuffle", lambda servers: None)
    monkeypatch.setattr("random.uniform", lambda low, high: 1)
    return machines


silences = pytest.mark.parametrize("silence", [Machines.switch_off, Machines.freeze])
host_forms = pytest.mark.parametrize("hosts", [None, NAME], ids=["three names", "one name"])


def start_with_hooks(client):
    Session.of(client)
    client.start(10 * T)
    client.exists("/")


@contextlib.contextmanager
def holding(client, clock):
    """The client gets its hooks after its start, as in most programs, and must keep its trust."""
    client.start()
    states = []
    with Lock(client, "/lock") as lock:
        clock.sleep(0.49 * T)  # Just before a heartbeat, the least trust is left.
        Session.of(client).add_listener(states.append)
        yield
        clock.sleep(2 * T)
        assert states == [State.SUSPENDED, State.CONFIRMED]
        lock.check()


@silences
def test_server_that_has_failed_is_tried_last(silence, machines, net, clock):
    machines.refusing = set(IPS[:2])
    with holding(machines.make_client(NAME), clock):
        machines.refusing.clear()
        machines.ips.reverse()
        silence(machines, IPS[2])
        net.is_silent = True


@silences
@host_forms
def test_holder_gets_past_a_silent_address(silence, hosts, machines, net, clock):
    with holding(machines.make_client(hosts), clock):
        silence(machines, IPS[1])
        net.cut()


def test_holder_outlasts_two_of_five_machines(machines, net, clock):
    machines.ips = IPS
    with holding(machines.make_client(), clock):
        machines.switch_off(IPS[0])
        machines.switch_off(IPS[1])
        net.is_silent = True


@pytest.mark.parametrize("retry", [{"max_tries": None}, {"max_delay": 5}], ids=["kazoo", "guide"])
def test_holder_outlasts_a_short_outage(retry, machines, net, clock):
    with holding(machines.make_client(retry=retry), clock):
        net.cut(refuses=True)
        clock.sleep(0.4 * T)
        net.flow()


def test_holder_outlasts_a_short_outage_beside_a_dead_machine(machines, net, clock):
    with holding(machines.make_client(), clock):
        machines.switch_off(IPS[1])
        net.cut(refuses=True)
        clock.sleep(0.33 * T)
        net.flow()


def test_holder_outlasts_a_short_loss_of_the_servers_name(machines, net, clock):
    with holding(machines.make_client(IPS[0]), clock):
        machines.has_names = False
        net.cut()
        clock.sleep(0.4 * T)
        machines.has_names = True


@pytest.mark.parametrize("has_hooks_first", [True, False])
def test_share_is_that_of_the_granted_timeout(has_hooks_first, machines, net, clock):
    client = machines.make_client(timeout=1000)
    if has_hooks_first:
        Session.of(client)
    client.start()
    session = Session.of(client)
    clock.sleep()
    machines.freeze(IPS[1])
    net.cut()
    clock.sleep(0.34 * session.timeout)
    assert session.timeout < 100 and session.confirms


@silences
@host_forms
@pytest.mark.parametrize("use_ssl", [False, True])
def test_start_gets_past_two_silent_addresses_in_its_own_time(silence, hosts, use_ssl, machines):
    silence(machines, IPS[0])
    silence(machines, IPS[1])
    client = machines.make_client(hosts, use_ssl=use_ssl)
    Session.of(client).dialing.on_start(T / 4)
    assert client.start_async().wait(T / 4)


@pytest.mark.parametrize("count", [1, 2, 3, 5])
@pytest.mark.parametrize("timeout", [T / 6, T])
@pytest.mark.parametrize(("connect", "answer"), [(0.8, 0), (0.4, 0.4), (0, 0.8)])
@pytest.mark.parametrize("others", ["are slow", "refuse"])
def test_slow_start_keeps_its_timeout(count, timeout, connect, answer, others, machines, clock):
    machines.ips = IPS[:count]
    for ip in machines.ips:
        if ip != IPS[0] and others == "refuse":
            machines.refusing.add(ip)
        else:
            machines.connect_s[ip] = connect * timeout
            machines.answer_s[ip] = answer * timeout
    client = machines.make_client(NAME)
    Session.of(client).dialing.on_start(timeout)
    assert client.start_async().wait(timeout)
    clock.sleep(2 * T)
    assert [link for link in machines.links if not link.is_cut] == machines.links[:1]


@host_forms
@pytest.mark.parametrize("count", [3, 5])
def test_holder_outlasts_a_slow_handshake_of_tls(hosts, count, machines, net, clock):
    machines.ips = IPS[:count]
    with holding(machines.make_client(hosts, use_ssl=True), clock):
        machines.connect_s = dict.fromkeys(IPS, 0.4 * T)
        net.cut()


def test_holder_outlasts_a_slow_answer_behind_one_name(machines, net, clock):
    machines.ips = IPS
    with holding(machines.make_client(NAME), clock):
        machines.answer_s = dict.fromkeys(IPS, 0.32 * T)
        net.cut()


def test_trust_and_login_are_those_of_the_attempt_that_has_won(machines, clock):
    machines.answer_s = dict.fromkeys(IPS, 0.3 * T)
    client = machines.make_client(sasl_options={})
    logins = []
    client._connection._authenticate_with_sasl = lambda host, timeout: logins.append(host)
    session = Session.of(client)
    session.dialing.on_start(T / 3)
    began = clock.now
    start_with_hooks(client)
    assert len(machines.attempts) == 3
    assert logins == [IPS[0]]
    assert session.trusted_until == pytest.approx(began + 0.95 * T)


def test_holder_reconnects_without_a_new_thread(machines, net, clock):
    def refuse(run):
        raise RuntimeError

    with holding(machines.make_client(), clock):
        machines.spawn = refuse
        net.cut()


def test_stop_closes_the_sockets_of_late_attempts(machines, clock):
    machines.connect_s = dict.fromkeys(IPS, 0.9 * T)
    client = machines.make_client()
    Session.of(client)
    client.start_async().wait(T / 4)
    client.stop()
    clock.sleep(T)
    assert [link.is_cut for link in machines.links] == [True, True]


@pytest.mark.parametrize("timeout", [0, -1])
def test_start_that_only_tries_has_time_to_connect(timeout, machines):
    machines.connect_s = dict.fromkeys(IPS, 0.01)
    client = machines.make_client()
    Session.of(client).dialing.on_start(timeout)
    assert client.start_async().wait(0.1)


@pytest.mark.parametrize("retry", [{"max_tries": 1}, {"delay": 2 * T}, {"deadline": 0.01}])
def test_slow_server_is_reached_with_the_programs_own_policy(retry, machines):
    machines.connect_s[IPS[0]] = 0.9 * T
    machines.refusing = set(IPS[1:])
    start_with_hooks(machines.make_client(retry=retry))
    assert [link for link in machines.links if not link.is_cut] == machines.links[-1:]


@silences
@host_forms
def test_start_of_the_guide_gets_past_two_silent_addresses_without_hooks(silence, hosts, machines):
    silence(machines, IPS[0])
    silence(machines, IPS[1])
    client = machines.make_client(hosts, {"max_delay": 5})
    client.start(3 * T)
    assert client.exists("/")


def test_slow_server_is_reached_again_after_a_lost_connection(machines, net, clock):
    machines.ips = IPS
    client = machines.make_client(use_ssl=True)
    start_with_hooks(client)
    machines.connect_s[IPS[0]] = 0.45 * T
    machines.refusing = set(IPS[1:])
    net.cut()
    clock.sleep(T / 2)
    assert client.connected


def test_dead_machine_does_not_hold_up_the_rounds_of_a_long_outage(machines, net, clock):
    """The next leader keeps the session for one timeout."""
    start_with_hooks(machines.make_client(retry={"max_delay": 5}))
    machines.switch_off(IPS[0])
    net.cut(refuses=True)
    clock.sleep(10 * T)
    times = [time for time, ip in machines.attempts if ip == IPS[1]]
    assert max(later - earlier for earlier, later in itertools.pairwise(times)) < 0.7 * T


def test_stalled_server_gets_at_most_two_attempts_at_once(machines, net, clock):
    start_with_hooks(machines.make_client())
    machines.attempts.clear()
    machines.switch_off(IPS[1])
    net.cut(refuses=True)
    clock.sleep(0.9 * T)
    assert [ip for _, ip in machines.attempts].count(IPS[1]) == 2


def test_pauses_grow_in_a_long_outage_and_are_short_in_the_next(machines, net, clock):
    start_with_hooks(machines.make_client(IPS[0], retry={"max_delay": 5}))
    for began in (0, 60):
        net.cut(refuses=True)
        clock.sleep(50)
        net.flow()
        clock.sleep(10)
        assert 40 <= len(machines.attempts_between(began, began + T)) <= 43
        assert len(machines.attempts_between(began + 20, began + 50)) == 6


@pytest.mark.parametrize(
    ("retry", "pauses"),
    [
        ({"delay": 1}, [1, 2, 4]),
        ({"backoff": 4}, [0.1, 0.4, 1.6, 6.4]),
        ({"max_tries": 6}, [0.1, 0.2, 0.4, 0.8, 1.6]),
        ({"deadline": 1000}, [0.1, 0.2, 0.4, 0.8, 1.6, 3.2]),
    ],
)
def test_programs_own_pauses_stay(retry, pauses, machines, net, clock):
    start_with_hooks(machines.make_client(IPS[0], retry))
    net.cut(refuses=True)
    clock.sleep(T)
    times = itertools.pairwise(machines.attempts_between(0, T))
    assert [later - earlier for earlier, later in times] == pytest.approx(pauses)


def test_programs_own_order_stays(machines, net, clock):
    machines.switch_off(IPS[0])
    machines.refusing = {IPS[1]}
    start_with_hooks(machines.make_client(randomize_hosts=False))
    net.cut()
    clock.sleep(T)
    assert [ip for _, ip in machines.attempts] == 2 * IPS[:3]
