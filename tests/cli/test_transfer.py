"""`zkpy import` and `zkpy export`: from ZooKeeper's files to running servers, and back."""

import base64
import json
import shutil
import signal

import pytest
from click.testing import CliRunner
from kazoo.client import KazooClient

from tests.offline.zookeeper_files.histories import History
from tests.offline.zookeeper_files.test_golden import PASSWORD, SESSION, TESTDATA
from tests.pages import commands
from tests.server.processes import LIMIT_S, Members
from zkpy import config as configs
from zkpy.base.errors import ConfigError, StorageError
from zkpy.cli.main import zkpy
from zkpy.offline import keys_file
from zkpy.offline.migrate import Source, has_data, switch
from zkpy.offline.zookeeper_files.directory import load
from zkpy.offline.zookeeper_files.records import StoredEntry, StoredStat, acl_of
from zkpy.offline.zookeeper_files.snapshot import write_snapshot
from zkpy.offline.zookeeper_files.tree import Node, Tree
from zkpy.state.lifetimes import is_ttl

TREE = json.loads((TESTDATA / "tree.json").read_text())
EPHEMERALS = [path for path, (_, stat, _) in TREE.items() if stat[7] == SESSION]


@pytest.fixture
def members(tmp_path):
    members = Members(tmp_path, 3, more="db.autocreate=false")
    try:
        yield members
    finally:
        members.end()


def run(command, member, *words):
    return CliRunner().invoke(zkpy, [command, str(member.config), *words])


def test_data_of_zookeeper_is_imported_and_exported_again(members, tmp_path):
    seed, other, _ = members.all
    looked = run("import", seed, "--from", str(TESTDATA), "--dry-run")
    assert looked.exit_code == 0 and looked.output.endswith("6 sessions, epoch 0, last zxid 0x81\n")
    done = run("import", seed, "--from", str(TESTDATA))
    assert done.exit_code == 0, done.output
    assert "snapshot.47 and 58 later transactions" in done.output
    assert "71 znodes, 6 sessions, as of zxid 0x81." in done.output
    seed.start()
    seed.until_serving()
    identity = (SESSION, base64.b64decode(PASSWORD))
    client = KazooClient(seed.hosts, timeout=40.0, client_id=identity)
    client.start(LIMIT_S)
    try:
        assert client.client_id == identity, "its session goes on"
        for path in EPHEMERALS:
            assert client.exists(path).owner_session_id == SESSION
        client.create("/later", b"v")
    finally:
        client.stop()  # which ends the session
        client.close()
    other.start()
    other.until_serving()
    learned = members.connect(other.hosts)
    assert learned.get("/later")[0] == b"v"
    assert not [path for path in EPHEMERALS if learned.exists(path)]
    for each in (other, seed):
        each.end(signal.SIGTERM)

    back = tmp_path / "back"
    done = run("export", seed, "--to", str(back))
    assert done.exit_code == 0, done.output
    tree = load(str(back), without_logs=True).tree
    assert not tree.sessions
    kept = {path for path, (_, stat, _) in TREE.items() if not stat[7]} | {"/later"}
    assert set(tree.nodes) == kept
    assert (back / "version-2" / "currentEpoch").read_text() == str(tree.zxid >> 32)
    assert run("export", other, "--to", str(tmp_path / "again")).exit_code == 0
    (tmp_path / "again" / "version-2" / "currentEpoch").unlink()
    again = load(str(tmp_path / "again"), without_logs=True)
    assert again.current_epoch == again.tree.zxid >> 32 > 0
    assert set(again.tree.nodes) == kept


def test_an_export_beside_a_running_server_is_a_backup(members, tmp_path):
    """The log has several files, and the newest snapshot is in the midst of them."""
    member, other, _ = members.all
    with member.config.open("a") as config:
        config.write("snapCount=40\npreAllocSize=64\n")
    assert run("import", member, "--from", str(TESTDATA)).exit_code == 0
    member.start()
    member.until_serving()
    client = members.connect(member.hosts)
    for number in range(150):
        client.create(f"/later-{number}", b"x" * 1000)
    backup = tmp_path / "backup"
    done = run("export", member, "--to", str(backup))
    assert done.exit_code == 0, done.output
    assert len(list(member.data.glob("gen-*/image.*"))) > 1
    assert len(list(member.data.glob("gen-*/log.0*"))) > 1
    assert client.get("/later-149")[0] == b"x" * 1000, "the server goes on"
    member.end()  # another seed would not serve beside it
    done = run("import", other, "--from", str(backup), "--without-logs")
    assert done.exit_code == 0, done.output
    other.start()
    other.until_serving()
    names = members.connect(other.hosts).get_children("/")
    assert sum(name.startswith("later-") for name in names) == 150


def test_end_sessions_deletes_their_ephemerals(members):
    done = run("import", members.all[0], "--from", str(TESTDATA), "--end-sessions")
    assert done.exit_code == 0, done.output
    ended = sum(stat[7] != 0 for _, stat, _ in TREE.values())
    left = len(TREE) - ended
    said = f"{left} znodes, as of zxid 0x81; {ended} ephemeral znodes ended with their sessions."
    assert said in done.output


def test_an_export_needs_no_identity_record(members, tmp_path):
    member = members.all[0]
    assert run("import", member, "--from", str(TESTDATA)).exit_code == 0
    (member.data / "identity").unlink()
    done = run("export", member, "--to", str(tmp_path / "back"))
    assert done.exit_code == 0, done.output
    assert load(str(tmp_path / "back"), without_logs=True).tree.zxid == 0x81
    assert not (member.data / "identity").exists(), "it only reads"


def test_import_and_export_never_overwrite_data(members, tmp_path):
    member = members.all[0]
    assert run("import", member, "--from", str(TESTDATA)).exit_code == 0
    refused = run("import", member, "--from", str(TESTDATA))
    assert refused.exit_code == 1 and "nothing was changed" in refused.output
    assert run("export", member, "--to", str(tmp_path / "out")).exit_code == 0
    refused = run("export", member, "--to", str(tmp_path / "out"))
    assert refused.exit_code == 1 and "exists already" in refused.output


def test_an_import_that_fails_before_it_writes_leaves_no_mark(members, monkeypatch):
    def refuse(tree):
        raise StorageError("not this one")

    monkeypatch.setattr(keys_file, "to_state", refuse)
    member = members.all[0]
    refused = run("import", member, "--from", str(TESTDATA))
    assert refused.exit_code == 1 and "not this one" in refused.output
    assert not (member.data / "importing").exists()


def test_import_and_export_name_the_reason_for_a_refusal(members, tmp_path):
    member = members.all[0]
    for words, said in (
        (("import", "--from", str(tmp_path / "none")), "no directory version-2"),
        (("export", "--to", str(tmp_path / "out")), "holds no data of a member"),
    ):
        refused = run(words[0], member, *words[1:])
        assert refused.exit_code == 1 and said in refused.output, refused.output
    assert not (tmp_path / "out").exists()
    damaged = tmp_path / "damaged"
    shutil.copytree(TESTDATA / "version-2", damaged / "version-2")
    log = damaged / "version-2" / "log.49"
    log.write_bytes(log.read_bytes().replace(b"/", b"?", 1))
    refused = run("import", member, "--from", str(damaged))
    assert refused.exit_code == 1 and "log.49: the checksum of the entry at byte" in refused.output
    assert not list(member.data.glob("gen-*"))


def test_a_directory_with_zookeepers_data_is_refused_with_advice(members):
    member = members.all[0]
    shutil.copytree(TESTDATA / "version-2", member.data / "version-2")
    refused = run("import", member, "--from", str(TESTDATA))
    assert refused.exit_code == 1 and "let `zkpy import` read this one" in refused.output


def test_the_next_epoch_is_greater_than_those_of_zookeeper(members, tmp_path):
    """ZooKeeper may have begun any epoch that it promised.  The same holds for an export."""
    source = tmp_path / "source"
    shutil.copytree(TESTDATA / "version-2", source / "version-2")
    (source / "version-2" / "acceptedEpoch").write_text("5")
    member = members.all[0]
    assert run("import", member, "--from", str(source)).exit_code == 0
    back = tmp_path / "back"
    assert run("export", member, "--to", str(back)).exit_code == 0
    for name in ("acceptedEpoch", "currentEpoch"):
        assert (back / "version-2" / name).read_text() == "5"
    member.start()
    member.until_serving()
    client = members.connect(member.hosts)
    client.create("/later")
    assert client.get("/later")[1].czxid >> 32 == 6


def test_a_server_does_not_start_after_an_unfinished_import(members):
    member = members.all[0]
    (member.data / "importing").touch()
    member.start()
    assert member.until_ended() == 1
    assert "`zkpy restore` did not finish" in member.text
    assert run("import", member, "--from", str(TESTDATA)).exit_code == 0
    assert not (member.data / "importing").exists()
    member.start()
    member.until_serving()


def test_a_failed_export_can_be_repeated(members, tmp_path):
    member, back = members.all[0], tmp_path / "back"
    run("import", member, "--from", str(TESTDATA))
    (back / "version-2.tmp").mkdir(parents=True)
    (back / "version-2.tmp" / "snapshot.1").touch()
    assert run("export", member, "--to", str(back)).exit_code == 0
    assert [path.name for path in back.iterdir()] == ["version-2"]
    found = sorted(path.name for path in (back / "version-2").iterdir())
    assert found == ["acceptedEpoch", "currentEpoch", "snapshot.81"]


def test_an_export_warns_of_ttl_znodes(members, tmp_path):
    history = History(5)
    while not any(is_ttl(node.stat.owner) for node in history.tree.nodes.values()):
        history.grow(10)
    member = members.all[0]
    done = run("import", member, "--from", write(tmp_path, history.tree), "--without-logs")
    assert done.exit_code == 0, done.output
    done = run("export", member, "--to", str(tmp_path / "back"))
    assert "1 TTL znode: ZooKeeper keeps TTL znodes only with zookeeper.extended" in done.output


def test_an_export_may_have_thousands_of_acls(members, tmp_path):
    tree = Tree.founded()
    tree.zxid = 1
    for number in range(1500):
        acl = acl_of([StoredEntry(31, "digest", b"u%d:x" % number)])
        tree.add(f"/n{number}", Node(b"", acl, StoredStat(1, 1, 1, 1, 0, 0, 0, 0, 1)))
    member = members.all[0]
    source = write(tmp_path, tree)
    assert run("import", member, "--from", source, "--without-logs").exit_code == 0
    done = run("export", member, "--to", str(tmp_path / "back"))
    assert done.exit_code == 0, done.output
    back = load(str(tmp_path / "back"), without_logs=True).tree
    assert {path: back.nodes[path].acl for path in tree.nodes} == {
        path: node.acl for path, node in tree.nodes.items()
    }


def write(tmp_path, tree):
    """A directory with this tree as a snapshot."""
    version = tmp_path / "source" / "version-2"
    version.mkdir(parents=True)
    (version / f"snapshot.{tree.zxid:x}").write_bytes(b"".join(write_snapshot(tree)))
    return str(version.parent)


def test_a_rehearsal_of_the_switch_changes_nothing(members):
    member = members.all[0]
    before = sorted(member.data.iterdir())
    changes = {"/etc/zkpy/zoo.cfg": str(member.config), "/var/lib/zookeeper": str(TESTDATA)}
    (words,) = commands("docs/guides/moving/zookeeper.md", "--dry-run", changes)
    done = CliRunner().invoke(zkpy, words[1:])
    assert done.exit_code == 0, done.output
    assert f"ZooKeeper at {member.hosts} (server 1) is not running" in done.output
    assert "6 sessions" in done.output and done.output.endswith("ok: nothing was changed\n")
    assert sorted(member.data.iterdir()) == before


def test_a_switch_needs_a_zookeeper_that_runs_or_is_known_to_have_stopped(members):
    """Another port in zoo.cfg would hide one that still takes writes."""
    config, source = configs.load(str(members.all[0].config)), Source(str(TESTDATA))
    with pytest.raises(ConfigError, match="add --stopped"):
        switch(config, source, has_stopped=False)
    storage, recovered = switch(config, source, has_stopped=True)(config, None, None)
    storage.close()
    assert recovered.snapshot_zxid == 0x81
    with pytest.raises(ConfigError, match="never served, and may be outdated"):
        has_data(config)
