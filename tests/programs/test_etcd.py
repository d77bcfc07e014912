"""etcd's own clients, and others, against zkpy."""

import json
import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests import debian
from tests.bench.etcd import build, start_etcd, start_zkpy
from tests.differential.etcd import compare, compare_users
from tests.etcd import stores
from tests.json_clients import Etcd
from tests.pages import commands, example
from tests.waiting import PATIENT_ETCDCTL, until
from zkpy.etcd.users import lasting_entries
from zkpy.offline.backups.sources import read_backup
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.row import MODIFIED, key_of, number_of
from zkpy.testing import Server
from zkpy.testing.realserver import HOST, free_ports

pytestmark = pytest.mark.served

CLIENTS = Path(__file__).resolve().parents[1] / "etcd"
LIMIT_S = 250


@pytest.fixture(scope="module")
def server():
    with Server() as running:
        yield running


def run(*command, **options):
    done = subprocess.run(
        command,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=LIMIT_S,
        **options,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


@pytest.fixture(scope="module")
def etcdctl(server):
    """The one in PATH, or Debian's.  Version 3 of the API is the default from 3.4 on."""
    program = debian.install("etcd-client", lambda: shutil.which("etcdctl"))
    if program is None:
        pytest.skip("etcdctl is missing: apt-get install etcd-client")

    def ask(*arguments, at=server.etcd, **options):
        env = {**os.environ, **PATIENT_ETCDCTL, "ETCDCTL_ENDPOINTS": at}
        return run(program, *arguments, env=env, **options)

    return ask


def test_etcdctl(etcdctl):
    assert etcdctl("put", "a/1", "one") == "OK\n"
    assert etcdctl("get", "--prefix", "a/") == "a/1\none\n"
    changes = 'value("a/1") = "one"\n\nput a/2 two\ndel a/1\n\n\n'
    assert etcdctl("txn", input=changes).split() == ["SUCCESS", "OK", "1"]
    assert "is healthy" in etcdctl("endpoint", "health")
    assert etcdctl("lock", "l", "echo", "locked") == "locked\n"
    assert "started" in etcdctl("member", "list")


def test_go():
    if shutil.which("go") is None:
        pytest.skip("Go is missing")
    with Server() as server:
        said = run("go", "run", "./client", server.etcd, cwd=CLIENTS / "go")
    assert said.split()[-6:] == ["keys", "watch", "lease", "mutex", "election", "stm"]


def test_random_requests_are_answered_as_by_etcd(tmp_path):
    if shutil.which("go") is None:
        pytest.skip("Go is missing")
    with ExitStack() as stack:
        ours = start_zkpy(stack, tmp_path, 1)
        theirs = start_etcd(stack, tmp_path, 1, build() / "server")
        ports = [int(each.endpoints.rpartition(":")[2]) for each in (ours, theirs)]
        assert compare(ports, seed=1, count=500) == []
        assert compare_users(ports, seed=1, count=200) == []


def test_make_mirror_copies_keys_and_changes_from_etcd(etcdctl, tmp_path):
    program = debian.install("etcd-server", lambda: shutil.which("etcd"))
    if program is None:
        pytest.skip("etcd is missing: apt-get install etcd-server")
    with ExitStack() as stack:
        old = start_etcd(stack, tmp_path, 1, program).endpoints
        new = stack.enter_context(Server()).etcd
        etcdctl("put", "before", "1", at=old)
        line = example(
            "docs/guides/moving/etcd.md", "make-mirror", {"OLD:2379": old, "NEW:2379": new}
        )
        mirror = stack.enter_context(
            subprocess.Popen(line.split(), env=os.environ | PATIENT_ETCDCTL)
        )
        stack.callback(mirror.terminate)

        def copied():
            assert mirror.poll() is None
            return etcdctl("get", "--prefix", "", at=new).split()

        until(lambda: copied() == ["before", "1"])
        etcdctl("put", "after", "2", at=old)
        etcdctl("del", "before", at=old)
        until(lambda: copied() == ["after", "2"])


def test_etcd_goes_on_from_a_snapshot(server, etcdctl, tmp_path):
    if shutil.which("go") is None:
        pytest.skip("Go is missing")
    lease = etcdctl("lease", "grant", "600").split()[1]
    for number in range(50):
        etcdctl("put", f"kept/{number}", "x" * 100, f"--lease={lease}")
    etcdctl("del", "kept/0")
    wanted = "get", "--prefix", "kept/", "--write-out=json"
    before = json.loads(etcdctl(*wanted))
    saved, data = tmp_path / "saved", tmp_path / "data"
    changes = {"DIR": str(data), "ZKPY:2379": server.etcd, "keys.db": str(saved)}
    save, restore = commands("docs/guides/moving/etcd.md", "etcdutl", changes)
    run(*save)
    run("go", "tool", *restore, cwd=CLIENTS / "go")
    port, peer = free_ports(2)
    urls = {
        "listen-client-urls": f"http://{HOST}:{port}",
        "advertise-client-urls": f"http://{HOST}:{port}",
        "listen-peer-urls": f"http://{HOST}:{peer}",
    }
    options = [f"--{name}={url}" for name, url in urls.items()]
    with subprocess.Popen([build() / "server", f"--data-dir={data}", *options]) as etcd:
        try:
            theirs = f"{HOST}:{port}"
            after = json.loads(etcdctl(*wanted, at=theirs))
            assert after["kvs"] == before["kvs"] and len(after["kvs"]) == 49
            assert after["header"]["revision"] == before["header"]["revision"]
            assert "granted with TTL(600s)" in etcdctl("lease", "timetolive", lease, at=theirs)
        finally:
            etcd.terminate()


@pytest.mark.parametrize(
    "shape",
    [stores.Shape(stores.CHILDREN + 1, leases=9, name_sizes=(3000,) * 3), stores.THREE_LEVELS],
)
def test_etcd_writes_and_compacts_a_file_with_an_edge(tmp_path, shape):
    """`snapshot status` runs bbolt's check.  etcd notices a wrong branch when it deletes there."""
    if shutil.which("go") is None:
        pytest.skip("Go is missing")
    store, saved = stores.Store(shape), tmp_path / "saved"
    saved.write_bytes(store.pack())
    for words in ("status", saved), ("restore", saved, f"--data-dir={tmp_path}/m0"):
        run("go", "tool", "etcdutl", "snapshot", *words, cwd=CLIENTS / "go")
    with ExitStack() as stack:
        theirs = start_etcd(stack, tmp_path, 1, build() / "server")
        etcd = Etcd(int(theirs.endpoints.rpartition(":")[2]))
        until(etcd.serves)
        assert len(etcd.everything(keys_only=True)) == shape.keys
        last = max(store.rows, key=lambda row: number_of(row, MODIFIED))
        etcd("kv/compaction", revision=etcd.put(key_of(last)), physical=True)
        etcd("maintenance/defragment")
        assert etcd.put(b"after") == store.revision + 2
        if store.users:  # they stay in etcd's file, and must not come back with a restore
            etcd("auth/user/add", name="new", password="pw")
            saved.write_bytes(etcd.snapshot())
            users = read_backup(str(saved)).state.keys.get(ETCD_AUTH).table
            assert [*lasting_entries(users)] == [b"users/new"]


def test_java(server, tmp_path):
    if shutil.which("mvn") is None:
        pytest.skip("Maven is missing")
    shutil.copytree(CLIENTS / "java", tmp_path, dirs_exist_ok=True)
    paths = "-Dmdep.outputFile=classes"
    run("mvn", "-q", "-B", "package", "dependency:build-classpath", paths, cwd=tmp_path)
    classes = f"{tmp_path}/target/classes:{(tmp_path / 'classes').read_text()}"
    said = run("java", "-cp", classes, "Main", f"http://{server.etcd}")
    assert said.split("\n")[-2] == "election"


def test_etcd3gw(server):
    etcd3gw = pytest.importorskip("etcd3gw", reason="etcd3gw is missing")
    client = etcd3gw.client(host="127.0.0.1", port=server.etcd_port)
    lease = client.lease(ttl=60)
    assert client.put("gw", "1", lease=lease) and client.get("gw") == [b"1"]
    assert lease.keys() == [b"gw"] and lease.refresh() == 60
    events, cancel = client.watch("gw", start_revision=1)
    assert next(events)["kv"]["value"] == b"1"
    cancel()
    assert client.replace("gw", "1", "2") and not client.replace("gw", "1", "3")
    with client.lock("lock", ttl=60) as lock:
        assert lock.is_acquired()


def test_tooz(server):
    coordination = pytest.importorskip("tooz.coordination", reason="tooz is missing")
    url = f"etcd3+http://{server.etcd}"
    one, two = [coordination.get_coordinator(url, name) for name in (b"one", b"two")]
    for each in (one, two):
        each.start(start_heart=True)
    one.create_group(b"group").get()
    for each in (one, two):
        each.join_group(b"group").get()
    assert one.get_members(b"group").get() == {b"one", b"two"}
    first, second = one.get_lock(b"lock"), two.get_lock(b"lock")
    assert first.acquire() and not second.acquire(blocking=False)
    assert first.release() and second.acquire() and second.release()
    for each in (one, two):
        each.stop()
