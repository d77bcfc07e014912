"""`zkpy restore` takes etcdutl's flags, and `zkpy etcd` the directories that etcdutl restores."""

import json
import re
import shutil
import struct
import subprocess

import pytest
from click.testing import CliRunner

from tests.etcd.stores import Shape, Store
from zkpy.base.errors import ConfigError
from zkpy.cli.etcd import find_start, load_config
from zkpy.cli.main import zkpy
from zkpy.config.etcd_members import number_members
from zkpy.config.member_directory import DATABASE, find_data
from zkpy.offline.backups import etcd_directory as wal
from zkpy.offline.backups.sources import read_backup
from zkpy.server.members import joining
from zkpy.start.data import open_storage
from zkpy.start.procedure import peek
from zkpy.state.keys.keyspaces import ETCD
from zkpy.zab.origin import origin_of

URLS = {"a": "http://127.0.0.1:1", "b": "http://127.0.0.1:2"}
BOTH = "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in URLS.items())
START = ("--name=b", f"--listen-peer-urls={URLS['b']}")
IDS = number_members(URLS)


@pytest.fixture(autouse=True)
def snapshot(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(joining, "ask_for_members", lambda *_: "no answer")
    (tmp_path / "saved").write_bytes(Store(Shape(3, revisions=9)).pack())


def restore(*flags):
    return CliRunner().invoke(zkpy, ["restore", "saved", *flags])


def members_of(config):
    return config.server_id, config.membership.voters


def test_the_members_that_a_restore_is_told_beat_those_of_the_first_start():
    assert restore("--name=b", BOTH, "--wal-dir=log", "--bump-revision=1000").exit_code == 0
    config = load_config((*START, "--wal-dir=log", "--initial-cluster=c=http://c:1"))
    assert members_of(config) == (IDS["b"], sorted(IDS.values()))


def test_the_backup_and_the_token_make_the_origin(tmp_path):
    for name, flags in {
        "a": (),
        "b": ("--bump-epoch=5",),
        "c": ("--initial-cluster-token=c",),
    }.items():
        restore(f"--data-dir={name}", *flags)
    (tmp_path / "saved").write_bytes(Store(Shape(4, revisions=9)).pack())
    restore("--data-dir=d")
    a, b, c, d = (origin_of(peek(find_data(name)).identity.cluster_id) for name in "abcd")
    assert a == b and len({a, c, d}) == 3


def test_the_revision_grows_by_at_least_the_bump():
    restore("--data-dir=a", f"--bump-revision={1 << 50}", "--mark-compacted")
    assert read_backup("a").state.keys.get(ETCD).revision > 1 << 50


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        (("--keep-revision", "--mark-compacted"), "contradicts"),
        (("--name=c", BOTH), 'it has no member "c"'),
        (("zoo.cfg", BOTH), "names the members"),
        (("--name=b", f"--initial-advertise-peer-urls={URLS['b']}"), "needs --initial-cluster"),
    ],
)
def test_flags_that_do_not_fit_are_refused_before_anything_is_written(flags, said, tmp_path):
    result = restore(*flags)
    assert result.exit_code and said in result.output + str(result.exception)
    assert [each.name for each in tmp_path.iterdir()] == ["saved"]


def imitate_etcdutl(home, term=1, urls=URLS):
    records = [(1, wal._Metadata(member=len(urls), cluster=77))]
    for number, (name, url) in enumerate(urls.items(), start=1):
        text = json.dumps({"peerURLs": [url], "name": name}).encode()
        change = wal._Change(member=number, description=text)
        records.append((2, wal._Entry(term=1, data=change.encode())))
    records.append((3, wal._State(term=term)))
    for folder in ("wal", "snap"):
        (home / "member" / folder).mkdir(parents=True)
    with (home / "member/wal/0.wal").open("wb") as log:
        for kind, message in records:
            record = wal._Record(kind=kind, data=message.encode()).encode()
            padding = -len(record) % 8
            field = len(record) | (0x80 | padding if padding else 0) << 56
            log.write(struct.pack("<Q", field) + record + bytes(padding))
        log.write(bytes(100))
    (home / "member/snap/1.snap").touch()
    (home / DATABASE).write_bytes((home.parent / "saved").read_bytes()[:-32])


def run_etcdutl(home):
    if shutil.which("etcdutl") is None:
        pytest.skip("etcdutl is missing")
    flags = [f"--data-dir={home}", "--name=b", BOTH, f"--initial-advertise-peer-urls={URLS['b']}"]
    subprocess.run(["etcdutl", "snapshot", "restore", "saved", *flags], check=True)


@pytest.mark.parametrize("unpack", [imitate_etcdutl, run_etcdutl])
def test_a_directory_of_etcdutl_is_converted_once_with_its_members(unpack, tmp_path):
    home = tmp_path / "b.etcd"
    unpack(home)
    for _ in range(2):
        assert members_of(find_start(START)[0]) == (IDS["b"], sorted(IDS.values()))
    assert read_backup(str(home)).state.keys.get(ETCD).table.count == 3


def test_a_directory_of_etcdutl_beside_other_data_is_refused(tmp_path):
    restore("--data-dir=b.etcd")
    imitate_etcdutl(tmp_path / "b.etcd")
    with pytest.raises(ConfigError, match="holds zkpy's data, and a snapshot"):
        find_start(START)


def test_the_advice_after_a_copy_over_member_keeps_the_data(tmp_path):
    home = tmp_path / "b.etcd"
    restore("--name=b", BOTH)
    imitate_etcdutl(tmp_path / "restored")
    ignore = shutil.ignore_patterns("db")  # cp cannot replace the directory with that file.
    shutil.copytree(tmp_path / "restored", home, ignore=ignore, dirs_exist_ok=True)
    with pytest.raises(ConfigError, match="move only etcdutl's files away") as refusal:
        find_start(START)
    for pattern in re.findall(r"member/\S*\*\.\w+", str(refusal.value)):
        for path in home.glob(pattern):
            path.unlink()
    find_start(START)
    assert read_backup(str(home)).state.keys.get(ETCD).table.count == 3


def test_what_is_copied_into_the_database_is_not_ignored(tmp_path, caplog):
    database = tmp_path / "b.etcd" / DATABASE
    restore("--name=b", BOTH)
    restore("--data-dir=other")
    find_start(START)
    assert "does not read" not in caplog.text
    for name in ("saved", "other"):
        shutil.move(name, database)
        with pytest.raises(ConfigError, match=f"db/{name} was copied into"):
            find_start(START)
        shutil.move(database / name, name)
    (database / "notes").write_text("no backup")
    find_start(START)
    assert f"does not read {database}/notes" in caplog.text


@pytest.mark.parametrize("place", ["member", "member/wal", "member/wal/own", "wal"])
def test_a_conversion_leaves_the_new_log_in_the_wal_dir(place, tmp_path):
    home = tmp_path / "b.etcd"
    imitate_etcdutl(home)
    before = {each.relative_to(home / "member") for each in home.glob("member/*/*")}
    for _ in range(2):
        config, _ = find_start((*START, f"--wal-dir={home / place}"))
    storage, recovered = open_storage(config)
    storage.close()
    assert recovered.identity is not None and recovered.suspect is None
    assert all((home / "member/from-etcd" / each).is_file() for each in before)


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_directory_whose_log_may_have_more_is_refused_and_stays_as_it_is(is_cut, tmp_path):
    home = tmp_path / "b.etcd"
    imitate_etcdutl(home, term=1 if is_cut else 2)
    if is_cut:
        log = home / "member/wal/0.wal"
        log.write_bytes(log.read_bytes()[:60])
    with pytest.raises(ConfigError, match="holds etcd's data"):
        find_start(START)
    assert [each.name for each in home.iterdir()] == ["member"]


def test_a_member_that_should_join_is_refused_before_its_directory_is_converted(tmp_path):
    home = tmp_path / "b.etcd"
    imitate_etcdutl(home, urls={"default": "http://localhost:2380"})
    with pytest.raises(ConfigError, match="says that this member joins one"):
        find_start((*START, BOTH, "--initial-cluster-state=existing"))
    assert [each.name for each in home.iterdir()] == ["member"]


@pytest.mark.parametrize(
    ("quota", "written"), [(1 << 20, 1 << 20), (1 << 49, "auto"), (-1, "auto")]
)
def test_a_printed_quota_is_never_above_what_the_memory_allows(tmp_path, quota, written):
    flags = [f"--data-dir={tmp_path}", f"--quota-backend-bytes={quota}"]
    done = CliRunner().invoke(zkpy, ["etcd", "--print-config", *flags])
    assert f"\nmaxDataBytes={written}\n" in done.stdout
    assert ("--quota-backend-bytes is lowered" in done.stderr) == (written == "auto")
