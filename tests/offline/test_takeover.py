"""A data directory that follows a running ZooKeeper."""

from contextlib import closing

import pytest

from tests.offline.zookeeper_files.histories import History
from tests.offline.zookeeper_files.test_snapshot import sealed, written
from zkpy.config import parse, read_properties
from zkpy.offline.migrate import Source
from zkpy.offline.takeover import Takeover
from zkpy.offline.zookeeper_files.convert import to_state
from zkpy.offline.zookeeper_files.log import LogRewritten
from zkpy.offline.zookeeper_files.records import FILE_VERSION, LOG_MAGIC, FileHeader
from zkpy.start.data import open_storage, replayed


@pytest.fixture
def config(tmp_path):
    lines = read_properties(f"dataDir={tmp_path / 'new'}\nclientPort=2181", "zoo.cfg")
    return parse(lines, "zoo.cfg", None)


class Running:
    """The files of a ZooKeeper that runs."""

    def __init__(self, directory, seed):
        self.history = History(seed)
        self.version = directory / "old" / "version-2"
        self.version.mkdir(parents=True)
        self.source = Source(str(directory / "old"))
        self.history.grow(30)
        (self.version / "snapshot.1e").write_bytes(written(self.history.tree))
        self.grow(40)

    def grow(self, count):
        self.history.grow(count)
        self.write(self.history.logged[30:])

    def write(self, logged):
        head = FileHeader(LOG_MAGIC, FILE_VERSION, 0).encode()
        entries = b"".join(sealed(header.encode() + body) for header, body in logged)
        (self.version / "log.1f").write_bytes(head + entries + bytes(512))


def test_a_server_goes_on_where_zookeeper_stopped(tmp_path, config, seed):
    old = Running(tmp_path, seed)
    target = Takeover.begin(config)
    with closing(target.storage):
        target.copy(old.source.load(grows=True))
        for count in (0, 1, 50):
            old.grow(count)
            assert target.follow() == count
        old.grow(7)
        (old.version / "acceptedEpoch").write_text("3")
        assert target.follow(ended=True) == 7
        known = target.finish(bytes(16), stopped_ms=1000)
    expected = to_state(old.history.tree)
    storage, recovered = open_storage(config)
    with closing(storage):
        assert recovered.identity is not None and recovered.identity.accepted_epoch == 3
        storage.put_in_order()
        assert recovered.committed == expected.zxid == storage.last_zxid
        state = replayed(recovered)
        assert (state.digest, state.zxid) == (expected.digest, expected.zxid)
        assert (known.identity, known.snapshot_zxid) == (recovered.identity, expected.zxid)
        assert known.snapshot_chain == recovered.entries[-1].chain
        assert replayed(known).digest == known.snapshot_digest == expected.digest


def test_what_zookeeper_has_cut_off_is_copied_again(tmp_path, config):
    old = Running(tmp_path, 5)
    target = Takeover.begin(config)
    with closing(target.storage):
        target.copy(old.source.load(grows=True))
        del old.history.logged[60:]
        old.write(old.history.logged[30:])
        with pytest.raises(LogRewritten):
            target.follow()
        target.copy(old.source.load(grows=False))
        target.finish(bytes(16), stopped_ms=1000)
        assert target.state.zxid == 60
    storage, recovered = open_storage(config)
    with closing(storage):
        assert replayed(recovered).digest == target.state.digest
