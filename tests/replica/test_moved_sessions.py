"""Sessions that come from ZooKeeper, or may go there."""

from tests.simulator.single_server import Solo
from zkpy.base.effects import Recovered
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.state.sessions import password_of

TIMEOUT_MS = 4_000
RETURN_MS = 30_000


def resume(world, client):
    session = client.granted
    return world.connect(session_id=session.session_id, password=session.password)


def test_sessions_have_time_to_return_after_a_move():
    old = Solo()
    ann, bob = (old.connect(timeout_ms=TIMEOUT_MS) for _ in range(2))
    state = old.replica.state
    moved = Recovered(old.recovered().identity, state.zxid, committed=state.zxid, state=state)
    new = Solo(moved, return_ms=RETURN_MS)
    sessions = new.replica.state.sessions
    new.advance(RETURN_MS - 10_000)
    assert len(sessions) == 2, "longer than their timeout"
    returned = resume(new, ann)
    assert returned.granted.session_id == ann.granted.session_id
    new.advance(2 * TIMEOUT_MS)
    assert list(sessions) == [bob.granted.session_id], "from then on, its own timeout counts"
    new.advance(TIMEOUT_MS)
    assert not len(sessions)


def test_zookeeper_could_go_on_with_new_sessions_if_it_is_to():
    for rules in (None, LocalSessionRules(zookeeper_passwords=True)):
        world = Solo(rules=Rules(zookeeper_passwords=True), local_sessions=rules)
        opened = world.connect().granted
        assert opened.password == password_of(opened.session_id)
        assert resume(world, world.connect()).granted.timeout_ms
    opened = Solo().connect().granted
    assert opened.password != password_of(opened.session_id)
