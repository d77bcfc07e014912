"""The key that signs health checks stays secret, or is replaced."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.consul.trees import Tree
from tests.server.consul.test_catalog import is_passing, is_refused, serving, target
from zkpy.consul.catalog import definitions
from zkpy.consul.catalog.changes import OPEN
from zkpy.consul.catalog.check_signatures import ABOVE, NOBODY, PATH, find_key, find_trusted_key
from zkpy.replica.leader import consul_znodes
from zkpy.server.consul.signing_key import SigningKey, plan_replacement
from zkpy.server.in_process_client import SUPER, InProcessClient
from zkpy.wire.codes import KeeperState, OpCode
from zkpy.wire.records import SetACLRequest

LOOPS = ["uvloop"]


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(definitions, "INTERVAL_MIN_MS", 10)


async def as_superuser(port, opcode, body):
    client = InProcessClient(port.driver, "test", identities=SUPER)
    try:
        return await client.request(opcode, body)
    finally:
        client.close()


async def register(port, there):
    check = {"TCP": f"127.0.0.1:{there.port}", "Interval": "10ms"}
    await port.register(ID="a", Check=check)
    await port.until(lambda: is_passing(port))


async def test_not_even_the_superuser_changes_the_acl_of_the_key(tmp_path):
    async with target() as there, serving(tmp_path) as port:
        await register(port, there)
        tree = port.replica.state.tree
        key = find_trusted_key(tree)
        for path in ("/zkpy", ABOVE, PATH):
            await as_superuser(port, OpCode.SET_ACL, SetACLRequest(path, OPEN, -1))
        assert find_trusted_key(tree) == key != b""


@pytest.mark.patches
@pytest.mark.parametrize("path", [ABOVE, PATH])
@pytest.mark.parametrize("acl", [OPEN, list(NOBODY)], ids=["open", "repaired"])
async def test_a_key_whose_acl_was_changed_is_replaced(tmp_path, monkeypatch, caplog, path, acl):
    monkeypatch.setattr(consul_znodes, "keeps_acl", lambda path, acl: False)  # as in 0.2.0
    async with target() as there, serving(tmp_path) as port:
        await register(port, there)
        tree = port.replica.state.tree
        old, late = find_key(tree), plan_replacement(tree, b"of a slower member")
        await as_superuser(port, OpCode.SET_ACL, SetACLRequest(path, acl, -1))
        await port.until(lambda: is_refused(port))
        new = find_trusted_key(tree)
        assert new not in (b"", old)
        assert f"{PATH} is replaced" in caplog.text
        await as_superuser(port, OpCode.MULTI, late)
        assert find_trusted_key(tree) == new
        await register(port, there)


async def test_a_server_that_checks_no_acls_makes_no_key(tmp_path):
    async with serving(tmp_path, "skipACL=yes") as port:
        await port.register(ID="a")
        assert not port.has(PATH)


class Watch:
    """The tree of a member, and its client.  Another member may be faster at a request."""

    def __init__(self, state=KeeperState.SYNC_CONNECTED, meanwhile=lambda tree: None):
        self.built, self.asked, self._meanwhile = Tree(), [], meanwhile
        self.tree, self.client = self.built.data, Mock(state=state, request=self.request)

    async def request(self, opcode, body):
        self.asked.append(opcode)
        await asyncio.sleep(0)
        self._meanwhile(self.built)
        operations = body.ops if opcode == OpCode.MULTI else [(opcode, body)]
        for _, each in operations:
            if each.path not in self.tree.nodes:
                self.built.create(each.path, each.data, acl=tuple(each.acl))


def plant_key(tree):
    for path in (ABOVE, PATH):
        tree.create(path, b"theirs", acl=NOBODY)


@pytest.mark.parametrize("has_top", [False, True])
async def test_checks_that_come_together_make_one_key_without_a_warning(caplog, has_top):
    watch = Watch()
    if has_top:
        watch.built.create("/zkpy")
    key = SigningKey(watch, is_secret=True)
    one, other = await asyncio.gather(key.find(), key.find())
    assert one == other == await key.find() != b""
    assert watch.asked == [OpCode.CREATE, OpCode.MULTI][has_top:] and caplog.messages == []
    assert await SigningKey(watch, is_secret=False).find() == b"", "every client could read it"


async def test_no_key_is_made_without_a_leader_or_after_that_of_another_member():
    watch = Watch(KeeperState.DISCONNECTED)
    assert await SigningKey(watch, is_secret=True).find() == b"" and watch.asked == []
    watch = Watch(meanwhile=plant_key)
    assert await SigningKey(watch, is_secret=True).find() == b"theirs"
    assert watch.asked == [OpCode.CREATE]
