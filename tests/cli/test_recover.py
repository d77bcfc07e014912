"""`zkpy recover`: lost majorities and lost identity records."""

import re
import shutil
import signal
from contextlib import contextmanager
from functools import partial

import pytest
from click.testing import CliRunner
from kazoo.client import KazooClient

from tests.server.processes import CHANGING, LIMIT_S, Member, Members, is_told, member_ports
from zkpy.cli.main import zkpy


@pytest.fixture
def members(tmp_path):
    members = Members(tmp_path, 3, more=CHANGING)
    try:
        members.start()
        yield members
    finally:
        members.end()


@contextmanager
def connected(member):
    client = KazooClient(member.hosts)
    client.start(LIMIT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def recover(member, *words):
    return CliRunner().invoke(zkpy, ["recover", str(member.config), *words])


def test_one_member_continues_when_the_majority_is_lost(members):
    left, wiped, _ = members.all
    client = members.connect(left.hosts)  # through this member, so that it has the data
    client.create("/kept", b"v")
    client.stop()
    refused = recover(left, "--accept-loss")
    assert refused.exit_code == 1 and "is in use by another server" in refused.output
    for each in members.all:
        each.end(signal.SIGTERM)
    shutil.rmtree(wiped.data)

    looked = recover(left)
    assert looked.exit_code == 1 and "Nothing was changed" in looked.output
    assert re.search(r"^server 1: last zxid 0x\w+, .* voters so far 1 2 3$", looked.output, re.M)
    done = recover(left, "--accept-loss")
    assert done.exit_code == 0, done.output
    assert "server.2 server.3 with EMPTY data directories" in done.output
    left.start()
    left.until_serving()
    alone = members.connect(left.hosts)
    assert alone.get("/kept")[0] == b"v"
    alone.create("/more")
    assert alone.get("/zookeeper/config")[0].decode().count("server.") == 1

    # Another member joins with an empty directory; `reconfig --add` would give it a vote.
    wiped.write_files(wiped.config.read_text().partition("clientPortAddress=127.0.0.1\n")[2])
    wiped.start()
    wiped.until(partial(is_told, "not in the configuration"))


@pytest.mark.parametrize("damaged", [False, True])
def test_a_lost_identity_file_is_rebuilt_from_the_log(tmp_path, damaged):
    """Cleaners of /tmp remove files that were not written for days, and leave the log."""
    server = Member(1, tmp_path, member_ports(1)[0])
    server.write_files("")
    identity = server.data / "identity"
    serving = partial(is_told, "serving on")
    server.start()
    try:
        server.until(serving)
        with connected(server) as client:
            client.create("/kept", b"v")
        server.end()
        identity.write_bytes(b"x") if damaged else identity.unlink()
        server.start()
        assert server.until_ended() == 1
        assert f"`zkpy recover {server.config}` rebuilds it" in "".join(server.lines)
        looked = recover(server)
        assert looked.exit_code == 1 and "Nothing was changed" in looked.output
        assert "on the assumption that this is server 1, with these voters" in looked.output
        assert "data of the other members is given up" not in looked.output
        assert identity.exists() is damaged
        assert recover(server, "--accept-loss").exit_code == 0
        server.start()
        server.until(serving)
        with connected(server) as client:
            assert client.get("/kept")[0] == b"v"
    finally:
        server.end()


def images(server):
    return [path.name for path in server.data.glob("gen-*/image.*") if path.suffix != ".tmp"]


@pytest.mark.parametrize("has_later_snapshot", [False, True])
def test_a_spoiled_end_of_the_log_is_cut_off_only_if_the_operator_accepts_the_loss(
    tmp_path, has_later_snapshot
):
    server = Member(1, tmp_path, member_ports(1)[0])
    server.write_files("snapCount=2\n" if has_later_snapshot else "")
    serving = partial(is_told, "serving on")
    server.start()
    try:
        server.until(serving)
        with connected(server) as client:
            for path in ("/kept", "/lost", "/later"):
                client.create(path)
            wanted = f"image.{client.exists('/later').czxid:016x}"
            while has_later_snapshot and wanted > max(images(server), default=""):
                client.set("/kept", b"")
        server.end()
        (log,) = server.data.glob("gen-*/log.*")
        with log.open("r+b") as file:
            written = file.read().rstrip(b"\0")
            file.seek(start := written.index(b"/lost"))
            file.write(b"\xff" * (len(written) - start))
        spoiled, mode = log.read_bytes(), log.stat().st_mode
        server.start()
        assert server.until_ended() == 1
        assert f"end of the log by `zkpy recover {server.config}`" in "".join(server.lines)
        looked = recover(server)
        assert looked.exit_code == 1 and "may have been acknowledged" in looked.output
        assert log.read_bytes() == spoiled
        assert recover(server, "--accept-loss").exit_code == 0
        (copy,) = server.data.glob("spoiled-*")
        assert copy.read_bytes() == spoiled and copy.stat().st_mode == mode
        server.start()
        server.until(serving)
        with connected(server) as client:
            saved = {"lost", "later"} if has_later_snapshot else set()
            assert set(client.get_children("/")) == {"kept", "zookeeper", *saved}
            client.create("/new")
    finally:
        server.end()


def test_recover_takes_a_data_directory_instead_of_zoo_cfg(tmp_path):
    missing = CliRunner().invoke(zkpy, ["recover", "--data-dir", str(tmp_path / "none")])
    assert missing.exit_code == 1 and f"{tmp_path / 'none'}: no such directory" in missing.output


def test_recover_refuses_a_directory_without_data(tmp_path):
    config = tmp_path / "zoo.cfg"
    config.write_text(f"dataDir={tmp_path / 'data'}\nclientPort=1\n")
    missing = CliRunner().invoke(zkpy, ["recover", str(config), "--accept-loss"])
    assert missing.exit_code == 1 and f"{tmp_path / 'data'}: no such directory" in missing.output
    assert not (tmp_path / "data").exists()
    (tmp_path / "data").mkdir()
    blank = CliRunner().invoke(zkpy, ["recover", str(config), "--accept-loss"])
    assert blank.exit_code == 1 and "holds no data of a member" in blank.output
    none = CliRunner().invoke(zkpy, ["recover", str(tmp_path / "none")])
    assert none.exit_code == 1 and "cannot read the file" in none.output
