"""What a member does when the membership in its log changes."""

import asyncio
import socket
import threading
from contextlib import asynccontextmanager

import pytest

from tests.server.members.wired import HOST, logged
from zkpy.base.membership import parse_configuration
from zkpy.config import load
from zkpy.server.members import reconfig
from zkpy.server.members.addresses import Directory
from zkpy.server.members.reconfig import MembershipWatch
from zkpy.zab.quorum import VoterSet

LOOPS = ["uvloop"]
ONE, TWO, THREE = (f"server.{n}=127.0.0.{n}:1:2:participant;127.0.0.{n}:10" for n in (1, 2, 3))
BOTH, ALL = f"{ONE}\n{TWO}", f"{ONE}\n{TWO}\n{THREE}"
CHANGING = "reconfigEnabled=true"


class Watching:
    """No socket is opened: `clients` has the addresses that would be bound."""

    def __init__(self, directory, lines):
        (directory / "myid").write_text("1")
        (directory / "members").write_text(f"{BOTH}\n")
        members = f"dynamicConfigFile={directory}/members" if "dynamic" in lines else BOTH
        text = "\n".join([f"dataDir={directory}", members, *lines.replace("dynamic", "").split()])
        (directory / "zoo.cfg").write_text(text)
        config = load(str(directory / "zoo.cfg"))
        self.directory = Directory(config.servers, 1)
        self.watch = MembershipWatch(config, 1, self.directory)
        self.clients, self.moved = [], []
        self.watch.move_clients, self.watch.move_ports = self.clients.append, self.moved.append

    async def follow(self, applied, newest=None):
        self.watch.follow(applied, newest or applied)
        await asyncio.wrap_future(self.watch._writer.submit(int))
        await asyncio.sleep(0)


@pytest.fixture
def watching(tmp_path, monkeypatch):
    monkeypatch.setattr(reconfig, "bind", lambda address: (address.host, address.port))

    @asynccontextmanager
    async def watch(lines=CHANGING):
        it = Watching(tmp_path, lines)
        yield it
        it.watch.stop()

    return watch


def at_port(port, version, host=HOST):
    return logged(f"server.1=127.0.0.1:1:2:participant;{host}:{port}\n{TWO}", version)


async def test_a_proposed_member_is_reachable_and_a_committed_one_is_written(watching, tmp_path):
    def written():
        return sorted(each.suffix for each in tmp_path.glob("zoo.cfg.dynamic.*"))

    async with watching() as it:
        first, second = logged(BOTH, 5), logged(ALL, 6)
        await it.follow(first)
        assert (3 in it.directory, written(), it.moved) == (False, [".5"], [])
        await it.follow(first, second)
        assert (3 in it.directory, written(), it.moved) == (True, [".5"], [])
        await it.follow(second)
        await it.follow(second)
        assert (written(), [each.server_id for each in it.moved]) == ([".5", ".6"], [1])
        await it.follow(logged(TWO, 7))
        assert 3 not in it.directory and len(it.moved) == 1, "this server has been removed"


async def test_without_reconfig_the_files_have_the_addresses(watching, tmp_path):
    async with watching("") as it:
        for version in (5, 6):
            await it.follow(logged(ALL.replace(":10", ":11"), version))
        assert 3 not in it.directory and it.clients == it.moved == []
        assert not any(tmp_path.glob("zoo.cfg.*"))


async def test_the_addresses_that_another_member_names_are_tried_after_those_in_the_log(watching):
    async with watching() as it:
        it.watch.hear_of(parse_configuration("server.3=127.0.0.9:1:2"))
        assert it.directory.is_at(3, "127.0.0.9")
        await it.follow(logged(ALL))
        assert [place[1][0] for place in it.directory.quorum(3)] == ["127.0.0.3", "127.0.0.9"]


@pytest.mark.parametrize(
    ("lines", "at_start", "later"),
    [
        ("", 1, 1),
        (CHANGING, 1, 1),
        (f"{CHANGING} dynamic", 1, 0),
        ("dynamic", 1, 1),
        (f"{CHANGING} etcdManagesMembers=true etcdPort=99", 0, 0),
    ],
)
async def test_files_that_differ_from_the_log_are_warned_of_once_for_each_version(
    watching, caplog, lines, at_start, later
):
    async with watching(lines) as it:
        for version, count in ((5, at_start), (5, 0), (6, later)):
            caplog.clear()
            await it.follow(logged(ALL, version))
            assert len(caplog.messages) == count
            assert ("`zkpy reconfig`" in caplog.text) == bool(count and CHANGING in lines)


async def test_files_are_not_compared_with_a_set_that_is_not_settled(watching, caplog):
    async with watching("") as it:
        more = logged(ALL, 6)
        await it.follow(logged(BOTH, 5))
        await it.follow(logged(ALL, 0))
        await it.follow(more, logged(BOTH, 7))
        await it.follow(more.join(more.members, more.note).at(8))
    assert caplog.messages == []


async def test_at_a_start_the_files_decide_on_the_client_port(watching, caplog):
    async with watching() as it:
        await it.follow(at_port(11, 5))
        await it.follow(at_port(11, 6))
        assert it.clients == []
        (said,) = caplog.messages
        assert said.startswith("clients are told port 11 for this server")
        await it.follow(at_port(10, 7))
        assert it.clients == [], "it listens there already"


@pytest.mark.parametrize("lines", [CHANGING, f"{CHANGING} dynamic"])
async def test_clients_are_served_where_a_reconfig_says(watching, caplog, lines):
    async with watching(lines) as it:
        await it.follow(at_port(10, 5))
        await it.follow(at_port(11, 6, "127.0.0.7"))
        await it.follow(at_port(10, 7, "0.0.0.0"))
        await it.follow(logged(f"server.1=127.0.0.1:1:2\n{TWO}", 8))
        await it.follow(VoterSet.of([1, 2]).at(9))
        assert it.clients == [("127.0.0.7", 11), ("127.0.0.7", 10)], "no address is opened wider"
    assert caplog.text.count("changed the client port to 11") == ("dynamic" not in lines)


async def test_the_old_client_port_stays_if_the_new_one_is_taken(watching, monkeypatch, caplog):
    monkeypatch.undo()
    with socket.create_server((HOST, 0)) as taken:
        async with watching(f"{CHANGING} dynamic") as it:
            await it.follow(at_port(10, 5))
            await it.follow(at_port(taken.getsockname()[1], 6))
    assert it.clients == [] and "The old port stays open" in caplog.text


async def test_a_server_without_a_plain_client_port_opens_none(watching):
    async with watching() as it:
        it.watch._client = None
        for port in (10, 11):
            await it.follow(at_port(port, port))
        assert it.clients == []


async def test_a_pass_that_changes_no_member_causes_no_look_up(watching):
    async with watching() as it:
        await it.follow(voters := logged(BOTH))
        it.directory.update = None
        await it.follow(voters)


async def test_a_stop_waits_for_no_disk_and_ends_the_writer(watching):
    disk = threading.Event()
    async with watching() as it:
        writing = it.watch._writer.submit(disk.wait, 25)
    assert not writing.done()
    disk.set()
    with pytest.raises(RuntimeError):
        it.watch._writer.submit(int)
