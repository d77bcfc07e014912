"""A server with all its ports in the test's own event loop, and a client for each HTTP port."""

import asyncio
import base64
import http.client
import json
from contextlib import ExitStack, asynccontextmanager
from functools import partial

from zkpy.config import option_setting, standalone
from zkpy.replica.status import Tables, status_of
from zkpy.server.app import Server
from zkpy.server.boot import bind_clients, build_replica, read_certificates
from zkpy.server.in_process_client import InProcessClient
from zkpy.server.listeners import ADMIN, CATALOG, ETCD, bind_http
from zkpy.start.data import open_storage

PORTS = ("admin.serverPort=0", "etcdPort=0", "catalogPort=0")


def encode(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


def send(port, method, target, body=b"", headers=None, context=None):
    """The status and the answer, which is decoded if it is JSON."""
    kind = partial(http.client.HTTPSConnection, context=context) if context else None
    connection = (kind or http.client.HTTPConnection)("127.0.0.1", port, timeout=30)
    data = body if isinstance(body, bytes) else json.dumps(body, default=encode).encode()
    try:
        connection.request(method, target, data or None, headers or {})
        response = connection.getresponse()
        text = response.read().decode()
    finally:
        connection.close()
    is_json = text and "json" in response.getheader("content-type", "")
    return response.status, json.loads(text) if is_json else text


class Clients:
    def __init__(self, server, ports, stack):
        self.server = server
        self.ports = ports
        self._stack = stack

    def zookeeper(self, auth=None):
        client = InProcessClient(self.server.driver, "test", auth=auth)
        self._stack.callback(client.close)
        return client

    async def admin(self, target):
        return await asyncio.to_thread(send, self.ports[ADMIN], "GET", target)

    async def console(self, request, **question):
        target, headers = f"/console/api/{request}", {"Content-Type": "application/json"}
        return await asyncio.to_thread(send, self.ports[ADMIN], "POST", target, question, headers)

    async def etcd(self, route, token="", status=200, **request):
        headers = {"Authorization": token} if token else {}
        sent = (self.ports[ETCD], "POST", f"/v3/{route}", request, headers)
        got, answer = await asyncio.to_thread(send, *sent)
        assert got == status, answer
        return answer

    async def consul(self, method, target, body=b"", token="", status=200):
        headers = {"X-Consul-Token": token} if token else {}
        sent = (self.ports[CATALOG], method, f"/v1/{target}", body, headers)
        got, answer = await asyncio.to_thread(send, *sent)
        assert got == status, answer
        return answer

    async def switch_on_etcds_users(self):
        """Root may do everything, and ann may read /app/ and write /app/own/.  Returns root's
        token.  The password of both is `pw`."""
        for name, role in (("root", "root"), ("ann", "app")):
            await self.etcd("auth/user/add", name=name, password="pw")
            await self.etcd("auth/role/add", name=role)
            await self.etcd("auth/user/grant", user=name, role=role)
        for kind, start, end in (
            ("READ", b"/app/", b"/app0"),
            ("WRITE", b"/app/own/", b"/app/own0"),
        ):
            permission = {"permType": kind, "key": start, "range_end": end}
            await self.etcd("auth/role/grant", name="app", perm=permission)
        await self.etcd("auth/enable")
        return (await self.etcd("auth/authenticate", name="root", password="pw"))["token"]


@asynccontextmanager
async def serving(directory, *options):
    """`options` are lines of zoo.cfg."""
    config = standalone(str(directory / "data"), 0, map(option_setting, (*PORTS, *options)))
    storage, recovered = open_storage(config)
    replica = build_replica(config, recovered)
    sockets = bind_clients(config, config.client)
    server = Server(
        config,
        replica,
        storage,
        sockets,
        partial(status_of, replica),
        certificates=read_certificates(config.tls),
    )
    with ExitStack() as stack:
        ports = bind_http(config, stack)
        server.open_http(ports, Tables(replica), replica)
        running = asyncio.create_task(server.run())
        await server.listening.wait()
        try:
            with ExitStack() as clients:
                yield Clients(server, {port.listener: port.bound.port for port in ports}, clients)
        finally:
            server.stop()
            assert await running == 0
