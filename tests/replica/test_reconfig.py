"""Changes of membership from a client's side; the only voter is this member."""

import pytest

from tests.simulator.single_server import Solo
from zkpy.base.membership import parse_configuration
from zkpy.replica.keys.authorization import STAMP
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.leader.reconfigs import CONNECTING_MS
from zkpy.replica.status import status_of
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.wire import records
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.etcd import PutRequest, RangeRequest
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import OPEN_ACL
from zkpy.zab.quorum import VoterSet

CONFIG = "/zookeeper/config"
ONE = "server.1=a:1:2:participant;a:3"
TWO = "server.2=b:1:2:observer;b:3"
CHANGED = 3


@pytest.fixture
def world():
    return Solo(membership=parse_configuration(ONE))


@pytest.fixture
def client(world):
    client = world.connect()
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:test"))
    return client


def reconfig(joining="", leaving="", version=-1):
    return records.ReconfigRequest(joining, leaving, "", version)


def text_of(reply):
    body = reply.body
    assert isinstance(body, (records.ReconfigResponse, records.GetDataResponse)), reply
    return body.data.decode()


def test_a_new_ensemble_shows_its_members_in_the_configuration(world, client):
    shown = client.get(CONFIG)
    assert isinstance(shown.body, records.GetDataResponse)
    stat, version = shown.body.stat, shown.body.stat.mzxid
    assert text_of(shown) == f"{ONE}\nversion={version:x}"
    assert (stat.version, stat.mtime, stat.czxid) == (-1, 5, 0)
    assert world.replica.zab.member.voters.version == version


def test_the_reply_to_a_reconfig_equals_a_read_of_the_configuration(world, client):
    watching = world.connect()
    watching.get(CONFIG, watch=True)
    changed = client.ask(OpCode.RECONFIG, reconfig(TWO))
    assert text_of(changed) == f"{ONE}\n{TWO}\nversion={changed.zxid:x}"
    assert isinstance(changed.body, records.ReconfigResponse)
    assert changed.body.stat.mzxid == changed.zxid
    assert changed.body.stat.mtime == world.wall
    assert client.get(CONFIG).body == records.GetDataResponse(changed.body.data, changed.body.stat)
    assert watching.watch_events == [(CHANGED, CONFIG)]
    assert not world.replica.zab.member.voters.joint
    assert world.replica.zab.member.voters.everyone() == [1, 2]


def test_each_reconfig_fires_a_watch_though_the_version_stays(world, client):
    """A setData cannot be recognised by its new version here: this znode always has -1."""
    watching = world.connect()
    for _ in range(2):
        watching.get(CONFIG, watch=True)
        client.ask(OpCode.RECONFIG, reconfig(TWO))
    assert watching.watch_events == [(CHANGED, CONFIG)] * 2


def test_a_read_of_keys_is_answered_though_the_leader_stops_serving_clients_meanwhile():
    """With `leaderServes=no`, it serves none while the voter set is a joint one."""
    world = Solo(membership=parse_configuration(ONE), leader_serves=False, changes_per_pass=4)
    replica, client, writer = world.replica, world.connect(), world.connect()
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:test"))
    write = OpCode.SET_DATA, records.SetDataRequest("/", b"", -1)
    for _ in range(6):  # each of them fills a pass
        writer.send(OpCode.MULTI, MultiRequest([write] * 4))
    client.send(OpCode.RECONFIG, reconfig(TWO))
    writer.send(*write)
    last = replica.zab.log.last
    while replica.zab.log.committed < last:
        world.step()
    world.disk_works = False  # the set stays a joint one
    number = replica.keys.read(RangeRequest(key=b"a"), world.now)
    world.step()
    assert replica.clients.requests.confirmed, "its sync waits for all three"
    world.advance(100)
    assert writer.closed
    assert [(each, answer.count) for each, answer in replica.keys.take_answers()] == [(number, 0)]


def test_reconfigs_can_follow_each_other_at_once(client):
    """The second one waits until the first is complete, without an error."""
    first = client.send(OpCode.RECONFIG, reconfig(TWO))
    second = client.send(OpCode.RECONFIG, reconfig(leaving="2"))
    client.world.run()
    assert text_of(client.reply(first)).count("server.") == 2
    assert text_of(client.reply(second)).count("server.") == 1


def test_reconfigs_of_two_clients_at_once(world, client):
    """The second one arrives before the first is decided, and is refused."""
    other = world.connect()
    other.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:test"))
    world.disk_works = False
    xids = client.send(OpCode.RECONFIG, reconfig(TWO)), other.send(OpCode.RECONFIG, reconfig(TWO))
    world.disk_works = True
    world.run()
    assert client.reply(xids[0]).error == 0
    assert other.reply(xids[1]).error == ErrorCode.RECONFIG_IN_PROGRESS


def test_a_reconfig_waits_until_the_one_before_is_complete(world, client):
    other = world.connect()
    other.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:test"))
    world.disk_works = False
    first = client.send(OpCode.RECONFIG, reconfig(TWO))
    world.step()
    world.save()
    world.step()
    assert client.reply(first).error == 0 and world.replica.zab.changing_voters
    second = other.send(OpCode.RECONFIG, reconfig(leaving="2", version=client.reply(first).zxid))
    world.step()
    assert len(other.replies) == 1, "that to its auth packet"
    world.disk_works = True
    world.run()
    assert text_of(other.reply(second)).count("server.") == 1


def test_no_request_overtakes_a_reconfig_on_its_connection(client):
    create = records.CreateRequest("/a", b"", list(OPEN_ACL), 0)
    xids = [
        client.send(OpCode.CREATE, create),
        client.send(OpCode.RECONFIG, reconfig(TWO)),
        client.send(OpCode.SET_DATA, records.SetDataRequest("/a", b"x", -1)),
        client.send(OpCode.GET_DATA, records.GetDataRequest(CONFIG, False)),
    ]
    client.world.run()
    answered = [reply for reply in client.replies if reply.xid in xids]
    assert [reply.xid for reply in answered] == xids
    zxids = [reply.zxid for reply in answered]
    assert zxids == sorted(zxids)
    assert text_of(answered[3]).endswith(f"version={zxids[1]:x}")


def test_a_reconfig_can_require_a_version(client):
    version = client.get(CONFIG).body.stat.mzxid
    refused = client.ask(OpCode.RECONFIG, reconfig(TWO, version=version + 1))
    assert refused.error == ErrorCode.BAD_VERSION
    changed = client.ask(OpCode.RECONFIG, reconfig(TWO, version=version))
    assert client.ask(OpCode.RECONFIG, reconfig(leaving="2", version=version)).error
    again = client.ask(OpCode.RECONFIG, reconfig(leaving="2", version=changed.zxid))
    assert again.error == 0


def test_a_reconfig_without_a_quorum_of_new_voters_is_refused(world, client):
    world.advance(CONNECTING_MS)
    joining = TWO.replace("observer", "participant")
    refused = client.ask(OpCode.RECONFIG, reconfig(joining))
    assert refused.error == ErrorCode.NEW_CONFIG_NO_QUORUM
    assert client.create("/a").error == 0


def test_reconfig_needs_permission_and_reconfig_enabled(world):
    assert world.connect().ask(OpCode.RECONFIG, reconfig(TWO)).error == ErrorCode.NO_AUTH
    alone = Solo().connect()
    assert alone.ask(OpCode.RECONFIG, reconfig(TWO)).error == ErrorCode.RECONFIG_DISABLED


def test_a_standalone_server_refuses_reconfig():
    client = Solo(rules=Rules(reconfig_enabled=True)).connect()
    assert client.ask(OpCode.RECONFIG, reconfig(TWO)).error == ErrorCode.UNIMPLEMENTED
    assert client.create("/a").error == 0, "the connection goes on"


def test_the_configuration_survives_a_restart(world, client):
    changed = client.ask(OpCode.RECONFIG, reconfig(TWO))
    again = Solo(world.recovered(), membership=parse_configuration(ONE))
    assert text_of(again.connect().get(CONFIG)) == text_of(changed)
    assert again.replica.zab.member.voters.everyone() == [1, 2]
    client = again.connect()
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:test"))
    assert client.ask(OpCode.RECONFIG, reconfig(leaving="2", version=changed.zxid)).error == 0


def alone_before(text):
    """A server started alone, and is now part of an ensemble."""
    before = Solo()
    before.connect().create("/a")
    return Solo(before.recovered(), membership=parse_configuration(text))


@pytest.mark.parametrize("role", ["participant", "observer"])
def test_a_log_without_addresses_takes_them_from_the_files(role):
    """The leader does it by itself, because a reconfig starts from what clients see."""
    world = alone_before(ONE.replace("participant", role))
    client = world.connect()
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:test"))
    version = world.replica.zab.member.voters.decided
    assert text_of(client.get(CONFIG)) == f"{ONE}\nversion={version:x}"
    assert world.replica.zab.member.voters.members == VoterSet.of([1]).members
    changed = client.ask(OpCode.RECONFIG, reconfig(TWO, version=version))
    assert text_of(changed) == f"{ONE}\n{TWO}\nversion={changed.zxid:x}"


def test_a_log_whose_members_the_files_do_not_name_stays_without_addresses():
    world = alone_before(TWO)
    assert world.connect().get(CONFIG).body.data == b""
    assert not world.replica.zab.member.voters.note


def test_the_log_holds_a_joint_set_and_what_follows(world, client):
    client.ask(OpCode.RECONFIG, reconfig(TWO))
    sets = [VoterSet.decode(entry.data) for entry in world.log if entry.kind == 1]
    assert [each.joint for each in sets] == [False, True, False]
    joint = [entry.zxid for entry in world.log if entry.kind == 1][1]
    assert [each.decided for each in sets] == [0, 0, joint]


def test_the_size_of_the_quorum_leaves_out_voters_without_weight(world, client):
    members = f"{ONE},{TWO.replace('observer', 'participant')},weight.2=0"
    client.ask(OpCode.RECONFIG, records.ReconfigRequest("", "", members, -1))
    assert world.replica.zab.member.voters.voters() == [1, 2]
    assert status_of(world.replica).voters == 1


def test_a_reconfig_is_sent_back_if_etcds_rights_have_changed_since_it_was_judged(world):
    client, keys = world.connect(), world.replica.keys
    link = world.replica.clients.links.by_id[client.link]

    def stamp():
        link.identities = (("super", ""), (STAMP, str(world.replica.state.zxid)))

    stamp()
    keys.write(PutRequest(key=b"users/root"), world.now, ETCD_AUTH)
    world.run()
    assert client.ask(OpCode.RECONFIG, reconfig(TWO)).error == ErrorCode.BAD_VERSION
    stamp()
    keys.write(PutRequest(key=b"other"), world.now)
    world.run()
    assert TWO in text_of(client.ask(OpCode.RECONFIG, reconfig(TWO)))
