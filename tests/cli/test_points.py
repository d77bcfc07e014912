"""`zkpy log` finds a point in the log, and `zkpy restore --before` goes back to it."""

import json
import time
from contextlib import closing

import pytest
from click.testing import CliRunner

from tests.state.anew import chunks_of
from zkpy.base import effects
from zkpy.base.errors import StorageError
from zkpy.base.log_point import Time, Zxid, parse_point
from zkpy.base.words import show_time
from zkpy.cli.log_selection import Selection
from zkpy.cli.main import zkpy
from zkpy.offline.backups.earlier import read_before
from zkpy.offline.backups.sources import read_backup
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.consul_rules import lease_of
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH, write
from zkpy.storage import OsFileSystem, Storage, StorageOptions
from zkpy.wire import etcd
from zkpy.wire import txn as txns
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.records import OPEN_ACL

FIRST = 1 << 32 | 1
TIMES = [1_700_000_000_000 + 1000 * number for number in range(30)]
SESSION = 7


def consul(verb, key=b"", **more):
    return write(CONSUL, ConsulRequest(operations=[Operation(verb=verb, key=key, **more)]))


def delete_range(key, end=b""):
    return write(ETCD, etcd.DeleteRangeRequest(key=key, range_end=end))


def make_entry(txn, zxid=FIRST, time_ms=0, chain=0):
    data = txns.encode(txns.TxnHeader(SESSION, 0, 1, 2, 3, time_ms), txn)
    kind = int(effects.EntryKind.TXN)
    return effects.Entry(zxid, kind, data, effects.chain_next(chain, zxid, kind, data))


def write_history(directory, times=TIMES):
    """Write to the three protocols in turn, with a snapshot after every ten entries.  Return the
    digest before each entry."""
    options = StorageOptions(segment_bytes=900)
    storage, _ = Storage.open(OsFileSystem(), f"{directory}/data", f"{directory}/logs", options)
    state, chain, digests = ReplicatedState.founded(), effects.CHAIN_START, []
    with closing(storage):
        voters = b"voters"
        identity = effects.Identity(
            b"c" * 16, 1, founding=False, accepted_epoch=1, voters=voters, proposed_voters=voters
        )
        storage.execute(effects.DiskBatch(1, [effects.WriteIdentity(identity)]))
        for number, time_ms in enumerate(times):
            writes = [
                txns.CreateTxn(f"/{number}", b"", OPEN_ACL, 0, number + 1),
                write(ETCD, etcd.PutRequest(key=b"%d" % number)),
                consul(Verb.SET, b"%d" % number),
            ]
            entry = make_entry(writes[number % 3], FIRST + number, time_ms, chain)
            storage.execute(effects.DiskBatch(1, [effects.Append([entry], state.zxid, 0, 0)]))
            digests.append(state.digest)
            state.apply(entry.zxid, *txns.decode(entry.data))
            chain = entry.chain
            if number % 10 == 9:
                storage.snapshot_step(effects.SnapshotBegin(state.zxid, chain, 1))
                for chunk in chunks_of(state):
                    storage.snapshot_step(effects.SnapshotChunk(chunk))
                storage.snapshot_step(effects.SnapshotEnd(state.zxid, state.digest))
    return digests


@pytest.fixture
def digests(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return write_history(tmp_path)


def find_reachable(digests):
    """Return the entries whose zxid is within reach.  Any point gives its state, or is refused."""
    reached = []
    for number, time_ms in enumerate(TIMES):
        for point in (Zxid(FIRST + number), Time(time_ms - 500)):
            try:
                state = read_before("data", "logs", point).state
            except StorageError:
                continue
            assert state.digest == digests[number]
            if isinstance(point, Zxid):
                reached.append(number)
    return reached


def run(words):
    return CliRunner().invoke(zkpy, words.split(), catch_exceptions=False)


def test_each_point_gives_the_state_just_before_it(digests):
    assert find_reachable(digests) == list(range(30))
    assert read_before("data", "logs", Time(TIMES[10])).state.digest == digests[10]


@pytest.mark.slow
def test_a_missing_or_half_copied_file_never_gives_a_wrong_state(digests, tmp_path):
    for file in [*tmp_path.rglob("log.*"), *tmp_path.rglob("image.*")]:
        intact = file.read_bytes()
        least = 30 if file.name.startswith("image") else 15
        file.unlink()
        assert len(find_reachable(digests)) >= least
        file.write_bytes(intact[:150] + bytes(100) + intact[250:])
        assert len(find_reachable(digests)) >= least
        file.write_bytes(intact)


@pytest.mark.parametrize("point", [FIRST + 9, FIRST + 30, "2020-01-01T00:00Z", "2030-01-01T00:00Z"])
def test_a_point_out_of_reach_is_told_how_far_the_copy_goes(digests, tmp_path, point):
    min(tmp_path.rglob("log.*")).unlink()
    done = run(f"restore data --logs-from logs --data-dir new --before {point}")
    assert done.exit_code == 1
    assert "from 0x10000000b (2023-11-14T22:13:30.000Z) to 0x10000001e" in done.stderr
    assert not (tmp_path / "new").exists()


def test_numbers_grow_beyond_those_that_are_left_out(digests):
    run("restore data --logs-from logs --data-dir new --before 2023-11-14T23:13:22.5+01:00")
    old, new = read_backup("data", log_dir="logs").state, read_backup("new").state
    assert sorted(new.tree.children_of("/")) == ["0", "zookeeper"]
    assert new.zxid > old.zxid
    for space in (ETCD, CONSUL):
        assert new.keys.get(space).table.count == 1
        assert new.keys.get(space).revision > old.keys.get(space).revision


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("data", "--logs-from"),
        ("data/identity", "other backups have no log"),
        ("data --keep-revision", "revisions would repeat"),
        ("data --before yesterday", "neither a zxid"),
    ],
)
def test_a_wrong_call_is_explained(digests, words, said):
    assert said in run(f"restore --data-dir new --before {FIRST + 1} {words}").stderr


def test_the_data_of_zkpy_etcd_is_found(digests, tmp_path):
    (tmp_path / "etcd/member/snap").mkdir(parents=True)
    (tmp_path / "data").rename("etcd/member/snap/db")
    assert read_before("etcd", "logs", Zxid(FIRST + 15)).state.digest == digests[15]


def test_a_clock_that_went_back_is_reported(tmp_path):
    write_history(tmp_path, [1000, 9000, 2000, 9000])
    backup = read_before(f"{tmp_path}/data", f"{tmp_path}/logs", Time(5000))
    assert backup.state.zxid == FIRST
    assert "the clock went back" in backup.notes[0]


def test_a_time_needs_its_zone_unless_the_machine_uses_utc():
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "UTC0")
            time.tzset()
            assert parse_point("2023-11-14 22:13:20") == Time(TIMES[0])
            patch.setenv("TZ", "CET-1")
            time.tzset()
            assert parse_point("2023-11-14 22:13:20 UTC") == Time(TIMES[0])
            with pytest.raises(ValueError, match=r"22:13:20Z for UTC.*22:13:20\+01:00"):
                parse_point("2023-11-14 22:13:20")
    finally:
        time.tzset()


@pytest.mark.parametrize(
    ("words", "numbers"),
    [
        (f"--since {show_time(TIMES[3])} --before {FIRST + 6:#x}", [3, 4, 5]),
        (f"--path /3 --path /1 --key 1 --before {show_time(TIMES[13])}", [1, 3, 10, 11]),
    ],
)
def test_the_options_of_log_combine(digests, words, numbers):
    lines = run(f"log logs --json {words}").stdout.splitlines()
    assert [json.loads(line)["zxid"] - FIRST for line in lines] == numbers


def test_log_selects_each_write_that_can_concern_a_path_or_a_prefix():
    delete = etcd.RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=b"app/a"))
    nested = etcd.RequestOp(request_txn=etcd.TxnRequest(failure=[delete]))
    others = [
        txns.DeleteTxn("/apple"),
        txns.CloseSessionTxn(),
        delete_range(b"app"),
        delete_range(b"a", b"app/"),
        delete_range(b"app0", b"\0"),
        write(ETCD, etcd.LeaseRevokeRequest(ID=5)),
        write(ETCD_AUTH, etcd.PutRequest(key=b"app/a")),
        consul(Verb.DELETE, b"a"),
        consul(Verb.DELETE_TREE, b"apple"),
        consul(Verb.DESTROY_SESSION, session="s"),
    ]
    selected = [
        txns.MultiTxn((txns.DeleteTxn("/app/a"), txns.CreateTxn("/app/b", b"", (), SESSION, 1))),
        txns.CloseSessionTxn(),
        delete_range(b"\0", b"\0"),
        delete_range(b"a", b"b"),
        delete_range(b"app/x", b"z"),
        write(ETCD, etcd.TxnRequest(success=[nested])),
        write(ETCD, etcd.PutRequest(key=b"app/a", lease=5)),
        write(ETCD, etcd.LeaseRevokeRequest(ID=5)),
        consul(Verb.DELETE_TREE),
        consul(Verb.DELETE_TREE, b"app/a"),
        consul(Verb.LOCK, b"app/a", session="s"),
        consul(Verb.DESTROY_SESSION, session="s"),
        write(CONSUL, etcd.LeaseRevokeRequest(ID=lease_of("s"))),
    ]
    selection = Selection(("/app",), (b"app/",))
    assert [txn for txn in others + selected if selection.includes(make_entry(txn))] == selected
