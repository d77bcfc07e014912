"""The data of `zkpy etcd` lies in `member`, and gets there whole from any earlier directory."""

import errno
import itertools
import os
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.etcd.stores import Shape, Store
from tests.offline.test_refusals import (
    DATA,
    SMALL,
    command,
    leave_data,
    leave_notes,
    read_all,
    serve,
    start_etcd,
    start_member,
    surroundings,
    unpack,
)
from tests.start.test_start_plan import ALONE, OURS, THEIRS
from zkpy.base.errors import ConfigError, InUseError, StorageError
from zkpy.cli.etcd import find_start
from zkpy.cli.main import zkpy
from zkpy.cli.serve import build_config
from zkpy.config.files import has_data
from zkpy.offline.backups.sources import read_backup
from zkpy.start import flat_layout
from zkpy.start.data import open_storage
from zkpy.start.procedure import peek
from zkpy.state.keys.keyspaces import ETCD
from zkpy.storage import OsFileSystem

__all__ = ["surroundings"]

ROOT = Path(DATA)
MEMBER = ROOT / "member"
DATABASE = MEMBER / "snap/db"
WAL_DIRS = [DATA, "home/wal", f"{DATA}/member", f"{DATA}/member/wal"]
NO_MEMBERS = {"default": "http://localhost:2380"}


@pytest.fixture(autouse=True)
def home(surroundings, monkeypatch):
    monkeypatch.setattr("zkpy.storage.fs._sync", lambda _: None)  # the crashes need thousands
    Path("home").mkdir()


def prepare(*flags):
    """The part of a start that converts the directory."""
    clients = "--listen-client-urls=http://127.0.0.1:0"
    return find_start((f"--data-dir={DATA}", f"-D{SMALL}", clients, *flags))[0]


def leave_0_3_0(wal_dir=DATA):
    leave_data(ALONE, wal_dir)
    leave_notes(OURS)
    (ROOT / "cluster-token").write_text("ours\n")


def assert_whole(config):
    storage, recovered = open_storage(config)
    storage.close()
    assert Path(config.data_dir) == DATABASE.absolute()
    assert (recovered.identity.cluster_id, len(recovered.entries)) == (OURS, 1)
    assert recovered.suspect is None


def assert_refused(words, *flags):
    before = read_all()
    with pytest.raises((ConfigError, StorageError), match=words):
        start_etcd(*flags)
    assert read_all() == before


# --- crashes


def crash_at(number, monkeypatch, *flags):
    """Let the call with that number and all later ones fail; returns whether it was reached."""
    calls = itertools.count(1)

    def failing(honest):
        def call(fs, *arguments, **named):
            if not fs.read_only and next(calls) >= number:
                raise OSError(errno.EIO, "the machine is down")
            return honest(fs, *arguments, **named)

        return call

    with monkeypatch.context() as patch:
        for name in ("open", "mkdir", "rename", "unlink", "rmdir", "sync_dir"):
            patch.setattr(OsFileSystem, name, failing(getattr(OsFileSystem, name)))
        try:
            prepare(*flags)
        except StorageError as why:
            if "the machine is down" not in str(why):
                raise
            return True
    return False


def assert_other_commands_find_data_or_refuse():
    try:
        config = build_config("one.cfg", None, None, ())
    except ConfigError as why:
        if "was interrupted" not in str(why):
            raise
    else:
        assert peek(config.data_dir).identity is not None


@pytest.mark.slow
@pytest.mark.parametrize("wal_dir", WAL_DIRS)
def test_a_move_survives_a_crash_at_each_call(wal_dir, monkeypatch):
    for number in itertools.count(1):
        shutil.rmtree("home")
        leave_0_3_0(wal_dir)
        if not crash_at(number, monkeypatch, f"--wal-dir={wal_dir}"):
            break
        assert DATABASE.is_file() or not (ROOT / "has-member").exists(), "0.3.0 would discard it"
        is_whole = all((ROOT / name).exists() for name in ("identity", "gen-0001", "cluster-token"))
        assert is_whole or (DATABASE / "identity").exists(), "0.3.0 would serve a part"
        assert_other_commands_find_data_or_refuse()
        assert_whole(prepare(f"--wal-dir={wal_dir}"))
        assert os.listdir(ROOT) == ["member"]
        assert peek(str(DATABASE)).markers == {"cluster-token": "ours\n"}
    assert number > 20


@pytest.mark.slow
@pytest.mark.parametrize("wal_dir", [DATA, f"{DATA}/member/wal"])
def test_a_conversion_of_etcdutls_directory_survives_a_crash_at_each_call(wal_dir, monkeypatch):
    for number in itertools.count(1):
        shutil.rmtree(ROOT, ignore_errors=True)
        unpack(urls=NO_MEMBERS)
        if not crash_at(number, monkeypatch, f"--wal-dir={wal_dir}"):
            break
        if not DATABASE.is_file():
            assert_other_commands_find_data_or_refuse()
        config = prepare(f"--wal-dir={wal_dir}")
        assert read_backup(DATA, log_dir=config.log_dir).state.keys.get(ETCD).table.count == 3
        assert os.listdir(ROOT) == ["member"] and len([*MEMBER.glob("from-etcd/*/*")]) == 3
    assert number > 20


def test_each_step_of_a_move_is_durable_before_the_next(monkeypatch):
    """So a power cut leaves no other states than the crashes above."""
    unsynced, honest_sync = set(), OsFileSystem.sync_dir

    def watched(honest):
        def change(fs, *paths):
            assert not unsynced, paths
            honest(fs, *paths)
            unsynced.update(map(os.path.dirname, paths))

        return change

    def sync_dir(fs, path):
        unsynced.discard(path)
        honest_sync(fs, path)

    leave_0_3_0()
    for name in ("mkdir", "rename", "unlink"):
        monkeypatch.setattr(OsFileSystem, name, watched(getattr(OsFileSystem, name)))
    monkeypatch.setattr(OsFileSystem, "sync_dir", sync_dir)
    prepare()
    assert not unsynced and os.listdir(ROOT) == ["member"]


def test_the_rest_of_a_move_replaces_no_file():
    leave_0_3_0()
    prepare()
    (DATABASE / "moving").touch()
    leave_data(ALONE, cluster_id=THEIRS)
    with pytest.raises(StorageError, match="identity exists"):
        prepare()
    assert peek(str(DATABASE)).identity.cluster_id == OURS


# --- directories of earlier releases


BESIDE_THE_DATA = {
    "no member": lambda: None,
    "notes": lambda: leave_notes(OURS),
    "notes of earlier data": lambda: leave_notes(THEIRS),
    "a marker of earlier data": lambda: (leave_notes(THEIRS), shutil.rmtree(MEMBER)),
    "no member/wal": lambda: (leave_notes(OURS), shutil.rmtree(MEMBER / "wal")),
    "a damaged generation": lambda: (ROOT / "gen-0002.damaged").mkdir(),
    "etcd's data": lambda: unpack(term=2),
    "a start without data": lambda: (DATABASE.mkdir(parents=True), (DATABASE / "seed").touch()),
}


@pytest.mark.parametrize("kind", BESIDE_THE_DATA)
def test_data_beside_member_is_moved_into_it(kind):
    leave_data(ALONE)
    BESIDE_THE_DATA[kind]()
    start_etcd()
    assert_whole(prepare())
    assert os.listdir(ROOT) == ["member"] and os.listdir(MEMBER / "wal") == ["zkpy.wal"]
    assert not peek(str(DATABASE)).markers
    assert (MEMBER / "from-etcd/snap/db").is_file() == (kind == "etcd's data")


def test_what_0_3_0_has_set_aside_stays_and_can_be_served():
    leave_data(ALONE)
    ROOT.rename("aside")
    leave_0_3_0()
    Path("aside").rename(ROOT / "member.deleted")
    start_etcd()
    shutil.rmtree(MEMBER)
    start_etcd()
    config = prepare(f"--data-dir={DATA}/member.deleted")
    assert peek(config.data_dir).identity.cluster_id == OURS


@pytest.mark.parametrize("replacement", ["nothing", "etcdutl's", "other notes"])
def test_data_of_0_3_0_without_its_member_waits_for_the_operator(replacement):
    leave_0_3_0()
    MEMBER.rename("member.bak")
    if replacement == "etcdutl's":
        unpack()
    if replacement == "other notes":
        leave_notes(THEIRS)
        (ROOT / "has-member").write_text(OURS.hex())
    assert_refused("`member` was deleted or replaced")
    shutil.rmtree(MEMBER, ignore_errors=True)
    Path("member.bak").rename(MEMBER)
    assert_whole(prepare())


def test_the_notes_of_0_3_0_are_not_served_as_an_empty_store():
    leave_notes(OURS)
    assert_refused("but not the data that lies beside it")


def test_the_data_of_a_running_server_is_not_moved():
    leave_0_3_0()
    storage, _ = open_storage(build_config("one.cfg", None, None, ()))
    with closing(storage), pytest.raises(InUseError):
        prepare()
    assert DATABASE.is_file()


def mount(point, monkeypatch):
    def rename(_, old, new):
        if (f"/{point}/" in old) != (f"/{point}/" in new):
            raise OSError(errno.EXDEV, "another mount")
        os.rename(old, new)

    monkeypatch.setattr(OsFileSystem, "rename", rename)


def follow_advice(words):
    with pytest.raises(ConfigError, match=words) as refusal:
        prepare()
    subprocess.run(str(refusal.value).split("`")[-2].split(), check=True)


def test_the_advice_for_etcds_database_on_another_volume_finishes_the_conversion(monkeypatch):
    unpack(urls=NO_MEMBERS)
    mount("member/snap", monkeypatch)
    for _ in os.listdir(MEMBER / "snap"):
        follow_advice("another volume")
    assert read_backup(prepare().data_dir).state.keys.get(ETCD).table.count == 3


def test_a_relative_link_is_not_broken_by_the_move():
    leave_0_3_0()
    (ROOT / "gen-0001").rename("home/elsewhere")
    (ROOT / "gen-0001").symlink_to("../elsewhere")
    assert_refused("is a relative link")
    follow_advice("is a relative link")
    assert_whole(prepare())


def test_the_advice_for_a_member_on_another_volume_finishes_the_move(monkeypatch):
    leave_0_3_0()
    mount("member", monkeypatch)
    for _ in range(2):
        with pytest.raises(ConfigError, match="another volume") as refusal:
            prepare()
    subprocess.run(str(refusal.value).split("`")[1].split(), cwd=ROOT, check=True)
    assert_whole(prepare())
    assert os.listdir(ROOT) == ["member"]
    assert not (DATABASE / "has-member").exists(), "after the way back, 0.3.0 would start empty"


@pytest.mark.parametrize("kind", ["etcdutl's", "etcd's"])
def test_the_log_of_etcd_stays_on_its_own_volume(kind, monkeypatch):
    if kind == "etcdutl's":
        unpack(urls=NO_MEMBERS)
    else:
        unpack(term=2)
        command("restore", "saved", "--name=b", f"--data-dir={DATA}")
    (log,) = MEMBER.glob("wal/*.wal")
    mount("member/wal", monkeypatch)
    for _ in range(2):
        start_etcd()
    assert read_backup(str(DATABASE)).state.keys.get(ETCD).table.count == 3
    assert log.exists()


@pytest.mark.parametrize("name", ["gen-0001.bak-20260314", "gen-0001.1", "lost+found"])
def test_other_directories_stay_beside_member(name):
    leave_0_3_0()
    shutil.copytree(ROOT / "gen-0001", ROOT / name)
    assert_whole(prepare())
    assert sorted(os.listdir(ROOT)) == [name, "member"]


def test_markers_without_data_keep_their_meaning():
    ROOT.mkdir()
    (ROOT / "initialize").touch()
    assert "initialize" in peek(prepare().data_dir).markers
    assert os.listdir(ROOT) == ["member"]


def test_a_marker_of_0_3_0_without_data_stops_no_start():
    leave_notes(OURS)
    shutil.rmtree(MEMBER)
    assert Path(prepare().data_dir) == DATABASE.absolute()


def test_no_server_starts_beside_one_that_has_no_data_yet():
    storage, _ = open_storage(build_config("one.cfg", None, None, ()))
    with closing(storage), pytest.raises(InUseError):
        prepare()


def test_damaged_data_is_moved_only_after_its_repair():
    leave_0_3_0()
    (ROOT / "identity").unlink()
    assert_refused("`zkpy recover --data-dir ")
    command("recover", f"--data-dir={DATA}", "--accept-loss")
    assert peek(prepare().data_dir).identity is not None


def test_a_backup_that_was_restored_without_a_name_gets_the_id_in_the_flags(monkeypatch):
    monkeypatch.setattr("zkpy.server.members.joining.ask_for_members", lambda *_: "down")
    command("restore", "saved", f"--data-dir={DATA}")
    restored = peek(DATA).identity
    start_member()
    assert peek(str(DATABASE)).identity.server_id != restored.server_id


def test_the_slower_of_two_starts_leaves_the_moved_data_alone():
    leave_0_3_0()
    slower = build_config("one.cfg", None, None, ())
    prepare()
    before = read_all()
    flat_layout.move_into_member(slower)
    assert read_all() == before


@pytest.mark.parametrize("lost", ["lock", "identity"])
def test_a_conversion_drops_no_data_beside_member(lost):
    leave_data(ALONE)
    (ROOT / lost).unlink()
    with pytest.raises(ConfigError, match="holds data beside `member`"):
        flat_layout.drop_unfinished(build_config("one.cfg", None, None, ()))


def test_a_conversion_keeps_the_files_of_an_earlier_one():
    unpack(urls=NO_MEMBERS)
    shutil.copytree(MEMBER / "snap", MEMBER / "from-etcd/snap")
    assert_refused("is left from an earlier restore")


def test_an_interrupted_conversion_does_not_stand_for_another_snapshot():
    unpack(urls=NO_MEMBERS)
    prepare()
    DATABASE.rename(MEMBER / "snap/db.new")
    shutil.copytree(MEMBER / "from-etcd", MEMBER, dirs_exist_ok=True)
    shutil.rmtree(MEMBER / "from-etcd")
    DATABASE.write_bytes(Store(Shape(4, revisions=9)).pack())
    assert_refused("Move that data away first")


def test_a_conversion_that_0_3_0_has_not_finished_is_repeated():
    unpack(urls=NO_MEMBERS)
    (ROOT / "gen-0001").mkdir()
    for name in ("importing", "gen-0001/unadopted"):
        (ROOT / name).touch()
    start_etcd()
    assert os.listdir(ROOT) == ["member"] and has_data(DATA)


# --- slips of an operator


@pytest.mark.parametrize("lost", ["lock", "identity", "gen-0001"])
def test_data_in_member_and_beside_it_is_refused(lost):
    leave_0_3_0()
    start_etcd()
    leave_data(ALONE)
    (ROOT / lost).rename("lost")
    assert_refused("holds data twice")


@pytest.mark.parametrize("place", ["member", "member/member.bak/snap/db"])
def test_data_at_a_wrong_place_in_member_is_not_overlooked(place):
    leave_data(ALONE)
    ROOT.rename("aside")
    os.renames("aside", ROOT / place)
    assert_refused(f"{place} holds data, but")
    with pytest.raises(ConfigError, match="holds data, but"):
        command("restore", "saved", "--name=b", f"--data-dir={DATA}")


@pytest.mark.parametrize("part", ["db", "db.new"])
def test_a_part_of_a_conversion_hides_no_data_at_a_wrong_place(part):
    leave_data(ALONE)
    ROOT.rename("aside")
    if part == "db":
        unpack(urls=NO_MEMBERS)
    else:
        (MEMBER / "snap/db.new").mkdir(parents=True)
    Path("aside").rename(MEMBER / "old")
    assert_refused("old holds data, but")


def test_a_server_that_has_not_founded_its_cluster_yet_starts_again():
    start_etcd()
    made = (MEMBER / "wal/zkpy.wal").stat()
    start_etcd()
    assert os.path.samestat(made, (MEMBER / "wal/zkpy.wal").stat())


def test_a_running_server_deletes_nothing_in_a_member_that_replaces_its_own():
    leave_0_3_0()
    prepare()
    fs = OsFileSystem()
    with closing(fs.lock_dir(str(DATABASE))):
        shutil.copytree(MEMBER.rename("member.bak"), MEMBER)
        with pytest.raises(OSError, match="was replaced"):
            fs.unlink(str(DATABASE / "identity"))


def test_a_log_whose_member_was_moved_away_is_kept():
    leave_0_3_0("home/wal")
    start_etcd("--wal-dir=home/wal")
    MEMBER.rename("member.bak")
    assert_refused("move that log away too", "--wal-dir=home/wal")


@pytest.mark.parametrize("part", ["snap", "snap/db", "snap/db/*"])
def test_no_empty_cluster_begins_in_half_of_member(part):
    leave_0_3_0()
    start_etcd()
    subprocess.run(["sh", "-ec", f"rm -r {part}"], cwd=MEMBER, check=True)
    assert_refused("was moved or emptied")
    command("restore", "saved", "--name=b", f"--data-dir={DATA}")
    start_etcd()


def test_a_deleted_wal_directory_returns():
    leave_0_3_0()
    start_etcd()
    shutil.rmtree(MEMBER / "wal")
    start_etcd()
    assert_whole(prepare())
    assert [path.read_bytes() for path in MEMBER.glob("wal/*.wal")] == [b""]


def test_the_log_of_etcd_without_its_database_is_refused():
    unpack(term=2)
    DATABASE.unlink()
    assert_refused("holds etcd's data")


def test_the_data_of_zookeeper_is_refused():
    shutil.copytree("old", DATA)
    assert_refused("Apache ZooKeeper")


@pytest.mark.parametrize("path", [MEMBER, DATABASE])
def test_a_data_dir_within_member_is_served_as_it_is(path):
    leave_0_3_0()
    start_etcd()
    assert_whole(prepare(f"--data-dir={path}"))


def test_an_empty_data_dir_within_member_gets_no_second_member():
    assert Path(prepare(f"--data-dir={DATABASE}").data_dir) == DATABASE.absolute()


# --- other commands


def test_zkpy_serve_makes_no_member():
    serve("one.cfg")
    assert not list(Path("home").rglob("*member"))


@pytest.mark.parametrize("path", [ROOT, MEMBER, DATABASE])
@pytest.mark.parametrize(
    "words",
    [
        "log copy",
        "snapshot copy",
        "restore copy --data-dir=new",
        "export --data-dir=copy --to=new",
        "recover --data-dir=copy --accept-loss",
    ],
)
def test_each_command_takes_a_copy_of_any_level(words, path):
    command("restore", "saved", "--name=b", f"--data-dir={DATA}")
    assert os.listdir(ROOT) == ["member"] and any(MEMBER.glob("wal/*.wal"))
    shutil.copytree(path, "copy", copy_function=os.link)
    command(*words.split())


def test_a_zoo_cfg_finds_the_data_in_member():
    leave_0_3_0()
    start_etcd()
    printed = CliRunner().invoke(zkpy, ["etcd", "--print-config", f"--data-dir={DATA}"]).stdout
    assert f"dataDir={ROOT.absolute()}\n" in printed
    assert_whole(build_config("one.cfg", None, None, ()))
    serve("one.cfg")
    with pytest.raises(ConfigError):
        command("restore", "one.cfg", "saved")
    assert os.listdir(ROOT) == ["member"]


def test_datadir_autocreate_asks_only_for_the_directory_above_member():
    assert_refused("no such directory", "-Ddatadir.autocreate=false")
    ROOT.mkdir()
    start_etcd("-Ddatadir.autocreate=false")
    assert DATABASE.is_dir()


@pytest.mark.parametrize("before", [[], ["--before=1970-01-02T00:00Z"]])
def test_logs_from_may_name_the_data_directory(before):
    command("restore", "saved", "--name=b", f"--data-dir={DATA}")
    words = ["restore", DATA, f"--logs-from={DATA}", "--data-dir=new", *before]
    result = CliRunner().invoke(zkpy, words)
    if before:
        assert "is out of reach" in result.output
    else:
        assert result.exit_code == 0


def test_a_snapshot_in_member_is_listed_although_zookeepers_files_lie_beside_it():
    command("restore", "saved", "--name=b", f"--data-dir={DATA}")
    listed = CliRunner().invoke(zkpy, ["snapshot", DATA]).stdout
    shutil.copytree("old", DATA, dirs_exist_ok=True)
    assert listed and CliRunner().invoke(zkpy, ["snapshot", DATA]).stdout == listed
