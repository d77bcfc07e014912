"""After any refusal, the data directory is byte for byte what it was.

Each command runs on each kind of directory.  Many of those pairs are refused."""

import errno
import os
import shutil
import socket
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.cli.test_etcdutl import URLS, imitate_etcdutl
from tests.etcd.stores import Shape, Store
from tests.offline.test_takeover import Running
from tests.start.test_start_plan import ALL, ALONE, OURS, REMOVED, record
from zkpy.base.effects import (
    CHAIN_START,
    Append,
    DiskBatch,
    Entry,
    EntryKind,
    WriteIdentity,
    chain_next,
)
from zkpy.base.errors import ConfigError, NotYetError, Obstacle, StorageError
from zkpy.base.membership import parse_configuration
from zkpy.cli.etcd import find_start
from zkpy.cli.main import zkpy
from zkpy.cli.migrate import take_over
from zkpy.cli.serve import build_config
from zkpy.offline import migrate
from zkpy.server.members import joining
from zkpy.server.resources import acquire
from zkpy.start.facts import Answer
from zkpy.storage import OsFileSystem, Storage, StorageOptions
from zkpy.storage.fs import OsFile
from zkpy.testing.realserver import free_ports
from zkpy.zab.origin import id_with

DATA = "home/data"
SMALL = "preAllocSize=64"

# --- directories


def leave_data(voters, log_dir=DATA, **changes):
    """A member that was killed during a write: the next start has something to repair."""
    options = StorageOptions(segment_bytes=4096)
    storage, _ = Storage.open(OsFileSystem(), DATA, log_dir, options)
    zxid, kind = 5 << 32 | 1, int(EntryKind.EPOCH)
    entry = Entry(zxid, kind, OURS * 2, chain_next(CHAIN_START, zxid, kind, OURS * 2))
    identity = record(voters)
    with closing(storage):
        steps = [WriteIdentity(replace(identity, **changes)), Append([entry], zxid, 0, 0)]
        storage.execute(DiskBatch(1, steps))
    Path(DATA, "identity.tmp").write_text("half")
    Path(DATA, "lock").write_text("1\n")


def spoil_log():
    (log,) = Path(DATA).glob("gen-*/log.*")
    data = log.read_bytes()
    begin, end = data.index(OURS * 2), len(data.rstrip(b"\0"))
    log.write_bytes(data[:begin] + b"\xff" * (end - begin) + data[end:])


def unpack(**more):
    shutil.copy("saved", "home")
    imitate_etcdutl(Path(DATA), **more)


def leave_notes(cluster_id):
    """What `zkpy etcd` of 0.3.0 writes beside its data."""
    for path in (Path(DATA, "member/wal/zkpy.wal"), Path(DATA, "member/snap/db")):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"This file is no database and no backup.\nCluster: {cluster_id.hex()}\n")
    Path(DATA, "has-member").write_text(cluster_id.hex())


def leave_in_member(voters):
    leave_data(voters)
    os.rename(DATA, "moved")
    os.renames("moved", f"{DATA}/member/snap/db")


def change_member(is_replaced):
    leave_data(ALONE)
    leave_notes(OURS)
    shutil.rmtree(f"{DATA}/member")
    if is_replaced:
        unpack()


def command(*words):
    result = CliRunner().invoke(zkpy, words)
    if result.exit_code:
        assert isinstance(result.exception, SystemExit | ConfigError | StorageError), result
        raise ConfigError(result.output)


DIRECTORIES = {
    "missing": lambda: None,
    "empty": lambda: Path(DATA).mkdir(),
    "of ZooKeeper": lambda: shutil.copytree("old", DATA),
    "of etcd": lambda: unpack(term=2),
    "of etcdutl": unpack,
    "of etcdutl, alone": lambda: unpack(urls={"default": "http://localhost:2380"}),
    "of a single server": lambda: leave_data(ALONE),
    "of a member": lambda: leave_data(ALL),
    "of a removed member": lambda: leave_data(REMOVED),
    "of 0.3.0": lambda: (leave_data(ALL), leave_notes(OURS)),
    "with its data in member": lambda: leave_in_member(ALL),
    "without member": lambda: change_member(is_replaced=False),
    "with another member": lambda: change_member(is_replaced=True),
    "without identity": lambda: (leave_data(ALONE), Path(DATA, "identity").unlink()),
    "with a spoiled log": lambda: (leave_data(ALONE), spoil_log()),
    "of a spoiled founding": lambda: (leave_data(ALL, founding=True), spoil_log()),
    "restored": lambda: command("restore", "one.cfg", "saved"),
    "half filled": lambda: (Path(DATA).mkdir(), Path(DATA, "importing").touch()),
}

# --- commands


def start(config, etcd=None):
    with ExitStack() as stack:
        acquire(config, stack, etcd=etcd).storage.close()


def serve(zoo_cfg, *options):
    start(build_config(zoo_cfg, None, None, options))


def start_etcd(*flags):
    clients = "--listen-client-urls=http://127.0.0.1:0"
    start(*find_start(("--name=b", f"--data-dir={DATA}", f"-D{SMALL}", clients, *flags)))


def start_member(*flags):
    own = f"http://127.0.0.1:{free_ports(1)[0]}"
    start_etcd(f"--initial-cluster=a={URLS['a']},b={own}", *flags)


def start_at_a_taken_port(*flags):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        start_member(f"--listen-client-urls=http://127.0.0.1:{taken.getsockname()[1]}", *flags)


def switch(zoo_cfg):
    config = build_config(zoo_cfg, None, None, ())
    migrate.switch(config, migrate.Source("old"), False)(config, None, None)[0].close()


NO_FILES = ("--listen-client-urls=https://127.0.0.1:0", "--cert-file=no", "--key-file=no")
COMMANDS = {
    "serve": lambda: serve("one.cfg"),
    "serve without autocreate": lambda: serve("one.cfg", "db.autocreate=false"),
    "serve with another id": lambda: serve("one.cfg", "serverId=7"),
    "serve with another log": lambda: serve("one.cfg", "dataLogDir=home/a/log"),
    "etcd without a peer URL": start_etcd,
    "etcd beside another cluster": start_member,
    "etcd, existing": lambda: start_member("--initial-cluster-state=existing"),
    "etcd at a taken port": start_at_a_taken_port,
    "etcd, forced, at a taken port": lambda: start_at_a_taken_port("--force-new-cluster"),
    "etcd, forced, without files": lambda: start_member("--force-new-cluster", *NO_FILES),
    "import": lambda: command("import", "one.cfg", "--from", "old"),
    "import of nothing": lambda: command("import", "one.cfg", "--from", "home"),
    "restore": lambda: command("restore", "one.cfg", "saved"),
    "migrate of data that may be old": lambda: switch("three.cfg"),
    "init": lambda: command("init", "one.cfg"),
    "init --seed": lambda: command("init", "--seed", "one.cfg"),
    "recover, only looking": lambda: command("recover", "one.cfg"),
    "recover": lambda: command("recover", "--accept-loss", "one.cfg"),
}


@pytest.fixture(autouse=True)
def surroundings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(NotYetError, "patience_s", 0)
    other = Answer(parse_configuration("server.9=a:1:1"), 0, id_with(b"others", b""), "theirs")
    monkeypatch.setattr(joining, "ask_for_members", lambda *_: other)
    monkeypatch.setattr(migrate.gc, "freeze", lambda: None)
    for step in ("refuse_if_stopped", "wait"):  # ZooKeeper ends, and others may have later writes
        monkeypatch.setattr(migrate.Switch, step, lambda _: None)
    Running(tmp_path, 1)
    Path("saved").write_bytes(Store(Shape(3, revisions=9)).pack())
    one = f"dataDir={DATA}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{SMALL}\n"
    lines = "".join(f"server.{n}=127.0.0.1:{n}:1{n}\n" for n in (1, 2, 3))
    Path("one.cfg").write_text(f"{one}clientPort=0\n")
    Path("three.cfg").write_text(f"{one}clientPort=9\nserverId=2\n{lines}")


def find_refusal(name):
    try:
        COMMANDS[name]()
    except (ConfigError, StorageError) as why:
        return why
    return None


def read_all():
    return {each: each.is_dir() or each.read_bytes() for each in Path("home").rglob("*")}


@pytest.mark.parametrize("name", COMMANDS)
def test_a_refusal_leaves_the_directory_as_it_was(name):
    refused = []
    for kind, make in DIRECTORIES.items():
        with suppress(FileNotFoundError):
            shutil.rmtree("home")
        Path("home").mkdir()
        make()
        before = read_all()
        why = find_refusal(name)
        after = read_all()
        changed = {each for each in before | after if before.get(each) != after.get(each)}
        assert bool(changed) == (why is None), f"a directory {kind}: {why}: {changed}"
        refused += [kind] * (why is not None)
    assert len(refused) >= 3


@pytest.mark.parametrize("name", [each for each in COMMANDS if each.startswith("etcd")])
def test_each_mistake_in_the_flags_is_found_before_a_conversion(name):
    Path("home").mkdir()
    unpack()
    assert find_refusal(name)
    assert [each.name for each in Path(DATA).iterdir()] == ["member"]


def test_a_restore_that_fills_the_disk_leaves_nothing(monkeypatch):
    write = OsFile.write

    def write_until_full(file, *arguments):
        if "image" in file.path:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(file, *arguments)

    Path("home").mkdir()
    monkeypatch.setattr(OsFile, "write", write_until_full)
    assert find_refusal("restore") and not read_all()


def test_a_stopped_zookeeper_is_not_copied_for_a_port_that_is_taken(monkeypatch):
    Path("home").mkdir()
    monkeypatch.setattr(Obstacle, "patience_s", 0)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        text = Path("one.cfg").read_text()
        Path("one.cfg").write_text(text.replace("Port=0", f"Port={taken.getsockname()[1]}"))
        with pytest.raises(ConfigError, match="in use"):
            take_over("one.cfg", "old", None, True)
    assert not read_all()
