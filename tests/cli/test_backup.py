"""`zkpy backup` and `zkpy restore`, with real ensembles and clients of all three protocols."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from click.testing import CliRunner
from kazoo.exceptions import QuotaExceededError

from tests import os_messages
from tests.json_clients import Etcd, Refused, ask, opened
from tests.offline.backups import states
from tests.pages import commands
from tests.server.processes import Members, is_told
from tests.waiting import until
from zkpy.cli.main import zkpy
from zkpy.offline.backups import archive
from zkpy.offline.backups.sources import read_backup
from zkpy.recipes.locks import HoldState, Lock
from zkpy.state.keys.keyspaces import ETCD
from zkpy.testing.realserver import HOST, free_ports

SETTINGS = """
DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=
"""


def run(*words):
    return CliRunner().invoke(zkpy, list(map(str, words)))


@pytest.fixture
def members(tmp_path):
    """Three members that are not started yet, each with all ports."""
    members = Members(tmp_path, 3, more=SETTINGS)
    for each in members.all:
        each.admin, each.etcd, each.consul = free_ports(3)
        text = each.config.read_text().replace("admin.enableServer=false\n", "")
        ports = f"admin.serverPort={each.admin}\netcdPort={each.etcd}\ncatalogPort={each.consul}\n"
        each.config.write_text(text + ports)
    try:
        yield members
    finally:
        members.end()


def start(members):
    """After a long election, Consul's port needs up to a second to notice the leader."""
    members.start()
    for each in members.all:
        until(lambda port=each.consul: ask(port, "GET", "/v1/catalog/services")[0] == 200)


class Consul:
    def __init__(self, port):
        self.port = port

    def put(self, path, body=b""):
        status, answer = ask(self.port, "PUT", f"/v1/{path}", body)
        return json.loads(answer or "null") if status == 200 else status

    def get(self, path):
        """The index and the answer."""
        with opened(self.port, "GET", f"/v1/{path}") as answer:
            return int(answer.headers["X-Consul-Index"]), json.load(answer)

    def lock(self, key):
        """The session and the key's entry."""
        session = self.put("session/create", {"LockDelay": "1ms"})["ID"]
        until(lambda: self.put(f"kv/{key}?acquire={session}") is True)
        return session, self.get(f"kv/{key}")[1][0]


def lock_in_etcd(etcd):
    """The lease, and the revision at which the lock's key was created."""
    lease = etcd("lease/grant", TTL=600)["ID"]
    etcd("lock/lock", name=b"mutex", lease=lease)
    (row,) = etcd("kv/range", key=b"mutex/", range_end=b"mutex0")["kvs"]
    return lease, int(row["create_revision"])


@pytest.mark.served
def test_the_same_clients_go_on_after_the_loss_of_all_disks(members, tmp_path):
    """Each lock has one holder in the backup, a second one when the disks are lost, and a third one
    after the restore.  Only the third one's token may be valid then."""
    start(members)
    first, second, third = members.all
    early, late = members.connect(members.hosts), members.connect(members.hosts)
    etcd, consul = Etcd(first.etcd), Consul(second.consul)
    early.create("/kept", b"1")
    etcd.put(b"kept", b"2")
    consul.put("kv/kept", b"3")
    consul.put("agent/service/register", {"Name": "web", "Port": 80})
    consul.put("agent/service/register", {"Name": "job", "Check": {"TTL": "5m"}})
    consul.put("agent/check/pass/service:job")
    etcd = etcd.enable_users("pw")

    early_lease, _ = lock_in_etcd(etcd)
    early_session, _ = consul.lock("leader")
    file = tmp_path / "backup"
    servers = f"{HOST}:{free_ports(1)[0]},{HOST}:{third.admin}"  # the first one is down
    with Lock(early, "/lock"):
        refused = run("backup", file, "--server", servers)
        assert refused.exit_code == 1 and "only the superuser" in refused.output
        assert "Pass the password with --auth" in refused.output
        wrong = run("backup", file, "--server", servers, "--auth", "digest:super:guess")
        assert "did not accept the user and password" in wrong.output
        assert not list(tmp_path.glob("backup*"))
        saved = run("backup", file, "--server", servers, "--auth", "digest:super:test")
        assert saved.exit_code == 0, saved.output
    assert file.stat().st_mode & 0o077 == 0
    assert "etcd: 2 keys, 1 lease, 1 user, 1 role," in run("snapshot", file).output

    etcd("lock/unlock", key=b"mutex/%x" % int(early_lease))
    consul.put(f"kv/leader?release={early_session}")
    late_lease, late_revision = lock_in_etcd(etcd)
    late_session, late_entry = consul.lock("leader")
    late_lock = Lock(late, "/lock").__enter__()
    early.delete("/kept")
    last_revision = etcd.put(b"kept", b"lost")
    consul.put("kv/kept", b"lost")
    consul.put("agent/service/register", {"Name": "web", "ID": "lost", "Port": 81})
    waits = {
        path: consul.get(path)[0] for path in ("kv/kept", "catalog/service/web", "catalog/services")
    }
    old_sessions = [early.client_id[0], late.client_id[0]]

    for each in members.all:
        each.end()
        shutil.rmtree(each.data)
        each.data.mkdir()
    restored = run("restore", "--data-dir", second.data, file)  # it takes its id at the start
    assert restored.exit_code == 0, restored.output
    for each in members.all:
        (each.data / "myid").write_text(f"{each.number}\n")
    start(members)

    for client, session in zip((early, late), old_sessions, strict=True):
        until(lambda c=client, s=session: (c.client_id or (s,))[0] != s and c.connected)
    assert early.get("/kept")[0] == b"1"
    assert late_lock.state is HoldState.LOST
    with Lock(early, "/lock") as guard:
        assert guard.token > late_lock.token

    with pytest.raises(Refused, match="invalid auth token"):
        etcd.everything()
    etcd = Etcd(first.etcd).log_in("root", "pw")
    assert [row["value"] for row in etcd.everything()] == ["Mg=="]
    assert int(etcd.first_news(last_revision + 1)["compact_revision"]) > last_revision
    for lease in (early_lease, late_lease):
        assert etcd("lease/timetolive", ID=lease)["TTL"] == "-1"
    assert lock_in_etcd(etcd)[1] > late_revision

    for path, index in waits.items():
        assert consul.get(f"{path}?index={index}&wait=20s")[0] > index, path
    assert consul.get("kv/kept")[1][0]["Value"] == "Mw=="
    assert [each["ServiceID"] for each in consul.get("catalog/service/web")[1]] == ["web"]
    assert [consul.put(f"session/renew/{id}") for id in (early_session, late_session)] == [404, 404]
    assert consul.get("health/checks/job")[1][0]["Status"] == "critical"
    consul.put("agent/check/pass/service:job")
    assert consul.get("health/checks/job")[1][0]["Status"] == "passing"
    _, entry = consul.lock("leader")
    assert all(entry[token] > late_entry[token] for token in ("LockIndex", "ModifyIndex"))

    until(lambda: members.find_leader().monitor()["zk_synced_followers"] == "2")


@pytest.mark.served
def test_the_lowest_bound_of_an_ensemble_stops_the_writers_at_every_member(members):
    small = members.all[0]
    small.config.write_text(small.config.read_text() + "maxDataBytes=200kB\n")
    start(members)
    leader = members.find_leader()
    until(lambda: leader.monitor()["zk_stored_bytes_max"] == "200000")
    other = members.all[1]
    client, etcd, consul = members.connect(other.hosts), Etcd(other.etcd), Consul(other.consul)
    consul.put("agent/service/register", {"Name": "web", "Check": {"TTL": "1m"}})
    with pytest.raises(Refused, match="database space exceeded"):
        [etcd.put(b"k%d" % number, bytes(10_000)) for number in range(30)]
    with pytest.raises(QuotaExceededError):
        client.create("/more")
    assert consul.put("kv/more") == 507
    assert consul.put("agent/service/register", {"Name": "more"}) == 500
    for word, status in (("pass", "passing"), ("fail", "critical"), ("pass", "passing")):
        assert consul.put(f"agent/check/{word}/service:web") is None
        assert consul.get("health/checks/web")[1][0]["Status"] == status
    until(lambda: Etcd(small.etcd)("maintenance/alarm").get("alarms"))
    leader.until(lambda lines: is_told("the bound of server 1 is 0.2 MiB", lines))

    etcd("kv/deleterange", key=b"k", range_end=b"l")
    client.create("/more")
    until(lambda: not Etcd(small.etcd)("maintenance/alarm").get("alarms"))


@pytest.mark.parametrize(("cut", "why"), [(slice(-1), "cut short"), (slice(20, None), "no backup")])
def test_a_bad_answer_replaces_no_backup(cut, why, tmp_path):
    data = b"".join(archive.pack(states.filled(), states.NOW_MS))[cut]

    class Member(BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + data)

    (tmp_path / "backup").write_bytes(b"last night's")
    with HTTPServer((HOST, 0), Member) as server, ThreadPoolExecutor() as pool:
        pool.submit(server.handle_request)
        done = run("backup", tmp_path / "backup", "--server", f"{HOST}:{server.server_port}")
    assert done.exit_code == 1 and why in done.output
    assert [each.read_bytes() for each in tmp_path.iterdir()] == [b"last night's"]


@pytest.fixture
def restored(tmp_path):
    """A data directory with data of all protocols."""
    (tmp_path / "backup").write_bytes(b"".join(archive.pack(states.filled(), 1)))
    assert run("restore", "--data-dir", tmp_path / "data", tmp_path / "backup").exit_code == 0
    return tmp_path / "data"


def test_a_restore_fills_the_directory_that_zoo_cfg_names(members, tmp_path):
    member, file = members.all[1], tmp_path / "backup"
    file.write_bytes(b"".join(archive.pack(states.filled(), 1)))
    changes = {"/etc/zkpy/zoo.cfg": str(member.config), "zkpy.backup": str(file)}
    (words,) = commands("docs/guides/operations/backup.md", "zkpy restore", changes)
    done = run(*words[1:])
    assert done.exit_code == 0, done.output
    assert run("snapshot", member.data).exit_code == 0


def test_a_restore_overwrites_no_data(restored, tmp_path):
    done = run("restore", "--data-dir", restored, tmp_path / "backup")
    assert done.exit_code == 1 and "nothing was changed" in done.output


def test_a_backup_from_the_future_shows_that_the_clock_is_wrong(tmp_path):
    (tmp_path / "backup").write_bytes(b"".join(archive.pack(states.filled(), 1 << 42)))
    done = run("restore", "--data-dir", tmp_path / "data", tmp_path / "backup")
    assert done.exit_code == 1 and "set the clock" in done.output
    assert not (tmp_path / "data").exists()


def test_a_copy_of_a_data_directory_and_an_export_are_restored(restored, tmp_path):
    assert run("export", "--data-dir", restored, "--to", tmp_path / "export").exit_code == 0
    for name in ("data", "export"):
        done = run("restore", "--data-dir", tmp_path / f"from-{name}", tmp_path / name)
        assert done.exit_code == 0 and "etcd: 2 keys, 1 lease, 1 user," in done.output


def test_an_import_of_a_backup_or_an_export_does_not_turn_time_back(restored, tmp_path):
    assert run("export", "--data-dir", restored, "--to", tmp_path / "export").exit_code == 0
    before = read_backup(str(restored)).state
    for name in ("backup", "export"):
        config, data = tmp_path / f"{name}.cfg", tmp_path / f"from-{name}"
        config.write_text(f"dataDir={data}\nclientPort=2181\n")
        assert run("import", config, "--from", tmp_path / name, "--without-logs").exit_code == 0
        after = read_backup(str(data)).state
        assert after.keys.get(ETCD).revision > before.keys.get(ETCD).revision
        assert after.zxid >> 32 >= (before.zxid >> 32) + (name == "export")


def test_an_export_that_has_lost_its_keys_is_refused(restored, tmp_path):
    assert run("export", "--data-dir", restored, "--to", tmp_path / "export").exit_code == 0
    (tmp_path / "export/version-2/keys").unlink()
    config = tmp_path / "zoo.cfg"
    config.write_text(f"dataDir={tmp_path}/new\nclientPort=2181\n")
    for words in (["restore", config], ["import", config, "--without-logs", "--from"]):
        done = run(*words, tmp_path / "export")
        assert done.exit_code == 1 and "the export is incomplete" in done.output


@pytest.mark.parametrize("options", [(), ("--bump-epoch", 1000)])
def test_zxids_stay_exact_in_floating_point_numbers_on_request(options, tmp_path):
    (tmp_path / "file").write_bytes(b"".join(archive.pack(states.filled(), states.NOW_MS)))
    result = run("restore", tmp_path / "file", "--data-dir", tmp_path / "data", *options)
    epoch = read_backup(str(tmp_path / "data")).state.zxid >> 32
    assert (epoch == 1003) == bool(options) == ("exceed 2^53" not in result.output)


def test_restore_explains_misplaced_and_missing_files(tmp_path):
    config, file = tmp_path / "zoo.cfg", tmp_path / "backup"
    config.write_text(f"dataDir={tmp_path}/data\nclientPort=2181\n")
    assert run("restore", config, file).output == f"zkpy: {file}: {os_messages.ENOENT}\n"
    file.write_bytes(b"\0\1")
    assert f"name the zoo.cfg first: {config} {file}" in run("restore", file, config).output
    assert "is a zoo.cfg: name the backup after it" in run("restore", config).output
    assert "a new server writes none until" in run("snapshot", tmp_path).output
