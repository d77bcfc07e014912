"""`zkpy etcd` fetches what the plan of its start asks for, and works on the directory last."""

import socket
from pathlib import Path

import pytest

from tests.cli.test_etcdutl import imitate_etcdutl
from tests.etcd.stores import Shape, Store
from tests.offline.test_refusals import DATA, SMALL, leave_data, leave_in_member, leave_notes
from tests.start.test_start_plan import ALL, OURS, REMOVED, THEIRS
from zkpy.base.errors import ConfigError, NotYetError
from zkpy.base.membership import parse_configuration
from zkpy.cli import etcd
from zkpy.server.members import joining
from zkpy.start.facts import Answer, EtcdData
from zkpy.start.member_directory import make_wal_file
from zkpy.start.procedure import peek
from zkpy.testing.realserver import free_ports
from zkpy.zab.quorum import VoterSet

OTHERS = "a=http://a:1,c=http://c:1"


class Starting:
    """The other servers all give `answer`."""

    def __init__(self):
        self.answer, self.asked, (self.port,) = "no answer", [], free_ports(1)

    def ask(self, config, certificates, mechanism, address):
        self.asked.append((address.host, certificates is not None, mechanism is not None))
        return self.answer

    def __call__(self, *flags, scheme="http"):
        own, others = f"{scheme}://127.0.0.1:{self.port}", OTHERS.replace("http", scheme)
        usual = f"--name=b --data-dir={DATA} -D{SMALL} --initial-cluster={others},b={own}".split()
        urls = "--listen-client-urls=http://127.0.0.1:0", f"--listen-peer-urls={own}"
        return etcd.find_start((*usual, *urls, *flags))


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("home").mkdir()
    starting = Starting()
    monkeypatch.setattr(joining, "ask_for_members", starting.ask)
    return starting


def test_an_added_member_takes_the_id_that_the_cluster_has_chosen(start):
    members = parse_configuration(f"server.7=a:1:1\nserver.8=127.0.0.1:{start.port}:{start.port}")
    start.answer = Answer(members, 9, OURS)
    config, _ = start("--initial-cluster-state=existing")
    assert (config.server_id, config.membership.voters) == (8, [7, 8])
    assert sorted(start.asked) == [("a", False, False), ("c", False, False)]


@pytest.mark.parametrize(("security", "logs_in"), [("takes-logins", False), ("logs-in", True)])
def test_the_others_are_asked_with_the_certificate_and_the_login(
    start, settings, security, logs_in
):
    own, trusted = (line.partition("=")[2] for line in settings["certificate"])
    flags = [
        f"--peer-cert-file={own}",
        f"--peer-key-file={own}",
        f"--peer-trusted-ca-file={trusted}",
    ]
    flags += [f"-D{line}" for line in settings[security]]
    with pytest.raises(NotYetError, match="https://a:1: no answer"):
        start("--initial-cluster-state=existing", *flags, scheme="https")
    assert sorted(start.asked) == [("a", True, logs_in), ("c", True, logs_in)]


def test_the_token_keeps_only_a_new_member_out(start):
    start.answer = Answer(parse_configuration("server.7=a:1:1"), 9, THEIRS, "production")
    with pytest.raises(NotYetError, match="so they are another cluster"):
        start()
    with pytest.raises(NotYetError, match="the cluster has no member with the peer URL http://"):
        start("--initial-cluster-state=existing")


def test_the_variable_for_a_snapshot_keeps_an_empty_cluster_from_beginning(start, monkeypatch):
    start()
    monkeypatch.setenv("ETCD_START_FROM_SNAPSHOT", "yes")
    with pytest.raises(ConfigError, match="ETCD_START_FROM_SNAPSHOT"):
        start()


def test_a_member_with_data_asks_no_other_and_ignores_the_flags(start):
    leave_data(ALL)
    config, _ = start()
    assert (config.server_id, config.membership.voters, start.asked) == (2, [1, 2, 3], [])


def test_a_forced_member_becomes_the_only_voter(start):
    leave_data(ALL)
    config, flags = start("--force-new-cluster")
    assert VoterSet.decode(peek(config.data_dir).identity.proposed_voters).voters() == [2]
    assert flags.is_forced and not flags.wants_snapshot


@pytest.mark.parametrize("voters", [ALL, REMOVED], ids=["member", "removed"])
def test_without_its_directory_member_a_server_starts_as_its_flags_say(start, voters):
    leave_in_member(voters)
    Path(DATA, "member").rename("gone")
    with pytest.raises(ConfigError, match="no-such"):
        start("-DtickTime=no-such")
    config, _ = start()
    assert config.membership.voters != [1, 2, 3] and len(config.membership.voters) == 3
    assert peek(config.data_dir).identity is None


def test_a_removed_member_is_told_so_even_if_its_list_cannot_be_loaded(start):
    def load(members):
        raise ConfigError("two servers have one address")

    leave_data(REMOVED)
    with pytest.raises(ConfigError, match="has been removed"):
        joining.find_start(DATA, load, is_forced=False, wants_snapshot=False)


@pytest.mark.parametrize(("flags", "voters"), [((), 2), (("--force-new-cluster",), 1)])
def test_a_converted_directory_is_forced_only_by_the_flag(start, flags, voters):
    Path("home/saved").write_bytes(Store(Shape(3, revisions=9)).pack())
    imitate_etcdutl(Path(DATA), urls={"a": "http://a:1", "b": f"http://127.0.0.1:{start.port}"})
    config, _ = start(*flags)
    assert len(config.membership.voters) == voters


def test_no_data_is_moved_by_a_start_that_cannot_have_its_ports(start):
    leave_data(ALL)
    with socket.create_server(("127.0.0.1", start.port)), pytest.raises(ConfigError):
        start()
    assert peek(DATA).identity is not None


def test_a_start_without_work_leaves_its_ports_to_the_server(start):
    """The server waits for a port that is taken, and says so."""
    with socket.create_server(("127.0.0.1", start.port)):
        assert start()[0].is_ensemble


def test_no_directory_is_converted_by_a_start_that_cannot_have_its_ports(start):
    Path("home/saved").write_bytes(Store(Shape(3, revisions=9)).pack())
    imitate_etcdutl(Path(DATA), urls={"a": "http://a:1", "b": f"http://127.0.0.1:{start.port}"})
    with socket.create_server(("127.0.0.1", start.port)), pytest.raises(ConfigError):
        start()
    assert Path(DATA, "member/snap/db").is_file()


def test_the_note_of_an_earlier_release_is_not_taken_for_etcds_database(start):
    leave_data(ALL)
    leave_notes(OURS)
    assert start()[1].data is EtcdData.NONE


def test_a_server_that_has_lost_its_database_may_join_but_begins_no_cluster(start):
    make_wal_file(f"{DATA}/member/snap/db")
    with pytest.raises(ConfigError, match="was moved or emptied"):
        start()
    members = parse_configuration(f"server.7=a:1:1\nserver.8=127.0.0.1:{start.port}:{start.port}")
    start.answer = Answer(members, 9, OURS)
    assert start("--initial-cluster-state=existing")[0].server_id == 8
