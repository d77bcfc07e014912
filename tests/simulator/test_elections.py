"""Elections, leaderships and links under faults.

Numbers in docstrings are issues of ZooKeeper (see tests/zookeeper_bugs.toml); rules such as A14 are
in `zkpy/simulator/rules.py`.
"""

import attrs
import pytest

from tests.simulator.raw import Raw
from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from zkpy.simulator.histories import Op
from zkpy.simulator.network import PEER
from zkpy.simulator.world import MS, SECOND
from zkpy.wire import records
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.peer import NO_VOTE, Role
from zkpy.wire.votes import decode_notification, encode_notification


def leaderships(stage):
    """Number of times that a member began to serve as leader."""
    marks = stage.ensemble.timeline.marks
    return sum(
        mark.kind == "role" and mark.text.startswith("leading") and mark.text.endswith("serving")
        for mark in marks
    )


# --- elections end


@pytest.mark.parametrize("voters", [3, 5, 7])
@pytest.mark.parametrize("delay_ms", [1, 60])
def test_elections_end_although_leaders_die_again_and_again(voters, delay_ms):
    """569, 1419, 498, 512, A14: the network is slower than resend and decision times, and each
    leader dies as soon as it serves; as many members are down as the quorum allows."""
    stage = begin(voters=voters, delay=delay_ms * MS, jitter=delay_ms * MS)
    down = []
    for _ in range(6):
        leader = leader_of(stage).sid
        down.append(leader)
        play(stage, f"kill {leader}")
        if len(down) > (voters - 1) // 2:
            play(stage, f"boot {down.pop(0)}")
        printed = play(stage, "until leader")
        assert not [line for line in printed if line.startswith("not")], printed
    settle(stage)


def test_a_leader_that_loses_its_supporter_is_replaced_at_once():
    """3109: it restarts while the elected leader waits for its epoch's quorum, which needs it. The
    others must not wait for the whole initLimit, which is 10 s here."""
    stage = begin("client a leader", "ask a create /x one", voters=3, init_ticks=50)
    low, high = followers_of(stage)
    play(stage, "kill leader")
    heir = stage.ensemble.members[high].replica.zab
    while heir.role is not Role.LEADING:
        run(stage, MS // 10)
    assert not heir.learners
    play(stage, f"kill {low}", f"boot {low}")
    started = stage.world.now
    play(stage, "until leader")
    assert stage.world.now - started < SECOND
    settle(stage)


@pytest.mark.parametrize("whose", ["heir", "supporter"])
@pytest.mark.parametrize("calls", range(1, 13))
def test_a_crash_at_any_call_of_an_election_loses_nothing(calls, whose):
    """1653, 2307, 2354, 4269: the disk has the promise of the epoch, or half of it, and nothing of
    the epoch itself. The member starts again, sound, and votes by its log."""
    stage = begin("client a leader", "ask a create /x one", "run 300ms", voters=3)
    supporter, heir = followers_of(stage)
    old = leader_of(stage).sid
    stage.ensemble.restart_mean = 1 << 50
    victim = stage.ensemble.members[heir if whose == "heir" else supporter]
    victim.fs.cut_power_at(victim.fs.calls + calls)
    play(stage, f"power {old}", "run 2s")
    victim.crash(power=True)
    booted = play(stage, f"boot {victim.sid}")
    assert not [line for line in booted if "suspect" in line], booted
    printed = play(stage, "until leader", "client b leader", "ask b get /x")
    assert "one" in printed[-1]
    settle(stage)


# --- keeping the leadership


def bridge_of_five(leader):
    """Two halves that only one member can reach both of; it is not the leader."""
    others = [sid for sid in range(1, 6) if sid != leader]
    left, right = others[:2], [others[3], leader]
    return [pair for a in left for b in right for pair in ((a, b), (b, a))]


def cut_off(victim, leader, ways):
    pairs = {"to": [(victim, leader)], "from": [(leader, victim)]}
    return pairs.get(ways, pairs["to"] + pairs["from"])


@pytest.mark.parametrize("ways", ["to", "from", "both", "bridge"])
def test_a_follower_cut_off_from_the_leader_alone_causes_no_election(ways):
    """With a follower cut off from the leader alone, in any direction, or with a bridge, the others
    go on."""
    stage = begin("client a leader", "ask a create /x one", voters=5)
    leader = leader_of(stage).sid
    victim = followers_of(stage)[0]
    pairs = bridge_of_five(leader) if ways == "bridge" else cut_off(victim, leader, ways)
    stage.ensemble.network.block(pairs)
    for i in range(20):
        run(stage, 500 * MS)
        printed = play(stage, f"ask a set /x {i}")
        assert "version" in printed[-1], printed
    assert leaderships(stage) == 1
    stage.ensemble.network.unblock(pairs)
    settle(stage)
    assert leaderships(stage) <= 2, "a member that promised a later epoch may cost one more"


@pytest.mark.parametrize("refusing", [1, 2, 3])
def test_a_member_that_refuses_the_logins_of_others_follows_one_of_them(refusing):
    """Votes for it count as none there (`server.members.votes`)."""
    stage = begin("client a leader", "ask a create /x one", "run 1s", voters=3)
    network = stage.ensemble.network
    send, dial, dialled = network.send_datagram, network.dial, []

    def send_votes(source, target, data):
        said = decode_notification(data)
        if target == refusing or said.leader != refusing:
            send(source, target, data)
        elif said.role == Role.LOOKING:
            none = attrs.evolve(said, leader=NO_VOTE, zxid=-1)
            send(source, target, encode_notification(none))

    def note_dial(source, target, port):
        if port == PEER:
            dialled.append(target)
        return dial(source, target, port)

    leader = leader_of(stage).sid
    play(stage, f"kill {leader}")
    network.send_datagram, network.dial = send_votes, note_dial
    play(stage, f"boot {leader}", "until leader")
    settle(stage)
    assert leader_of(stage).sid != refusing and refusing not in dialled


@pytest.mark.parametrize("flaps", [200, 1100])
def test_a_flapping_follower_causes_no_election(flaps):
    """A follower that comes and goes causes no election."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    leader, victim = leader_of(stage).sid, followers_of(stage)[0]
    for i in range(8):
        play(stage, f"isolate {victim}", f"run {flaps}ms", "heal", f"run {flaps}ms")
        printed = play(stage, f"ask a set /x {i}")
        assert "version" in printed[-1], printed
    assert leaderships(stage) == 1
    assert leader_of(stage).sid == leader
    settle(stage)


@pytest.mark.parametrize("down_ms", [0, 700])
def test_a_returning_member_causes_no_election(down_ms):
    """975, 1732: a member that starts again joins the leader that it finds."""
    stage = begin("client a leader", voters=3)
    leader, victim = leader_of(stage).sid, followers_of(stage)[0]
    for _ in range(5):
        play(stage, f"kill {victim}", f"run {down_ms}ms", f"boot {victim}", "until equal")
    assert leaderships(stage) == 1
    assert leader_of(stage).sid == leader
    settle(stage)


@pytest.mark.parametrize("whose", ["leader", "follower"])
def test_a_half_open_link_is_replaced(whose):
    """3240: one end believes that the link stands; the other dials anew and is accepted."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    leader, victim = leader_of(stage).sid, followers_of(stage)[0]
    ends = (leader, victim) if whose == "leader" else (victim, leader)
    (socket,) = [s for s in stage.ensemble.network.sockets_of(ends[0]) if s.remote == ends[1]]
    stage.ensemble.network.cut(socket, half_open=True)
    play(stage, "ask a set /x two", "run 3s")
    assert victim in leader_of(stage).replica.zab.learners
    assert leaderships(stage) == 1
    settle(stage)


@pytest.mark.parametrize("operation", ["write", "sync_data"])
def test_a_leader_with_a_failed_disk_is_replaced_in_time(operation):
    """2247, 4203: the process ends, and another member leads within syncLimit and an election."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    leader = leader_of(stage)
    stage.ensemble.restart_mean = 1 << 50
    leader.fail_disk(operation)
    play(stage, "send a set /x two")
    started = stage.world.now
    play(stage, "run 100ms", "until leader")
    assert not leader.alive
    assert stage.world.now - started < 2 * SECOND
    settle(stage)


# --- epochs that run out


def test_writes_go_on_when_an_epoch_runs_out_of_zxids():
    """1277, 4883, 2789: the service goes on. The end of each epoch costs as much as the loss of a
    leader: one write in flight whose outcome is unknown, and a short time without service."""
    stage = begin("client a 1", "ask a create /x one", voters=3, epoch_entries=20)
    answered = lost = longest = 0
    since = stage.world.now
    while answered < 100 and stage.world.now - since < 60 * SECOND:
        said = play(stage, f"ask a set /x {answered}")[-1]
        if "version" in said:
            answered += 1
            longest, since = max(longest, stage.world.now - since), stage.world.now
        else:
            lost += said == "lost"
            run(stage, 20 * MS)
    assert answered == 100
    epochs = leader_of(stage).replica.zab.epoch
    assert epochs > 4
    assert lost <= epochs
    assert longest < SECOND
    settle(stage)


# --- read-only members


@pytest.mark.parametrize("window_bytes", [1 << 20, 1000], ids=["diff", "snap"])
def test_a_removed_member_serves_as_an_observer(window_bytes):
    """It learns of its removal during synchronisation, when it has served reads alone."""
    stage = begin(
        "client a leader super",
        "ask a create /x one",
        voters=4,
        reconfig=1,
        read_only=1,
        window_bytes=window_bytes,
    )
    server = followers_of(stage)[0]
    play(stage, "run 300ms", f"isolate {server}", "run 3s")
    reader = Raw(stage, -9, server, lambda raw: raw.connect(read_only=True))
    run(stage, 100 * MS)
    assert reader.granted is not None and reader.granted.read_only
    said = play(stage, f"ask a reconfig -{server}", *(f"ask a set /x {i}" for i in range(12)))
    assert "version=" in said[0]
    play(stage, "heal", "run 3s")
    assert not reader.socket.open, "its session was a read-only one"
    said = play(stage, f"client b {server}", "ask b set /x last", "ask b get /x")
    assert said[-1].split()[1] == "last"


@pytest.mark.parametrize("window_bytes", [1 << 20, 1000], ids=["diff", "snap"])
def test_read_only_mode_changes_neither_log_nor_epochs(window_bytes):
    """3526, 4352: a member without a quorum serves read-only clients. The way in which it is
    synchronised later depends on its log alone."""
    stage = begin(
        "client a leader", "ask a create /x one", voters=3, read_only=1, window_bytes=window_bytes
    )
    server = followers_of(stage)[0]
    member = stage.ensemble.members[server]
    play(stage, "run 300ms")
    log = member.replica.zab.log
    before = log.last, log.committed, member.replica.state.digest, member.replica.zab.member.durable
    play(stage, f"isolate {server}", "run 3s")
    raw = Raw(stage, -9, server, lambda raw: raw.connect(read_only=True))
    run(stage, 100 * MS)
    raw.ask(1, OpCode.GET_DATA, records.GetDataRequest("/x", False))
    raw.ask(2, OpCode.SET_DATA, records.SetDataRequest("/x", b"no", -1))
    run(stage, 100 * MS)
    assert [op.error for op in raw.record.stream if isinstance(op, Op)] == [
        0,
        ErrorCode.NOT_READ_ONLY,
    ]
    after = log.last, log.committed, member.replica.state.digest, member.replica.zab.member.durable
    assert after == before
    stage.connections.remove(raw.record)
    play(stage, *(f"ask a set /x {i}" for i in range(12)), "heal", "until equal")
    printed = play(stage, f"client b {server}", "ask b get /x")
    assert "11" in printed[-1]
    settle(stage)


def time_until_another_leads(fault):
    stage = begin(voters=3)
    old = leader_of(stage).sid
    begun = stage.world.now
    play(stage, fault(old))
    while not [
        member
        for member in stage.ensemble.members.values()
        if member.sid != old and member.replica.zab.role == Role.LEADING
    ]:
        run(stage, MS)
    return stage.world.now - begun


def test_a_leader_that_cannot_receive_is_replaced_as_soon_as_one_that_is_cut_off():
    """It resigns, and votes for itself.  Its former followers must not elect it again: they
    would wait in vain until it leads."""

    def deafen(leader):
        return "block " + " ".join(f"{sid}>{leader}" for sid in (1, 2, 3) if sid != leader)

    deaf = time_until_another_leads(deafen)
    assert deaf < time_until_another_leads(lambda leader: f"isolate {leader}") + 150 * MS
