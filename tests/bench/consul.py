"""zkpy beside Consul: the processor time that the server needs for a request.

Both servers run all the time, and one is idle while the other one gets a load.  The client is
slower than both, so this tells the cost of a request, not the highest rate.
"""

import argparse
import re
import selectors
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import count, cycle
from pathlib import Path
from typing import Final

from tests.bench.figures import CPU, Pair, Report, in_turn, ratio_tables, shown, table, with_theirs
from tests.bench.peers import builds, cpu_seconds
from tests.bench.readers import memory_mib
from tests.differential.real_consul import NEEDS, Running, find_consul, running_consul, running_zkpy
from zkpy.testing.realserver import HOST

CONSUL: Final = "Consul"
CONNECTIONS: Final = 16
SERVICES: Final = 30
INSTANCES: Final = 5
KEYS: Final = 111
WAITING: Final = 1000
CATALOG: Final = 3000
NODES: Final = 100
_LENGTH: Final = re.compile(rb"content-length: (\d+)", re.IGNORECASE)
_INDEX: Final = re.compile(rb"x-consul-index: (\d+)", re.IGNORECASE)

Load = Callable[[Running, float], float]
"""Sends requests for some seconds, and returns the server's processor time for one, in µs."""


def metered(send: Callable[[Running, float], int]) -> Load:
    """`send` returns the number of its requests."""

    def load(server: Running, seconds: float) -> float:
        before = cpu_seconds([server.pid])
        answered = send(server, seconds)
        return (cpu_seconds([server.pid]) - before) / answered * 1e6

    return load


def request(method: str, path: str, body: bytes = b"") -> bytes:
    """A request with the headers of Consul's client for Go."""
    length = f"Content-Length: {len(body)}\r\n" if method == "PUT" else ""
    headers = f"Host: {HOST}\r\nUser-Agent: Go-http-client/1.1\r\n{length}"
    return f"{method} /v1/{path} HTTP/1.1\r\n{headers}\r\n".encode() + body


def read_answer(link: socket.socket) -> bytes:
    """Read one answer, and return its head."""
    data = link.recv(1 << 18)
    head, _, body = data.partition(b"\r\n\r\n")
    if not head.startswith(b"HTTP/1.1 200"):
        raise SystemExit(f"bench: a request has failed: {data[:200]!r}")
    length = _LENGTH.search(head)
    while len(body) < int(length[1]) if length else not body.endswith(b"0\r\n\r\n"):
        body += link.recv(1 << 18)
    return head


def connect(stack: ExitStack, server: Running, number: int) -> list[socket.socket]:
    address = HOST, server.port
    return [stack.enter_context(socket.create_connection(address)) for _ in range(number)]


def one_by_one(requests: Iterator[bytes], connections: int = CONNECTIONS) -> Load:
    """Each connection sends the next request when it has its answer."""

    @metered
    def load(server: Running, seconds: float) -> int:
        with ExitStack() as stack:
            selector = stack.enter_context(selectors.DefaultSelector())
            for link in connect(stack, server, connections):
                selector.register(link, selectors.EVENT_READ, link)
                link.sendall(next(requests))
            answered, until = 0, time.monotonic() + seconds
            while selector.get_map():
                for key, _ in selector.select():
                    read_answer(key.data)
                    answered += 1
                    if time.monotonic() < until:
                        key.data.sendall(next(requests))
                    else:
                        selector.unregister(key.data)
            return answered

    return load


def after_a_write(path: str) -> Load:
    """A write to a key comes before each read, so that no server can repeat an answer."""
    pairs = (
        (request("PUT", "kv/other", b"%d" % n), request("GET", path.format(n % NODES)))
        for n in count()
    )
    load = one_by_one((each for pair in pairs for each in pair), 1)
    return lambda server, seconds: load(server, seconds) * 2


@metered
def ask_dns(server: Running, seconds: float) -> int:
    import dns.message  # the other benchmarks run without it

    names = (f"web-{number}.service.consul." for number in range(SERVICES))
    questions = cycle([dns.message.make_query(each, "A").to_wire() for each in names])
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.connect((HOST, server.dns_port))
        link.settimeout(10)
        for _ in range(CONNECTIONS):
            link.send(next(questions))
        answered, until = 0, time.monotonic() + seconds
        while time.monotonic() < until:
            if not int.from_bytes(link.recv(4096)[6:8]):
                raise SystemExit(
                    f"bench: {server.name} has answered a DNS question without records"
                )
            answered += 1
            link.send(next(questions))
        return answered


def wake_queries(server: Running, seconds: float) -> float:
    """The opening of the connections is not counted: one round comes before the measurement."""
    with ExitStack() as stack:
        wake = partial(wake_all, connect(stack, server, WAITING))
        wake(server, 0)
        return metered(wake)(server, seconds)


def wake_all(links: list[socket.socket], server: Running, seconds: float) -> int:
    """Each query is woken by a write, and asks again."""
    index = server.ask("GET", "/v1/kv/settings/0")[1]["X-Consul-Index"].encode()
    answered, until = 0, time.monotonic() + seconds
    while not answered or time.monotonic() < until:
        for link in links:
            link.sendall(request("GET", f"kv/settings/0?index={index.decode()}&wait=60s"))
        time.sleep(0.3)  # nothing tells when a query has begun to wait
        server.ask("PUT", "/v1/kv/settings/0", b"%f" % time.monotonic())
        (index,) = {_INDEX.findall(read_answer(link))[0] for link in links}
        answered += len(links)
    return answered


def paths(method: str, pattern: str, number: int) -> Load:
    return one_by_one(cycle([request(method, pattern.format(each)) for each in range(number)]))


_KEYS_WRITTEN: Final = (request("PUT", f"kv/w/{n % 1000}", b"%100d" % n) for n in count())
SMALL_LOADS: Final[dict[str, tuple[str, Load]]] = {
    "read": ("read a key", paths("GET", "kv/settings/{}", KEYS)),
    "list": (f"read {KEYS} keys", paths("GET", "kv/settings/?recurse", 1)),
    "write": ("write a key", one_by_one(_KEYS_WRITTEN)),
    "health": (
        f"read the health of one of {SERVICES} services",
        paths("GET", "health/service/web-{}?passing", SERVICES),
    ),
    "heartbeat": (
        "send a heartbeat",
        paths("PUT", "agent/check/pass/service:web-{}", SERVICES * INSTANCES),
    ),
    "dns": ("ask DNS for a service", ask_dns),
    "wake": (f"wake one of {WAITING:,} blocking queries", wake_queries),
}
LARGE_LOADS: Final[dict[str, tuple[str, Load]]] = {
    "services": (f"a write, then all {CATALOG:,} services", after_a_write("catalog/services")),
    "node": ("a write, then one node's services", after_a_write("catalog/node/host-{}")),
    "critical": ("a write, then the critical checks", after_a_write("health/state/critical")),
}
LOADS: Final = SMALL_LOADS | LARGE_LOADS
"""Name -> meaning and load."""
MEANINGS: Final = {name: meaning for name, (meaning, _) in LOADS.items()}


def put(server: Running, path: str, body: object) -> None:
    status, _, text = server.ask("PUT", f"/v1/{path}", body)
    if status != 200:
        raise SystemExit(f"bench: {server.name} refuses {path}: {text!r}")


def prepare(server: Running) -> None:
    for number in range(KEYS):
        put(server, f"kv/settings/{number}", b"%100d" % number)
    for number in range(SERVICES * INSTANCES):
        service = {
            "Name": f"web-{number % SERVICES}",
            "ID": f"web-{number}",
            "Address": f"127.1.0.{number + 1}",
            "Port": 80,
            "Check": {"TTL": "24h", "Status": "passing"},
        }
        put(server, "agent/service/register", service)
    while (
        server.ask("GET", "/v1/health/state/passing")[2].count(b"service:") < SERVICES * INSTANCES
    ):
        time.sleep(0.1)  # Consul's agent tells its server a little later


def enlarge(server: Running) -> None:
    for number in range(CATALOG):
        name, node = f"app-{number}", number % NODES
        entity = {
            "Node": f"host-{node}",
            "Address": f"127.2.0.{node + 1}",
            "Service": {"Service": name, "Port": 80, "Tags": ["v1"]},
            "Check": {"Name": name, "ServiceID": name, "Status": "passing"},
        }
        put(server, "catalog/register", entity)


def measure(load: Load, seconds: float, server: Running) -> Report:
    return {CPU: load(server, seconds)}


def main(directory: Path, options: argparse.Namespace) -> None:
    program = find_consul()
    if program is None:
        raise SystemExit(f"bench: {NEEDS}")
    found: dict[str, list[Pair]] = {}
    with ExitStack() as stack:
        servers = [
            stack.enter_context(running_zkpy(directory / kind.name, kind.name, kind.command))
            for kind in builds(options.before)
        ]
        servers.insert(1, stack.enter_context(running_consul(program, directory / CONSUL)))
        for fill, loads in ((prepare, SMALL_LOADS), (enlarge, LARGE_LOADS)):
            chosen = [loads[name] for name in loads if name in options.loads]
            for server in servers if chosen or fill is prepare else ():
                fill(server)
            for meaning, load in chosen:
                run = partial(measure, load, options.seconds)
                found[meaning] = [in_turn(number, servers, run) for number in range(options.pairs)]
        memory = [f"{server.name} {shown(memory_mib([server.pid]))}" for server in servers]
    rows = [[name, with_theirs(pairs, CPU, CONSUL)] for name, pairs in found.items()]
    print(
        f"{options.pairs} pairs of {options.seconds:g} s",
        table(("request", "processor, µs"), rows) + "\n(Consul's figures in brackets)",
        *ratio_tables(found, CONSUL, CPU),
        f"memory afterwards in MiB: {', '.join(memory)}",
        sep="\n\n",
    )
