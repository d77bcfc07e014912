"""`zkpy restore` takes the snapshots of a real etcd: Debian's 3.4, and the 3.6 that Go builds."""

import random
import shutil
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from tests import debian
from tests.bench.etcd import build, start_etcd
from tests.json_clients import Etcd, Refused
from tests.waiting import until
from zkpy.cli.main import zkpy
from zkpy.testing import Server

pytestmark = pytest.mark.served

LEASE = 0x77


def find_program(name):
    if name == "debian":
        program = debian.install("etcd-server", lambda: shutil.which("etcd"))
        return program or pytest.skip("etcd is missing: apt-get install etcd-server")
    return build() / "server" if shutil.which("go") else pytest.skip("Go is missing")


def fill(etcd):
    """Enough for trees of several pages, with deletions before and after a compaction."""
    rng = random.Random(1)
    etcd("lease/grant", ID=LEASE, TTL=600)
    for number in range(120):
        key = b"app/%d" % rng.randrange(40)
        if rng.random() < 0.25:
            etcd("kv/deleterange", key=key)
        else:
            value = rng.randbytes(rng.choice([0, 10, 300, 9000]))
            revision = etcd.put(key, value, lease=rng.choice([0, LEASE]))
        if number == 60:
            etcd("kv/compaction", revision=(compacted := revision), physical=True)
    etcd("auth/role/add", name="reader")
    etcd("auth/role/grant", name="reader", perm={"key": b"app/", "range_end": b"app0"})
    etcd("auth/user/add", name="ann", password="gänseblümchen")
    etcd("auth/user/grant", user="ann", role="reader")
    return compacted


@pytest.fixture(scope="module", params=["debian", "go"])
def old(request, tmp_path_factory):
    """What a real etcd has answered, and its snapshot."""
    directory = tmp_path_factory.mktemp("etcd")
    with ExitStack() as stack:
        started = start_etcd(stack, directory, 1, find_program(request.param))
        etcd = Etcd(int(started.endpoints.rpartition(":")[2]))
        until(etcd.serves)
        compacted = fill(etcd)
        last = etcd.put(b"last")
        states = {at: etcd.everything(revision=at) for at in range(compacted, last + 1)}
        events = etcd.first_news(compacted + 1)["events"]
        root = etcd.enable_users("secret")
        (directory / "snapshot").write_bytes(root.snapshot())
    return SimpleNamespace(**locals())


@contextmanager
def restored(tmp_path, *arguments):
    done = CliRunner().invoke(
        zkpy, ["restore", f"--data-dir={tmp_path}/data-0", *map(str, arguments)]
    )
    assert done.exit_code == 0, done.output
    assert "1 lease, 2 users, 2 roles" in done.output
    with Server(tmp_path) as server:
        yield Etcd(server.etcd_port)


def test_keys_leases_and_users_come_back_at_a_later_revision(old, tmp_path):
    with restored(tmp_path, old.directory / "snapshot") as stranger:
        with pytest.raises(Refused, match="user name is empty"):
            stranger.everything()
        with pytest.raises(Refused, match="authentication failed"):
            stranger.log_in("root", "wrong")
        ann = stranger.log_in("ann", "gänseblümchen")
        assert ann("kv/range", key=b"app/", range_end=b"app0")["kvs"] == old.states[old.last][:-1]
        with pytest.raises(Refused, match="permission denied"):
            ann.put(b"app/1")

        root = stranger.log_in("root", "secret")
        assert root.everything() == old.states[old.last]
        assert int(root.first_news(old.last + 1)["compact_revision"]) > old.last + 10**9
        assert root("lease/timetolive", ID=LEASE)["grantedTTL"] == "600"
        root("lease/revoke", ID=LEASE)
        assert root.everything() == [row for row in old.states[old.last] if "lease" not in row]


def test_the_files_of_a_stopped_etcd_come_back_with_their_history(old, tmp_path):
    database = old.directory / "m0/member/snap/db"
    with restored(tmp_path, database, "--keep-revision", "--skip-hash-check") as stranger:
        root = stranger.log_in("root", "secret")
        assert {at: root.everything(revision=at) for at in old.states} == old.states
        assert root.first_news(old.compacted + 1)["events"] == old.events
        with pytest.raises(Refused, match="compacted"):
            root.everything(revision=old.compacted - 1)
        assert root.put(b"next") == old.last + 1
