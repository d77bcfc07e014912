"""The catalog's port on a whole server, as Consul's clients and ZooKeeper's see it."""

import asyncio
import http.client
import json
import time
from contextlib import ExitStack, asynccontextmanager
from functools import partial

import attrs
import pytest
from dns import rcode
from dns.asyncquery import udp
from dns.message import make_query

from tests.server.fakes import until
from tests.server.test_garbage import collect
from zkpy.base.errors import ZkError
from zkpy.base.membership import ClientAddress
from zkpy.base.web import Request
from zkpy.config import option_setting, standalone
from zkpy.config.sasl import with_users
from zkpy.config.tokens import with_tokens
from zkpy.consul.catalog import definitions, queries
from zkpy.consul.errors import Refusal
from zkpy.replica.status import Tables, status_of
from zkpy.server import short_connections
from zkpy.server.app import Server
from zkpy.server.boot import bind_clients, build_replica
from zkpy.server.consul import catalog_reads
from zkpy.server.consul.checks import Calls
from zkpy.server.consul.datacenters import Datacenters
from zkpy.server.listeners import CATALOG, DNS, bind_http
from zkpy.server.short_connections import Login, send_requests
from zkpy.start.data import open_storage
from zkpy.state.znode import data_of
from zkpy.testing.realserver import free_ports
from zkpy.wire.codes import OpCode
from zkpy.wire.records import (
    ACL,
    CreateRequest,
    DeleteRequest,
    SetACLRequest,
    SetDataRequest,
)

PASS = "agent/check/pass/service:"
CLOSE = OpCode.CLOSE_SESSION, None


LOOPS = ["uvloop"]
"""One event loop is enough: the port's connections are tested on both."""


class Port:
    """A client of the port, and the znodes of the server behind it."""

    def __init__(self, driver, replica, ports):
        """`ports`: name -> number."""
        self.driver = driver
        self.replica = replica
        self.ports = ports
        self.port = ports[CATALOG]
        self.dns = ports.get(DNS)
        self.last_head = ""

    async def ask(self, method, path, body=None, host="127.0.0.1", **headers):
        """Send one request from this address; returns status, index and content."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, local_addr=(host, 0))
        data = b"" if body is None else json.dumps(body).encode()
        shown = {"Host": "localhost", "Connection": "close", "Content-Length": len(data), **headers}
        lines = [f"{name.replace('_', '-')}: {value}" for name, value in shown.items()]
        writer.write("\r\n".join([f"{method} {path} HTTP/1.1", *lines, "", ""]).encode() + data)
        answer = await reader.read()
        writer.close()
        head, _, text = answer.decode().partition("\r\n\r\n")
        self.last_head = head
        found = head.lower().partition("x-consul-index: ")[2].split()
        content = json.loads(text) if text[:1] in ("[", "{", '"', "n") else text
        return int(head.split()[1]), int(found[0]) if found else 0, content

    async def get(self, path, **headers):
        return await self.ask("GET", f"/v1/{path}", **headers)

    async def put(self, path, body=None, **headers):
        status, _, text = await self.ask("PUT", f"/v1/{path}", body, **headers)
        return status, text

    async def register(self, **service):
        assert await self.put("agent/service/register", {"Name": "web", **service}) == (200, "")

    async def ids(self, query=""):
        _, _, found = await self.get(f"health/service/web{query}")
        return [each["Service"]["ID"] for each in found]

    async def until(self, condition):
        """Wait for a change after which the condition holds."""
        index = 0
        while not await condition():
            _, index, _ = await self.get(f"health/service/web?index={index}&wait=10s")

    def has(self, path):
        return path in self.replica.state.tree.nodes


@asynccontextmanager
async def serving(directory, *options):
    settings = map(option_setting, ("catalogPort=0", "admin.enableServer=false", *options))
    config = standalone(str(directory / "data"), 0, settings)
    if config.access.asks_for_sasl:
        config = with_users(config)
    if config.catalog.token_file:
        config = with_tokens(config)
    storage, recovered = open_storage(config)
    replica = build_replica(config, recovered)
    sockets = bind_clients(config, config.client)
    server = Server(config, replica, storage, sockets, partial(status_of, replica))
    with ExitStack() as stack:
        ports = bind_http(config, stack)
        server.open_http(ports, Tables(replica), replica)
        running = asyncio.create_task(server.run())
        await server.listening.wait()
        try:
            found = {port.listener: port.bound.port for port in ports}
            yield Port(server.driver, replica, {"client": server.address.port, **found})
        finally:
            server.stop()
            assert await running == 0


async def test_a_registration_is_seen_by_all_clients_until_it_is_withdrawn(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a", Port=80, Tags=["v2"])
        assert await port.ids("?passing&tag=v2") == ["a"]
        assert port.has("/services/web/a")
        assert await port.put("agent/service/deregister/a") == (200, "")
        assert await port.ids() == []
        assert not port.has("/services/web/a")
        assert (await port.put("agent/service/deregister/a"))[0] == 404


async def test_a_missed_heartbeat_is_critical_and_the_next_one_heals_it(tmp_path):
    """The TTL is far below `minSessionTimeout`."""
    async with serving(tmp_path, "tickTime=20", "minSessionTimeout=400") as port:
        await port.register(ID="a", Check={"TTL": "100ms"})
        assert await port.ids("?passing") == []
        for _ in range(2):
            assert await beat_and_look(port, 0.1) == ["a"]
            await port.until(lambda: is_critical(port))
            assert not port.has("/services/web/a")


async def beat_and_look(port, ttl_s):
    """The passing instances after a heartbeat.  A look that came after the TTL is repeated."""
    while True:
        sent = time.monotonic()
        assert await port.put(PASS + "a?note=fine") == (200, "")
        found = await port.ids("?passing")
        if found or time.monotonic() < sent + 0.8 * ttl_s:
            return found


async def is_critical(port):
    return await port.ids("?passing") == []


async def test_a_long_poll_ends_with_a_change_of_its_own_service(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        _, index, _ = await port.get("health/service/web")
        poll = asyncio.create_task(port.get(f"health/service/web?index={index}&wait=60s"))
        await port.register(Name="db")
        _, same, _ = await port.get(f"health/service/web?index={index}&wait=1ms")
        assert same == index
        assert not poll.done()
        await port.register(ID="b")
        _, later, found = await poll
        assert later > index
        assert [each["Service"]["ID"] for each in found] == ["a", "b"]


async def test_a_long_poll_sees_a_change_that_comes_while_its_answer_is_made(tmp_path, monkeypatch):
    begun, changed = [], []

    def health(query, view, rest, original=queries.health):
        made = yield from original(query, view, rest)
        begun.append(rest)
        while "passing" in query.parameters and not changed:  # other clients are served meanwhile
            yield
        return made

    monkeypatch.setattr(queries, "health", health)
    monkeypatch.setattr(catalog_reads, "ABOUT_ONE_SERVICE", [health])
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        _, index, _ = await port.get("health/service/web")
        begun.clear()
        path = f"health/service/web?passing&index={index}&wait=60s"
        poll = asyncio.create_task(port.get(path))
        await until(lambda: begun)
        await port.register(ID="b")
        await port.get("catalog/services")
        changed.append(True)
        _, later, found = await poll
        assert later > index
        assert [each["Service"]["ID"] for each in found] == ["a", "b"]


async def test_a_registration_whose_two_znodes_fit_no_request_is_refused(tmp_path):
    async with serving(tmp_path, "jute.maxbuffer=10000") as port:
        asked = {"Name": "web", "Tags": ["x" * 6000]}
        status, text = await port.put("agent/service/register", asked)
        assert status == 413 and "jute.maxbuffer" in text
        assert not port.has("/zkpy/catalog/web")
        await port.register(Tags=["x" * 4000])


async def test_a_users_service_is_changed_by_that_user_alone(tmp_path):
    async with serving(tmp_path) as port:
        ann = {"X_Consul_Token": "ann:secret"}
        body = {"Name": "web", "ID": "a", "Check": {"TTL": "10s"}}
        assert (await port.put("agent/service/register", body, **ann))[0] == 200
        for other in ({}, {"Authorization": "Bearer bob:secret"}):
            for request in ("check/pass/service:a", "service/deregister/a"):
                assert (await port.put(f"agent/{request}", **other))[0] == 403
            assert (await port.put("agent/service/register", body, **other))[0] == 403
        assert (await port.put(PASS + "a", Authorization="Bearer ann:secret"))[0] == 200
        assert await port.ids("?passing") == ["a"]
        assert (await port.put("agent/service/deregister/a", **ann))[0] == 200


async def test_an_acl_on_the_services_says_which_users_may_register(tmp_path):
    async with serving(tmp_path) as port:
        ann = {"X_Consul_Token": "ann:secret"}
        identity = port.replica.options.authenticator.authenticate("digest", b"ann:secret", "")
        acl = [ACL(31, *identity[0]), ACL(1, "world", "anyone")]
        await until(lambda: port.has("/zkpy/catalog"))  # the server creates it
        requests = [
            (OpCode.CREATE, CreateRequest("/services", b"", acl, 0)),
            (OpCode.SET_ACL, SetACLRequest("/zkpy/catalog", acl, -1)),
        ]
        await send_requests(port.driver, Login((("super", ""),), timeout_ms=1000), requests)
        body = {"Name": "web", "ID": "a"}
        assert (await port.put("agent/service/register", body))[0] == 403
        assert (await port.put("agent/service/register", body, **ann))[0] == 200
        assert (await port.put("agent/service/register", {"Name": "web"}))[0] == 403
        assert await port.ids() == ["a"]


async def test_foreign_web_pages_can_neither_read_nor_write(tmp_path):
    async with serving(tmp_path) as port:
        browser = {"Host": "evil.test", "Accept_Language": "en"}
        assert (await port.get("catalog/services", **browser))[0] == 403
        assert (await port.get("catalog/services", Host="proxy.test"))[0] == 200
        body = {"Name": "web"}
        for sent in ({"Origin": "http://evil.test"}, {"Sec_Fetch_Site": "cross-site"}):
            assert (await port.put("agent/service/register", body, **sent))[0] == 403
        assert await port.ids() == []
        assert (await port.put("agent/service/register", body, Sec_Fetch_Mode="cors"))[0] == 200


@pytest.mark.parametrize(
    ("body", "text"),
    [
        ({"Name": "web", "ID": "b", "Check": {"CheckID": "beat", "TTL": "1s"}}, 'service ID "a"'),
    ],
)
async def test_a_registration_that_would_harm_another_is_refused(tmp_path, body, text):
    async with serving(tmp_path) as port:
        await port.register(ID="a", Check={"CheckID": "beat", "TTL": "10s"})
        status, refusal = await port.put("agent/service/register", body)
        assert (status, text in refusal) == (400, True)


async def test_an_id_belongs_to_the_machine_that_registers_it(tmp_path):
    hosts = ("127.0.0.2", "127.0.0.3")
    async with serving(tmp_path) as port:
        found = []

        async def look(query=""):
            _, _, found[:] = await port.get(f"health/service/web{query}")
            return sorted(each["Service"]["Address"] for each in found)

        for host in hosts:
            check = {"CheckID": "beat", "TTL": "10s", "Status": "critical"}
            body = {"Name": "web", "ID": "a", "Address": host, "Check": check}
            assert (await port.put("agent/service/register", body, host=host))[0] == 200
        assert await look() == [*hosts]
        assert (await port.put("agent/check/pass/beat", host=hosts[1]))[0] == 200
        assert await look("?passing") == [hosts[1]]
        _, _, mine = await port.get("agent/services", host=hosts[0])
        assert [each["Address"] for each in mine.values()] == [hosts[0]]
        assert (await port.put("agent/service/deregister/a"))[0] == 404  # from 127.0.0.1
        for status in (200, 404):  # again, it must not be the other one's turn
            answer = await port.put("agent/service/deregister/a", host=hosts[0])
            assert answer[0] == status
        assert await look() == [hosts[1]]
        there = {"Node": hosts[1], "ServiceID": "a"}
        assert (await port.put("catalog/deregister", there))[0] == 200
        assert await look() == []


async def test_a_service_that_an_older_release_has_stored_is_everybodys(tmp_path):
    """Until the machine that it is on registers it again."""
    async with serving(tmp_path) as port:
        anyone = [ACL(31, "world", "anyone")]
        await until(lambda: port.has("/zkpy/catalog"))
        parents = ["/zkpy/catalog/web", "/services", "/services/web"]
        znodes = dict.fromkeys(parents, b"")
        for id in ("a", "b"):
            service = definitions.Service("web", id, "127.0.0.2", 80)
            znodes[f"/zkpy/catalog/web/{id}"] = definitions.encode(service)
            znodes[f"/services/web/{id}"] = b"{}"
        create = [
            (OpCode.CREATE, CreateRequest(path, data, anyone, 0)) for path, data in znodes.items()
        ]
        await send_requests(port.driver, Login((), timeout_ms=1000), [*create, CLOSE])
        assert await port.ids() == ["a", "b"]
        assert await port.put("agent/service/deregister/b") == (200, "")
        for host in ("127.0.0.2", "127.0.0.3"):
            body = {"Name": "web", "ID": "a", "Address": host}
            assert (await port.put("agent/service/register", body, host=host))[0] == 200
        assert await port.ids() == ["a", "a"]
        assert (await port.put("agent/service/deregister/a"))[0] == 404


async def test_another_name_takes_a_service_along(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        await port.register(ID="a", Name="shop")
        assert await port.ids() == []
        assert not port.has("/services/web/a") and port.has("/services/shop/a")


async def test_a_registration_renews_its_ttl(tmp_path):
    async with serving(tmp_path, "tickTime=20") as port:
        checks = [{"TTL": "500ms", "Status": "passing"}, {"TTL": "600ms", "Status": "passing"}]
        began = asyncio.get_running_loop().time()
        while asyncio.get_running_loop().time() < began + 1.2:
            sent = asyncio.get_running_loop().time()
            await port.register(ID="a", Checks=checks)
            found = await port.ids("?passing")
            # On a slow machine, the TTL may be over before the answer.
            assert found == ["a"] or asyncio.get_running_loop().time() > sent + 0.4
        await port.until(lambda: is_critical(port))


async def test_a_new_note_waits_unless_the_status_changes(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a", Check={"TTL": "60s"})
        for path, wanted in (
            ("pass/service:a?note=one", "one"),
            ("pass/service:a?note=two", "one"),
            ("fail/service:a?note=three", "three"),
        ):
            before = port.replica.state.zxid
            assert await port.put(f"agent/check/{path}") == (200, "")
            _, _, (check,) = await port.get("health/checks/web")
            assert check["Output"] == wanted
            assert (port.replica.state.zxid == before) == ("two" in path)


async def test_a_service_that_registers_again_keeps_its_health(tmp_path):
    async with serving(tmp_path) as port:
        for port_number in (80, 81):
            await port.register(ID="a", Port=port_number, Check={"TTL": "10s"})
            await port.put(PASS + "a")
        await port.register(ID="a", Port=82, Check={"TTL": "10s"})
        _, _, (found,) = await port.get("health/service/web?passing")
        assert found["Service"]["Port"] == 82


async def test_maintenance_takes_a_service_away_and_brings_it_back(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        await port.put("agent/service/maintenance/a?enable=true&reason=update")
        assert await port.ids("?passing") == []
        assert not port.has("/services/web/a")
        _, _, checks = await port.get("agent/checks")
        assert checks["_service_maintenance:a"]["Notes"] == "update"
        await port.put("agent/service/maintenance/a?enable=false")
        assert await port.ids("?passing") == ["a"]
        assert port.has("/services/web/a")


async def test_machines_without_an_agent_are_described_by_others(tmp_path):
    async with serving(tmp_path) as port:
        service = {"Service": "web", "ID": "a", "Port": 80}
        for number in (1, 2):
            check = {"Name": "ping", "Status": "passing", "ServiceID": "a"}
            body = {"Node": f"n{number}", "Address": f"10.1.0.{number}", "Check": check}
            assert (await port.put("catalog/register", {**body, "Service": service}))[0] == 200
        _, _, found = await port.get("health/service/web?passing")
        assert [each["Node"]["Address"] for each in found] == ["10.1.0.1", "10.1.0.2"]
        assert port.has("/services/web/n1%2Fa")
        _, _, agents = await port.get("agent/services")
        assert agents == {}
        await port.put("catalog/deregister", {"Node": "n1", "ServiceID": "a"})
        assert await port.ids() == ["a"]
        _, _, nodes = await port.get("catalog/nodes")
        assert [each["Node"] for each in nodes] == ["n1", "n2", "zkpy"]
        for number in (1, 2):
            await port.put("catalog/deregister", {"Node": f"n{number}"})
        _, _, nodes = await port.get("catalog/nodes")
        assert [each["Node"] for each in nodes] == ["zkpy"]


async def test_the_keeper_changes_only_what_the_client_may(tmp_path, quick):
    """An HTTP check lets the server itself decide when the instance's znode is there."""
    async with target() as there, serving(tmp_path, "catalogCheckNetworks=127.0.0.0/8") as port:
        await keep_services_for_ann(port)
        check = {"HTTP": f"http://127.0.0.1:{there.port}/", "Interval": "10ms"}
        for id, headers in (("a", {}), ("b", ANN)):
            body = {"Name": "web", "ID": id, "Check": check}
            assert (await port.put("agent/service/register", body, **headers))[0] == 200
        await port.until(lambda: is_there(port, "/services/web/b"))
        assert not port.has("/services/web/a")


async def is_there(port, path):
    return port.has(path)


ANN = {"X_Consul_Token": "ann:secret"}


async def keep_services_for_ann(port):
    """Others may register over HTTP, but create no instance."""
    (ann,) = port.replica.options.authenticator.authenticate("digest", b"ann:secret", "")
    acl = [ACL(31, *ann), ACL(1, "world", "anyone")]
    create = OpCode.CREATE, CreateRequest("/services", b"", acl, 0)
    await send_requests(port.driver, Login((("super", ""),), timeout_ms=1000), [create, CLOSE])


async def test_no_session_stays_that_owns_nothing(tmp_path):
    """The sessions of checks last as long as their TTL, which may be weeks."""
    async with serving(tmp_path) as port:
        sessions = port.replica.state.sessions
        await until(lambda: len(sessions) == 1)  # the catalog's own
        await keep_services_for_ann(port)
        checks = [{"TTL": "500h", "Status": "passing"}, {"TTL": "400h", "Status": "passing"}]
        body = {"Name": "web", "ID": "a", "Checks": checks}
        refused = {"Name": "web", "Check": checks[0]}
        assert (await port.put("agent/service/register", refused))[0] == 403
        await until(lambda: len(sessions) == 1)
        assert (await port.put("agent/service/register", body, **ANN))[0] == 200
        assert len(sessions) == 3
        assert (await port.put("agent/check/fail/service:a:1", **ANN))[0] == 200
        assert len(sessions) == 2
        assert (await port.put("agent/service/deregister/a", **ANN))[0] == 200
        assert len(sessions) == 1


@pytest.mark.parametrize(
    ("checks", "entries"),
    [([], 1), ([{"TTL": "1h", "Status": "passing"}], 2)],
    ids=["plain", "TTL"],
)
async def test_a_registration_and_its_removal_are_one_entry_and_one_for_a_ttl(
    tmp_path, checks, entries
):
    async with serving(tmp_path) as port:
        await port.register(ID="first")  # after it, the server has made its own znodes
        before = port.replica.zxid
        await port.register(ID="a", Checks=checks)
        assert (await port.ids(), port.replica.zxid) == (["a", "first"], before + entries)
        assert await port.put("agent/service/deregister/a") == (200, "")
        assert (await port.ids(), port.replica.zxid) == (["first"], before + 2 * entries)


async def test_a_failed_visit_does_not_end_the_server(tmp_path, monkeypatch):
    def fail(*_):
        raise AssertionError("a bug")

    async with serving(tmp_path) as port:
        with monkeypatch.context() as patch:
            patch.setattr(short_connections._ShortConnection, "_on_reply", fail)
            with pytest.raises(ZkError):
                await send_requests(port.driver, Login((), timeout_ms=1000), [CLOSE])
        await port.register(ID="a")


async def test_requests_leave_no_cyclic_garbage(tmp_path):
    """The server runs without a garbage collector."""
    async with serving(tmp_path) as port:
        await asyncio.to_thread(ask_for_everything, port.port)  # creates permanent objects
        assert await collect(lambda: ask_for_everything(port.port)) == []


def ask_for_everything(port):
    check = {"TTL": "10s", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}
    body = json.dumps({"Name": "web", "ID": "a", "Check": check})
    for method, path, status in (
        ("PUT", "agent/service/register", 200),
        ("PUT", PASS + "a", 200),
        ("PUT", "agent/check/fail/service:a", 200),
        ("PUT", PASS + "a", 200),
        ("PUT", PASS + "none", 404),
        ("GET", "health/service/web?consistent", 200),
        ("GET", "health/service/web?index=99999999999999&wait=1ms", 200),
        ("GET", "health/service/web?filter=x", 400),
        ("GET", "agent/service/none", 404),
        ("PUT", "agent/service/deregister/a", 200),
        ("PUT", "kv/a", 200),
        ("PUT", "kv/a?acquire=none", 500),
        ("GET", "kv/a", 200),
        ("GET", "kv/a?index=99999999999999&wait=1ms", 200),
        ("GET", "kv/none", 404),
        ("GET", "session/list", 200),
        ("PUT", "session/renew/none", 404),
    ):
        for headers, wanted in (({}, status), ({"Authorization": "Basic nonsense"}, 403)):
            client = http.client.HTTPConnection("127.0.0.1", port)
            client.request(method, f"/v1/{path}", body if method == "PUT" else None, headers)
            answer = client.getresponse()
            assert answer.status == wanted, answer.read()
            client.close()


# --- checks that the server runs


class Connection(asyncio.Protocol):
    def __init__(self, target):
        self.target = target

    def connection_made(self, transport):
        self.transport = transport
        self.target.transports.append(transport)

    def data_received(self, data):
        head = f"HTTP/1.1 {self.target.status} x\r\nContent-Length: 2\r\n{self.target.more}\r\n"
        self.transport.write(f"{head}ok".encode())


class Target:
    """A service of our own, which a check calls."""

    def __init__(self):
        self.status, self.more, self.transports = 200, "", []


@asynccontextmanager
async def target():
    found = Target()
    server = await asyncio.get_running_loop().create_server(
        lambda: Connection(found), "127.0.0.1", 0
    )
    found.port = server.sockets[0].getsockname()[1]
    try:
        yield found
    finally:
        server.close()
        for _ in range(10):  # the last connection may just be accepted
            await asyncio.sleep(0)
        for transport in found.transports:
            transport.abort()
        await asyncio.sleep(0)


@pytest.fixture
def quick(monkeypatch):
    monkeypatch.setattr(definitions, "INTERVAL_MIN_MS", 10)
    monkeypatch.setattr(definitions, "DEREGISTER_MIN_MS", 10)


async def test_an_http_check_decides_on_its_service(tmp_path, quick):
    async with target() as there, serving(tmp_path, "catalogCheckNetworks=127.0.0.0/8") as port:
        check = {"HTTP": f"http://localhost:{there.port}/ok", "Interval": "10ms"}
        await port.register(ID="a", Check=check)
        await port.until(lambda: is_passing(port))
        assert port.has("/services/web/a")
        there.status = 500
        await port.until(lambda: is_critical(port))
        assert not port.has("/services/web/a")
        _, _, ((found),) = await port.get("health/checks/web")
        assert "500" in found["Output"]


async def is_passing(port):
    return await port.ids("?passing") == ["a"]


async def test_a_check_calls_only_the_listed_networks(tmp_path, quick):
    async with target() as there, serving(tmp_path, "catalogCheckNetworks=10.0.0.0/8") as port:
        check = {"TCP": f"127.0.0.1:{there.port}", "Interval": "10ms", "Status": "passing"}
        body = {"Name": "web", "Check": check}
        sent = {"X_Forwarded_For": "10.0.0.7"}  # else it would be the client's own address
        assert (await port.put("agent/service/register", body, **sent))[0] == 200
        await port.until(lambda: is_critical(port))
        _, _, checks = await port.get("health/checks/web")
        assert all("does not list 127.0.0.1" in each["Output"] for each in checks)
        assert there.transports == []


async def test_a_check_calls_the_address_that_registers_it(tmp_path, quick):
    async with target() as there, serving(tmp_path) as port:
        check = {"HTTP": f"http://localhost:{there.port}/", "Interval": "10ms"}
        body = {"Name": "web", "ID": "a", "Check": check}
        status, text = await port.put("agent/service/register", body, X_Forwarded_For="10.0.0.7")
        assert (status, "consulCheckNetworks" in text) == (400, True)
        await port.register(ID="a", Check=check)
        await port.until(lambda: is_passing(port))


async def test_no_client_of_zookeeper_can_have_the_server_call_others(tmp_path, quick):
    async with target() as own, target() as there, serving(tmp_path) as port:
        await port.register(ID="a", Check={"TCP": f"localhost:{own.port}", "Interval": "10ms"})
        path = "/zkpy/catalog/web/a"
        service = port.replica.state.tree
        known = definitions.decode(data_of(service.nodes[path]), path)
        (check,) = known.checks
        forged = attrs.evolve(check, target=f"127.0.0.1:{there.port}")
        data = definitions.encode(known.with_check(forged))
        await send_requests(
            port.driver,
            Login((), timeout_ms=1000),
            [(OpCode.SET_DATA, SetDataRequest(path, data, -1)), CLOSE],
        )
        await port.until(lambda: is_refused(port))
        assert there.transports == []
        for above in ("/zkpy/calls", "/zkpy/calls/key"):
            delete = OpCode.DELETE, DeleteRequest(above, -1)
            with pytest.raises(ZkError):
                await send_requests(port.driver, Login((), timeout_ms=1000), [delete])


async def is_refused(port):
    _, _, (check,) = await port.get("health/checks/web")
    return "does not list" in check["Output"]


@pytest.mark.parametrize(
    "host", ["127.0.0.1", "localhost", "127.1", "0x7f000001", "0.0.0.0", "[::ffff:127.0.0.1]"]
)
async def test_no_spelling_of_an_address_gets_around_the_networks(host):
    async with target() as there:
        for kind, url in (
            ("http", f"http://{host}:{there.port}/"),
            ("tcp", f"{host}:{there.port}"),
        ):
            check = definitions.Check("a", "a", kind, target=url, timeout_ms=10_000)
            status, output = await Calls(["10.0.0.0/8", "::/0"], bytes).run(check)
            assert (status, "consulCheckNetworks" in output) == ("critical", True)
        assert there.transports == []


async def test_a_check_follows_no_redirect_to_another_host():
    async with target() as there, target() as elsewhere:
        there.status, there.more = 302, f"Location: http://localhost:{elsewhere.port}/\r\n"
        url = f"http://127.0.0.1:{there.port}/"
        check = definitions.Check("a", "a", "http", target=url, timeout_ms=10_000)
        status, output = await Calls(["127.0.0.0/8"], bytes).run(check)
        assert (status, "302" in output) == ("critical", True)
        assert len(there.transports) == 1 and elsewhere.transports == []


async def test_a_service_that_stays_critical_is_deregistered(tmp_path, quick):
    """b comes first, so it would also go first if a passing check counted as critical.

    Its TTL must outlast the test.  A disk that stalls for 10 s makes the server give up the removal
    of a, and try again a second later.  If b expires meanwhile, it is never the only service."""
    async with serving(tmp_path) as port:
        check = {"TTL": "1h", "DeregisterCriticalServiceAfter": "50ms"}
        await port.register(ID="b", Check={**check, "Status": "passing"})
        await port.register(ID="a", Check=check)
        await port.until(lambda: is_gone(port, "a"))
        assert await port.ids() == ["b"]


async def test_a_service_whose_ttl_has_run_out_is_deregistered(tmp_path, quick):
    async with serving(tmp_path, "tickTime=20") as port:
        check = {"TTL": "100ms", "DeregisterCriticalServiceAfter": "50ms", "Status": "passing"}
        await port.register(ID="a", Check=check)
        await port.until(lambda: is_gone(port, "a"))


async def is_gone(port, id):
    return id not in await port.ids()


async def test_an_expired_check_hides_an_instance_of_another_session(tmp_path):
    async with serving(tmp_path, "tickTime=20") as port:
        checks = [{"TTL": "100ms", "Status": "passing"}, {"TTL": "60s", "Status": "passing"}]
        sent = time.monotonic()
        await port.register(ID="a", Checks=checks)
        # On a slow machine, the TTL may be over before the answer.
        assert port.has("/services/web/a") or time.monotonic() > sent + 0.1
        await port.until(lambda: is_hidden(port))


async def is_hidden(port):
    return not port.has("/services/web/a")


def make(directory):
    directory.mkdir()
    return directory


async def test_two_ensembles_find_each_others_services(tmp_path):
    """Also with the ports of members that are down, and whatever the third one does."""
    (down, *ports) = free_ports(3)

    def options(name, own, other, far):
        others = f"catalogDatacenters={other}=127.0.0.1:{down}|127.0.0.1:{far},dc3=127.0.0.1:{down}"
        return [f"catalogDatacenter={name}", f"catalogPort={own}", "catalogDnsPort=0", others]

    one = serving(make(tmp_path / "1"), *options("dc1", ports[0], "dc2", ports[1]))
    two = serving(make(tmp_path / "2"), *options("dc2", ports[1], "dc1", ports[0]))
    async with one as here, two as there:
        await there.register(ID="a", Address="10.2.0.5", Port=80)
        assert (await here.get("catalog/datacenters"))[2] == ["dc1", "dc2", "dc3"]
        _, index, (found,) = await here.get("health/service/web?dc=dc2")
        assert found["Node"]["Datacenter"] == "dc2"
        poll = asyncio.create_task(here.get(f"health/service/web?dc=dc2&index={index}&wait=60s"))
        body = {"Node": "n", "Address": "10.2.0.6", "Service": {"Service": "web"}}
        assert (await here.put("catalog/register", {**body, "Datacenter": "dc2"}))[0] == 200
        assert len((await poll)[2]) == 2
        assert await here.ids() == []
        question = make_query("web.service.dc2.consul.", "A")
        answer = await udp(question, "127.0.0.1", port=here.dns, timeout=20)
        texts = sorted(str(each) for rrset in answer.answer for each in rrset)
        assert texts == ["10.2.0.5", "10.2.0.6"]
        for name, text in (("dc3", "does not answer"), ("dc4", "No path to datacenter")):
            status, _, why = await here.get(f"health/service/web?dc={name}")
            assert (status, text in why) == (500, True)
        question = make_query("web.service.dc3.consul.", "A")
        answer = await udp(question, "127.0.0.1", port=here.dns, timeout=20)
        assert answer.rcode() == rcode.SERVFAIL


async def test_answers_of_another_data_centre_share_a_limit_on_memory(tmp_path):
    async with serving(tmp_path) as there:
        others = Datacenters({"dc2": [ClientAddress("127.0.0.1", there.port)]}, 1000)
        request = Request("GET", "/v1/kv/a?raw", {}, False)
        await there.put("kv/a", "x" * 1000)
        with pytest.raises(Refusal, match="no memory"):
            await others.pass_on("dc2", request, 0)
        await there.put("kv/a", "x" * 900)
        for _ in range(2):
            assert (await others.pass_on("dc2", request, 0)).status == 200


async def test_instances_are_found_by_dns_until_they_are_critical(tmp_path):
    async with serving(tmp_path, "catalogDnsPort=0") as port:

        async def ask():
            question = make_query("web.service.consul.", "A")
            found = await udp(question, "127.0.0.1", port=port.dns, timeout=20)
            return sorted(str(record) for rrset in found.answer for record in rrset)

        assert await ask() == []
        await port.register(ID="a", Port=80, Address="10.0.0.5", Check={"TTL": "60s"})
        assert await ask() == []
        await port.put("agent/check/pass/service:a")
        assert await ask() == ["10.0.0.5"]
