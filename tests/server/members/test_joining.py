"""The seat that `zkpy etcd` finds in its data directory, or gets from the other members."""

import pytest

from zkpy.base.effects import Identity
from zkpy.base.errors import ConfigError, NotYetError
from zkpy.base.membership import parse_configuration
from zkpy.cli.etcd import load_config
from zkpy.config.etcd_members import number_members
from zkpy.offline import bootstrap
from zkpy.replica.membership import founding_set
from zkpy.server.members import joining
from zkpy.server.members.addresses import Directory
from zkpy.server.members.inquiry import Answer
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import write_identity
from zkpy.zab.quorum import VoterSet

OWN = ("--name=b", "--data-dir=.", "--listen-peer-urls=http://b:1")
ALONE = (*OWN, "--initial-cluster=b=http://b:1")
BOTH = (*OWN, "--initial-cluster=a=http://a:1,b=http://b:1")
JOINED = (*BOTH, "--initial-cluster-state=existing")
TWO = parse_configuration("server.7=a:1:1\nserver.8=b:1:1")
BEFORE = founding_set(TWO, 0).at(1)
WITHOUT_B = founding_set(parse_configuration("server.7=a:1:1"), 0)
JOINT = BEFORE.join(WITHOUT_B.members, WITHOUT_B.note).at(2)
AFTER = JOINT.leave().at(3)


@pytest.fixture(autouse=True)
def answers(tmp_path, monkeypatch):
    """Host -> what the member there answers."""
    given = {}
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(joining, "ask_for_members", lambda _, at: given.get(at.host, "no answer"))
    return given


def record(server_id, committed, proposed=None):
    sets = committed.encode(), (proposed or committed).encode()
    write_identity(OsFileSystem(), ".", Identity(b"c" * 16, server_id, False, 1, *sets))


def start(flags):
    config = load_config(flags, may_ask=True)
    return config.server_id, config.membership.voters


@pytest.mark.parametrize("flags", [ALONE, JOINED])
@pytest.mark.parametrize("sets", [(BEFORE, JOINT), (JOINT, JOINT), (JOINT, AFTER)])
def test_a_member_starts_while_its_removal_may_still_need_its_vote(flags, sets):
    record(8, *sets)
    assert start(flags) == (8, [7, 8])


@pytest.mark.parametrize("flags", [ALONE, BOTH, JOINED])
def test_a_removed_member_is_told_how_to_join_again(flags):
    record(8, AFTER)
    with pytest.raises(ConfigError, match="has been removed.*member add.*empty data directory"):
        start(flags)


@pytest.mark.parametrize("flags", [ALONE, BOTH, JOINED])
def test_a_recovered_member_keeps_its_id_and_is_alone(flags, answers):
    answers["a"] = Answer(TWO, 1)
    record(8, VoterSet.of([8]).at(5))
    bootstrap.mark_held(load_config(ALONE))
    assert start(flags) == (8, [8])


def test_restored_data_begins_no_cluster_beside_a_member_of_the_old_one(answers):
    ids = number_members("ab")
    record(ids["b"], VoterSet.of([ids["b"]]))
    bootstrap.mark_seed(load_config(ALONE))
    answers["a"] = Answer(TWO, 1)
    with pytest.raises(NotYetError, match="http://a:1 is a member of another one"):
        start(BOTH)
    answers["a"] = Answer(TWO, 0)
    assert start(BOTH) == (ids["b"], sorted(ids.values()))


def test_an_address_on_an_interface_that_this_machine_lacks_is_passed_over():
    members = parse_configuration("server.7=[fe80::1%missing]:1:2|127.0.0.1:1:2")
    directory = Directory(members.servers.values(), 8)
    assert [address for _, address in directory.quorum(7)] == [("127.0.0.1", 1)]
