"""A backup goes only to a caller who may read all of it."""

import asyncio
import hashlib
import io
import tarfile
from unittest.mock import Mock

import pytest

from tests.json_clients import ask
from tests.offline.backups.states import NOW_MS, create, write
from tests.server.all_ports import serving
from zkpy.base.web import Request
from zkpy.config import option_setting, standalone
from zkpy.config.reach import CONSUL, entrances_of
from zkpy.consul.catalog.check_signatures import ABOVE, NOBODY, find_key
from zkpy.consul.errors import Refusal
from zkpy.offline.backups import archive
from zkpy.server.admin.backup_rights import find_protection, replace_secrets
from zkpy.server.admin.backups import Backups
from zkpy.server.boot import build_authenticator
from zkpy.server.listeners import ADMIN, CATALOG
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH
from zkpy.wire.codes import OpCode
from zkpy.wire.etcd import CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest
from zkpy.wire.records import ACL, CreateRequest

SUPERUSER = "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="


async def fetch(clients, credential="", target="/commands/snapshot", **headers):
    if credential:
        headers["Authorization"] = f"digest {credential}"
    return await asyncio.to_thread(ask, clients.ports[ADMIN], "GET", target, None, headers)


async def hide_a_znode(clients):
    request = CreateRequest("/secret", b"", [ACL(31, "auth", "")], 0)
    await clients.zookeeper("ann:pw").request(OpCode.CREATE, request)


async def add_etcds_users(clients):
    await clients.switch_on_etcds_users()


async def sign_a_check(clients):
    check = {"TCP": f"127.0.0.1:{clients.ports[ADMIN]}", "Interval": "1h"}
    await clients.consul("PUT", "agent/service/register", {"Name": "web", "Check": check})


@pytest.mark.parametrize("protect", [hide_a_znode, add_etcds_users, sign_a_check])
async def test_protected_data_goes_to_the_superuser_alone(protect, tmp_path):
    async with serving(tmp_path, SUPERUSER) as clients:
        for _ in range(4):  # more than may be under way at a time
            status, data = await fetch(clients)
            assert status == 200
        await protect(clients)
        for credential in ("", "ann:pw", "root:pw", "super:wrong", "super:\xe4"):
            for target in ("/commands/snapshot", "/commands/snap?stale"):
                status, data = await fetch(clients, credential, target)
                assert status == 403 and data.startswith(b"only the superuser")
            await clients.consul("GET", "snapshot", token=credential, status=403)
        status, data = await fetch(clients, "super:test")
        assert archive.read(data)[0].node_count >= 4


async def test_the_key_that_signs_checks_is_only_in_the_superusers_backup(tmp_path):
    async with serving(tmp_path, SUPERUSER) as clients:
        await clients.consul("GET", "catalog/services")
        trees = [
            archive.read((await fetch(clients, credential))[1])[0].tree
            for credential in ("super:test", "super:test", "")
        ]
        real, same, other = map(find_key, trees)
        assert real == same != other and len(other) == len(real) > 0


async def test_skipping_acls_opens_no_keys_of_etcd(tmp_path):
    async with serving(tmp_path, "skipACL=yes") as clients:
        await clients.switch_on_etcds_users()
        assert (await fetch(clients))[0] == 403
        await clients.consul("GET", "snapshot", status=403)


async def test_consuls_archive_has_the_checksums_that_its_command_verifies(tmp_path):
    async with serving(tmp_path) as clients:
        await clients.consul("PUT", "kv/a", b"1")
        _, data = await asyncio.to_thread(ask, clients.ports[CATALOG], "GET", "/v1/snapshot")
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:gz") as packed:
        files = {each.name: packed.extractfile(each).read() for each in packed}
    sums = [line.split() for line in files.pop("SHA256SUMS").decode().splitlines()]
    assert sums == [[hashlib.sha256(each).hexdigest(), name] for name, each in files.items()]
    assert archive.read(files["state.bin"])[0].keys.count == 1


async def test_a_web_page_gets_no_backup_by_a_name_of_its_own(tmp_path):
    async with serving(tmp_path) as clients:
        assert (await fetch(clients, Host="page.example", Referer="http://page.example/"))[0] == 403


async def test_only_two_backups_are_under_way_at_a_time(tmp_path):
    async with serving(tmp_path) as clients:
        await clients.consul("GET", "catalog/services")
        backups = Backups(config_with(), clients.server.driver, clients.server.driver._core)
        request = Request("GET", "/commands/snapshot", {}, on_loopback=True)
        answers = [await backups.answer_admin(request) for _ in range(3)]
        assert [each.status for each in answers] == [200, 200, 429]
        answers.clear()  # as when their clients leave
        assert (await backups.answer_admin(request)).status == 200


async def test_backups_can_be_switched_off(tmp_path):
    async with serving(tmp_path, SUPERUSER, "admin.snapshot.enabled=false") as clients:
        status, text = await fetch(clients, "super:test")
        assert status == 403 and b"admin.snapshot.enabled" in text


@pytest.mark.parametrize("size", [10, 20_000_000])
async def test_a_restore_is_refused_with_its_cause_at_any_size(tmp_path, size):
    async with serving(tmp_path) as clients:
        for port, *request in (
            (CATALOG, "PUT", "/v1/snapshot"),
            (ADMIN, "POST", "/commands/restore"),
        ):
            status, text = await asyncio.to_thread(ask, clients.ports[port], *request, bytes(size))
            assert status == 501 and b"`zkpy restore`" in text


def test_a_certificate_at_the_admin_server_opens_no_backup_at_consuls_plain_port():
    config = config_with(*ALL_PORTS, "catalogPort=8500", "catalogHttps=false")
    (plain,), state = entrances_of(config, CONSUL), ReplicatedState.founded()
    assert not find_protection(config, state, on_loopback=True)
    assert "certificate" in find_protection(config, state, on_loopback=True, via=plain)


def config_with(*lines):
    return standalone("data", 2181, [*map(option_setting, lines)])


EVERYWHERE = ["clientPortAddress=0.0.0.0", "etcdPort=2379", "etcdAddress=0.0.0.0"]
CERTIFICATES = ["etcdTls=true", "ssl.keyStore.location=a.pem", "ssl.trustStore.location=b.pem"]
ALL_PORTS = ["tls.certFile=a.pem", "tls.caFile=b.pem"]


@pytest.mark.parametrize(
    ("lines", "on_loopback", "why"),
    [
        (["etcdPort=2379"], True, ""),
        (["etcdPort=2379"], False, "ZooKeeper client"),
        (EVERYWHERE, False, ""),
        (EVERYWHERE[:2], False, "etcd client"),
        ([], True, "etcd client"),
        (EVERYWHERE + CERTIFICATES, True, "etcd's port demands a certificate"),
        ([*EVERYWHERE, *ALL_PORTS], False, ""),
        ([*EVERYWHERE, *ALL_PORTS, "admin.needClientAuth=false"], False, "demands a certificate"),
        (["enforce.auth.enabled=true", "enforce.auth.schemes=digest"], True, "authenticate"),
    ],
)
def test_settings_that_protect_data(lines, on_loopback, why):
    state = ReplicatedState.founded()
    write(state, ETCD, PutRequest(key=b"a"))
    found = find_protection(config_with(*lines), state, on_loopback=on_loopback)
    assert why in found and bool(found) == bool(why)


@pytest.mark.parametrize(
    ("acl", "protects"),
    [
        ((ACL(1, "world", "anyone"),), False),
        ((ACL(30, "world", "anyone"),), True),
        ((ACL(31, "ip", "127.0.0.1"),), True),
        ((ACL(1, "world", "anyone"), ACL(31, "digest", "ann:hash")), True),
    ],
)
def test_acls_that_protect_data(acl, protects):
    state = ReplicatedState.founded()
    create(state, "/a", acl=acl)
    assert bool(find_protection(config_with(), state, on_loopback=True)) == protects


def test_a_backup_that_is_never_read_leaves_no_copy_under_way():
    state = ReplicatedState.founded()
    state.tree.nodes.update((f"/{number}-node", b"") for number in range(20_000))
    pieces = archive.pack(state, NOW_MS)
    assert state.tree.nodes._copies
    del pieces
    assert not state.tree.nodes._copies


@pytest.mark.parametrize(
    "requests",
    [
        [LeaseGrantRequest(ID=1, TTL=60)],
        [PutRequest(key=b"a"), DeleteRangeRequest(key=b"a")],
        [PutRequest(key=b"a"), CompactionRequest(revision=2)],
    ],
    ids=["a lease", "history", "a key"],
)
def test_all_that_a_closed_port_has_stored_protects_a_backup(requests):
    state = ReplicatedState.founded()
    for each in requests:
        write(state, ETCD, each)
    if isinstance(requests[-1], CompactionRequest):
        state.keys.get(ETCD).history.clear()  # as after a restore
    assert "etcd client" in find_protection(config_with(), state, on_loopback=True)


@pytest.mark.parametrize(("path", "acl"), [("/a", NOBODY), (ABOVE, (ACL(31, "digest", "a:x"),))])
def test_only_the_members_own_key_is_replaced_instead_of_protected(path, acl):
    state = ReplicatedState.founded()
    create(state, "/zkpy")
    assert replace_secrets(state.tree) == {}
    create(state, path, acl=acl)
    assert find_protection(config_with(), state, on_loopback=True) == "ACLs protect znodes"


class Behind(Backups):
    """A member that learns of etcd's first user only when it catches up."""

    def __init__(self, *lines, zxid=1):
        config, self.state, self.syncs = config_with(*lines), ReplicatedState.founded(), 0
        self.state.zxid = zxid
        options = Mock(authenticator=build_authenticator(config.access))
        ports = entrances_of(config, CONSUL) or [None]
        super().__init__(config, None, Mock(state=self.state, options=options), ports[0])

    async def _catch_up(self):
        self.syncs += 1
        write(self.state, ETCD_AUTH, PutRequest(key=b"users/root"))

    async def ask(self, query="", login="", on_loopback=True):
        headers = {"authorization": login} if login else {}
        return await self.answer_admin(Request("GET", f"/snap?{query}", headers, on_loopback))


async def test_the_state_that_is_sent_decides_and_a_stranger_causes_no_work():
    member = Behind()
    assert ((await member.ask("stale")).status, member.syncs) == (200, 0)
    for _ in range(2):
        answer = await member.ask()
        assert (answer.status, member.syncs) == (403, 1) and b"Define one with" in answer.body
    assert (await member.ask("stale")).status == 403


@pytest.mark.parametrize("more", [[], ["skipACL=yes"]])
async def test_only_the_superusers_password_opens_a_backup_with_etcds_users(more):
    member = Behind(SUPERUSER, *more)
    for login, status in (("digest super:test", 200), ("Basic super:test", 403), ("", 403)):
        answer = await member.ask(login=login)
        assert answer.status == status and (status == 200 or b"Log in as" in answer.body)


async def test_a_superuser_by_sasl_gets_a_backup_unless_all_clients_are_superusers():
    request, root = Request("GET", "/v1/snapshot", {}, True), (("sasl", "root"), ("super", ""))
    assert (await Behind().answer_consul(request, root, is_stale=False)).status == 200
    with pytest.raises(Refusal):
        await Behind("skipACL=yes").answer_consul(request, root, is_stale=False)


async def test_no_backup_goes_out_without_data_to_a_file_or_beyond_the_reach_of_its_ports():
    assert (await Behind(zxid=0).ask("stale")).status == 503
    assert (await Behind().ask("streaming=false")).status == 400
    assert (await Behind().ask("stale", on_loopback=False)).status == 403
    plain = Behind(*ALL_PORTS, "catalogPort=8500", "catalogHttps=false")
    assert (await plain.ask("stale")).status == 403
