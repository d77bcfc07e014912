"""Every method and route of all ports, asked by clients without the right to it.

The clients are a stranger, a user with rights to other keys, and a user whose rights have just been
revoked.  They ask a member that is current, one that has not heard of the revocation, and one that
has lost its disk.  The last two get the requests before they hear from the leader again.
"""

import base64
import http.client
import json
import shutil
import socket
import struct
from contextlib import ExitStack, closing
from functools import partial

import grpc
import pytest
from kazoo.security import make_digest_acl, make_digest_acl_credential
from websockets.sync.client import connect

from tests.server.etcd.members import ask
from tests.server.rights import patient_server, rules
from tests.server.rights.rules import CHECK, KEY, LEASE, NODE, PATH, SERVICE, May
from tests.simulator.malformed_input import packet
from tests.waiting import until
from zkpy.admin.commands import COMMANDS
from zkpy.admin.documents import BY_NAME
from zkpy.base.zxid import show
from zkpy.console.key_requests import ON_CONSUL, ON_ETCD
from zkpy.consul.routes import ROUTES
from zkpy.etcd.json_codec import to_pieces
from zkpy.etcd.methods import METHODS
from zkpy.replica.zookeeper.optable import OPS
from zkpy.server.admin.console import ON_TREE
from zkpy.testing import Ensemble
from zkpy.testing.realserver import HOST, RealServer, free_ports
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.etcd import WatchResponse
from zkpy.wire.records import AuthPacket, ConnectRequest

pytestmark = [pytest.mark.served, pytest.mark.patches]

STRANGER, LIMITED, REVOKED = "", "limited", "revoked"
LIMIT_S = 60
REFUSALS = ("permission denied", "user name is empty")
SETTINGS = f"""\
syncLimit=120
4lw.commands.whitelist=*
DigestAuthenticationProvider.superDigest={make_digest_acl_credential("root", "pw")}
"""


def name_of(method):
    return method.name.rpartition(".")[2]


def test_every_method_and_route_has_a_rule():
    assert {name_of(method) for method in METHODS} == set(rules.ETCD)
    assert {route.name for route in ROUTES} == set(rules.CONSUL)
    assert set(OPS) == {*rules.ZOOKEEPER, *rules.ENDS_THE_CONNECTION}
    stores = {"etcd": ON_ETCD, "consul": ON_CONSUL}
    on_keys = [f"{store}/{name}" for store, names in stores.items() for name in names]
    assert {*ON_TREE, *on_keys} == set(rules.CONSOLE)
    assert {command.name for command in BY_NAME.values()} <= set(rules.ADMIN)


def b64(data):
    return base64.b64encode(data).decode()


def send(port, method, path, body=None, **headers):
    """Send a request now.  The returned function waits for its answer."""
    link = http.client.HTTPConnection(HOST, port, timeout=LIMIT_S)
    data = body if isinstance(body, bytes | None) else json.dumps(body).encode()
    link.request(method, path, data, {"Content-Type": "application/json", **headers})
    return partial(receive, link)


def receive(link):
    """The status and the body; of a watch, the lines up to its end."""
    with closing(link), closing(link.getresponse()) as answer:
        body = b""
        while b"cancel_reason" not in body and b"events" not in body and (line := answer.read1()):
            body += line
        return answer.status, body


class Owner:
    """Root, who keeps a secret behind each protocol, and asks the leader."""

    def __init__(self, ensemble, ports):
        leader = ensemble.leader
        self.etcd_port, self.consul_port = leader.etcd_port, ports[leader.number][0]
        self.zk = ensemble.client(leader.address, auth_data=[("digest", "root:pw")], timeout=40)
        self.tokens = {"root": ""}
        self.secrets = 0
        self.etcd("lease/grant", ID=LEASE, TTL=3600)
        self.etcd("auth/role/add", name="own")
        self.etcd("auth/role/grant", name="own", perm={"permType": 2, "key": b64(b"own")})
        for name, role in (("root", "root"), (LIMITED, "own"), (REVOKED, "own")):
            self.etcd("auth/user/add", name=name, password="pw")
            self.etcd("auth/user/grant", user=name, role=role)
        self.etcd("auth/enable")
        for name in ("root", LIMITED, REVOKED):
            self.tokens[name] = self.etcd("auth/authenticate", name=name, password="pw")["token"]
        self.zk.ensure_path(f"{PATH}/child")
        self.session = self.consul("PUT", "session/create")["ID"]
        self.hide()
        self.zk.ensure_path("/zkpy/kv")

    def etcd(self, route, **body):
        status, text = ask(self.etcd_port, f"/v3/{route}", body, Authorization=self.tokens["root"])
        assert status == 200, text
        return json.loads(text)

    def consul(self, method, path, body=None):
        token = {"X-Consul-Token": "root:pw"}
        status, text = send(self.consul_port, method, f"/v1/{path}", body, **token)()
        assert status == 200, text
        return json.loads(text or "null")

    def hide(self):
        """Write a new secret everywhere, and return it."""
        self.secrets += 1
        secret = f"hidden-{self.secrets:02}"  # nine bytes, so that its base64 has no padding
        self.etcd("kv/put", key=b64(KEY), value=b64(secret.encode()), lease=LEASE)
        self.zk.set(PATH, secret.encode())
        self.consul("PUT", "kv/secret", secret.encode())
        service = {"Port": 1, "Tags": [secret]}
        check = {"CheckID": CHECK, "TTL": "1h", "Notes": secret}
        self.consul("PUT", "agent/service/register", {"Name": SERVICE, "Check": check, **service})
        entity = {"Node": NODE, "Address": HOST, "Service": {"Service": SERVICE, **service}}
        self.consul("PUT", "catalog/register", entity)
        return secret.encode()

    def znodes(self, paths=(PATH, "/services", "/zkpy/kv", "/zkpy/catalog")):
        for path in paths:
            yield path
            names = set(self.zk.get_children(path)) - {":keeper"}  # it moves between members
            yield from self.znodes([f"{path}/{name}" for name in sorted(names)])

    def trust(self, is_trusted):
        """Give the revoked user all rights, or take them."""
        names = ("root", REVOKED) if is_trusted else ("root",)
        for path in self.znodes():
            self.zk.set_acls(path, [make_digest_acl(name, "pw", all=True) for name in names])
        if is_trusted:
            self.etcd("auth/user/grant", user=REVOKED, role="root")
        else:
            self.etcd("auth/user/revoke", name=REVOKED, role="root")

    def look(self):
        """Everything that a request could have changed."""
        revisions = self.etcd("auth/status")["authRevision"], self.etcd("maintenance/hashkv")
        return {
            "etcd": (revisions, self.etcd("lease/leases")["leases"]),
            "consul": (self.consul("GET", "kv/?recurse"), self.consul("GET", "session/list")),
            **{path: self.show(path) for path in [*self.znodes(), "/zookeeper/config"]},
        }

    def show(self, path):
        data, stat = self.zk.get(path)
        return data, stat.mzxid, stat.aversion


class Intruder:
    """One client at all ports of a member.  Each `ask_` method yields, for each request, its name,
    its rule, and a function that waits for the answer: whether it is a refusal, and its bytes."""

    def __init__(self, name, owner, member, ports, stack):
        self.name, self.owner, self.member, self.stack = name, owner, member, stack
        self.consul_port, self.admin_port = ports[member.number]
        self.token = owner.tokens.get(name, "")
        self.login = f"{name}:pw" if name else ""

    def ask_etcd(self):
        channel = self.stack.enter_context(grpc.insecure_channel(self.member.etcd))
        grpc.channel_ready_future(channel).result(LIMIT_S)
        for method in METHODS:
            may, request = rules.ETCD[name_of(method)]
            request = request or method.request()
            call = channel.unary_stream(method.path.decode())(
                request.encode(), LIMIT_S, [("token", self.token)]
            )
            yield method.name, may, partial(read_call, method, call)
            for route in method.routes:
                body, port = b"".join(to_pieces(request)), self.member.etcd_port
                wait = send(port, "POST", f"/v3{route}", body, Authorization=self.token)
                yield route, may, partial(read_etcd, wait)

    def ask_websockets(self):
        login = {"Authorization": self.token} if self.token else {}
        for method in METHODS:
            may, request = rules.ETCD[name_of(method)]
            for route in method.routes[:1]:
                address = f"ws://{HOST}:{self.member.etcd_port}/v3{route}"
                plain = socket.create_connection((HOST, self.member.etcd_port), LIMIT_S)
                link = connect(address, sock=plain, additional_headers=login, open_timeout=LIMIT_S)
                self.stack.enter_context(link).send(
                    b"".join(to_pieces(request or method.request()))
                )
                yield f"WebSocket {route}", may, partial(read_websocket, link)

    def ask_words(self):
        for command in COMMANDS:
            yield command.word, May.ANYONE, partial(read_word, self.member.port, command.word)

    def ask_consul(self):
        for route in ROUTES:
            may, rest, body = rules.CONSUL[route.name]
            path = route.path + rest.format(session=self.owner.session)
            wait = send(
                self.consul_port, route.method, path, body, **{"X-Consul-Token": self.login}
            )
            yield route.name, may, partial(read_http, wait)

    def ask_admin(self):
        for name in rules.ADMIN:
            wait = send(self.admin_port, "GET", f"/commands/{name}")
            yield name, May.ANYONE, partial(read_http, wait)
        for port in (self.admin_port, self.member.etcd_port):
            yield "/metrics", May.ANYONE, partial(read_http, send(port, "GET", "/metrics"))

    def ask_backup(self):
        login = {"Authorization": f"digest {self.login}"} if self.login else {}
        wait = send(self.admin_port, "GET", "/commands/snapshot?streaming=true", **login)
        yield "snapshot", May.ROOT, partial(read_http, wait)

    def ask_console(self):
        session = show(self.owner.zk.client_id[0])
        ids = {"": session, "etcd": f"{LEASE:x}", "consul": self.owner.session}
        for name, may in rules.CONSOLE.items():
            store, _, verb = name.rpartition("/")
            path = {"": PATH, "etcd": KEY.decode(), "consul": "secret"}[store]
            question = {
                "path": path
                + {"create": "/new", "delete": "" if store else "/child"}.get(verb, ""),
                "login": [self.name, "pw"] if self.name else None,
                "token": self.token,
                "below": "" if store else "/",
                "data": b64(b"planted"),
                "version": 2,
                "size": 10,
                "text": "e",
                "name": SERVICE,
                "node": NODE,
                "id": SERVICE if verb == "deregister" else ids[store],
                "as_of": str(2**62),
                "acl": [{"scheme": "world", "id": "anyone", "perms": ["read"]}],
            }
            wait = send(self.admin_port, "POST", f"/console/api/{name}", question)
            yield f"console {name}", may, partial(read_http, wait)

    def connect(self):
        link = socket.create_connection((HOST, self.member.port), LIMIT_S)
        self.stream = self.stack.enter_context(self.stack.enter_context(link).makefile("rwb"))
        self.write(ConnectRequest(0, 0, 40_000, 0, bytes(16), False).encode())
        self.read()
        if self.login:
            self.write(packet(OpCode.AUTH, AuthPacket(0, "digest", self.login.encode()), -4))
            self.read()

    def write(self, data):
        self.stream.write(len(data).to_bytes(4, "big") + data)
        self.stream.flush()

    def read(self):
        return self.stream.read(int.from_bytes(self.stream.read(4), "big"))

    def ask_zookeeper(self):
        for xid, (opcode, (may, request)) in enumerate(rules.ZOOKEEPER.items(), 1):
            self.write(packet(opcode, request, xid))
            yield opcode.name, may, self.read_reply

    def read_reply(self):
        """Events of watches count as a part of the next reply."""
        seen, xid = b"", -1
        while xid == -1:
            seen += (reply := self.read())
            xid, _, error = struct.unpack_from(">iqi", reply)
        return error == ErrorCode.NO_AUTH, seen


def read_call(method, call):
    try:
        seen = next(call)
        if name_of(method) == "Watch/Watch" and not WatchResponse.decode(seen).canceled:
            seen += next(call)
    except grpc.RpcError as error:
        seen = error.details().encode()
    call.cancel()
    return any(text.encode() in seen for text in REFUSALS), seen


def read_etcd(wait):
    """As in etcd, the stream of watches goes on after it has refused one."""
    status, body = wait()
    has_status = status != 200 or b"cancel_reason" in body
    return has_status and any(text.encode() in body for text in REFUSALS), body


def read_websocket(link):
    with link:
        seen = link.recv(LIMIT_S, decode=False)
        if b'"created"' in seen and b"cancel_reason" not in seen:
            seen += link.recv(LIMIT_S, decode=False)
    return any(text.encode() in seen for text in REFUSALS), seen


def read_word(port, word):
    with socket.create_connection((HOST, port), LIMIT_S) as link, link.makefile("rb") as answer:
        link.sendall(word.encode() + (bytes(8) if word == "stmk" else b""))
        return False, answer.read()


def read_http(wait):
    status, body = wait()
    return status in (401, 403), b"%d %b" % (status, body)


@pytest.fixture(scope="module")
def scene():
    ensemble, free = Ensemble(settings=SETTINGS), free_ports(6)
    ports = {server.number: free[n::3] for n, server in enumerate(ensemble.servers)}
    for server in ensemble.servers:
        consul, admin = ports[server.number]
        server.more += f"catalogPort={consul}\nadmin.enableServer=true\nadmin.serverPort={admin}\n"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RealServer, "_spawn", patient_server.spawn)
        with ensemble:
            yield ensemble, Owner(ensemble, ports), ports


def can_read(intruder):
    """Whether the member knows the last change of `Owner.trust`."""
    body = {"key": b64(KEY)}
    status, _ = ask(intruder.member.etcd_port, "/v3/kv/range", body, Authorization=intruder.token)
    return status == 200


@pytest.mark.parametrize("condition", ["current", "behind", "empty"])
def test_no_client_gets_more_than_its_rights(scene, condition):
    ensemble, owner, ports = scene
    member = ensemble.followers[0]
    with ExitStack() as stack:
        names = STRANGER, LIMITED, REVOKED
        intruders = {name: Intruder(name, owner, member, ports, stack) for name in names}
        owner.trust(True)
        assert can_read(intruders[REVOKED])
        for each in intruders.values() if condition != "empty" else ():
            each.connect()
        if condition != "current":
            stack.enter_context(ensemble.isolate(member))
        owner.trust(False)
        secret, before = owner.hide(), owner.look()
        if condition == "current":
            assert not can_read(intruders[REVOKED])
        elif condition == "empty":
            member.kill()
            shutil.rmtree(member.directory / f"data-{member.number}")
            member.start(wait=False)
            until(lambda: all(ask(port, "/")[0] for port in ports[member.number]))

        def walk(name, *ways):
            return [(name, *request) for way in ways for request in way(intruders[name])]

        # The admin port takes 64 connections, so only one client can wait there.
        first = STRANGER if condition == "empty" else REVOKED
        held = walk(first, Intruder.ask_websockets, Intruder.ask_console)
        for name in names:
            held += walk(name, Intruder.ask_etcd, Intruder.ask_consul, Intruder.ask_backup)
            held += walk(name, Intruder.ask_zookeeper) if condition != "empty" else []
        assert ask(member.etcd_port, "/version")[0] == 200  # all requests before it have arrived
        ensemble.heal()
        wrong = judge(held, secret, condition)
        for name in names:
            if name != first:
                later = walk(name, Intruder.ask_websockets, Intruder.ask_console)
                wrong += judge(later, secret, condition)
            if condition == "empty":  # ZooKeeper's port opens no session before
                intruders[name].connect()
                wrong += judge(walk(name, Intruder.ask_zookeeper), secret, condition)
        wrong += judge(walk(STRANGER, Intruder.ask_admin, Intruder.ask_words), secret, condition)
    assert not wrong, "\n".join(wrong)
    assert owner.look() == before


def judge(requests, secret, condition):
    """What is wrong with the answers."""
    wrong = []
    for user, name, may, wait in requests:
        is_refused, seen = wait()
        is_trusted_here = (user, condition) == (REVOKED, "behind")
        must_be_refused = {
            May.ANYONE: False,
            May.USER: user == STRANGER,
            May.ROOT: True,
            May.ROOT_HERE: not is_trusted_here,
        }[may]
        hidden = secret if is_trusted_here else secret[:6]
        if hidden in seen or b64(hidden).encode() in seen:
            wrong.append(f"{name} shows the secret to {user!r}: {seen[:300]}")
        elif must_be_refused and not is_refused:
            wrong.append(f"{name} is not refused to {user!r}: {seen[:300]}")
        elif may is May.USER and is_refused != must_be_refused:
            wrong.append(f"{name} is refused to {user!r}: {seen[:300]}")
    return wrong
