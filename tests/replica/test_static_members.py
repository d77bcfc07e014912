"""The members follow the files once all running servers have the same ones."""

import pytest

from zkpy.base.membership import parse_configuration
from zkpy.replica.membership import founding_set
from zkpy.replica.static_members import StaticMembers
from zkpy.zab.quorum import VoterSet

PATIENCE = 1000
THREE = VoterSet.of([1, 2, 3]).at(5)


def files(*sids, observer=0):
    roles = {sid: ":observer" if sid == observer else "" for sid in sids}
    lines = [f"server.{sid}=host{sid}:2888:3888{role}" for sid, role in roles.items()]
    return parse_configuration("\n".join(lines))


def plan(*sids, others=()):
    """Server 1 leads, and the others have told the same files."""
    made = StaticMembers(1, files(*sids), PATIENCE, 0)
    for sid in others:
        made.on_listed(sid, str(files(*sids)))
    return made


def test_three_servers_become_five_when_the_last_file_is_changed():
    known = plan(1, 2, 3, 4, 5, others=(2, 4, 5))
    known.on_listed(3, str(files(1, 2, 3)))
    running = (2, 3, 4, 5)
    assert not known.is_due(THREE, running, running, 0)
    said = known.explain(THREE, running)
    assert "servers 1 2 4 5: voters 1 2 3 4 5; server 3: voters 1 2 3" in said
    known.forget(3)  # it is restarted
    assert not known.is_due(THREE, (2, 4, 5), (2, 4, 5), PATIENCE - 1)
    known.on_listed(3, str(files(1, 2, 3, 4, 5)))
    assert not known.is_due(THREE, running, (2, 3, 4), PATIENCE), "5 lacks data"
    assert known.is_due(THREE, running, running, PATIENCE)


def test_a_voter_that_is_away_for_good_does_not_stop_its_replacement():
    known = plan(1, 2, 4, others=(2, 4))
    assert not known.is_due(THREE, (2, 4), (2, 4), PATIENCE - 1)
    assert known.is_due(THREE, (2, 4), (2, 4), PATIENCE)


def test_a_server_that_leaves_has_to_be_stopped_first():
    known = plan(1, 2, others=(2,))
    known.on_listed(3, str(files(1, 2, 3)))
    assert not known.is_due(THREE, (2, 3), (2, 3), 9 * PATIENCE)
    known.forget(3)
    assert not known.is_due(THREE, (2,), (2,), 9 * PATIENCE + 1)
    assert known.is_due(THREE, (2,), (2,), 10 * PATIENCE)


@pytest.mark.parametrize("text", [None, "", "server.1=?"])
def test_servers_that_do_not_tell_their_files_keep_the_members(text):
    """A server with reconfigEnabled=true does not send its lines."""
    known = plan(1, 2, 3, 4, others=(2, 4))
    if text is not None:
        known.on_listed(3, text)
    assert not known.is_due(THREE, (2, 3, 4), (2, 3, 4), 9 * PATIENCE)
    assert "server 3: " in known.explain(THREE, (2, 3, 4))


def test_only_roles_and_weights_count():
    """Each server may write its own address in another way."""
    known = plan(1, 2, 3, others=(2, 3))
    known.on_listed(3, str(files(1, 2, 3)).replace("host3", "0.0.0.0"))
    assert known.explain(THREE, (2, 3)) == ""
    known.on_listed(3, str(files(1, 2, 3, observer=3)))
    assert "server 3: voters 1 2 and observers 3" in known.explain(THREE, (2, 3))


def test_a_new_address_counts_once_all_files_have_it():
    """As when another machine takes over the number of a dead one."""
    known = plan(1, 2, 3, others=(2, 3))
    old = parse_configuration(str(files(1, 2, 3)).replace("host3", "dead"))
    voters = founding_set(old, 0).at(5)
    assert known.is_due(voters, (2, 3), (2, 3), 0)
    assert not known.is_due(voters, (2,), (2,), PATIENCE - 1), "3 may come with other files"
    known.on_listed(3, str(old))
    assert not known.is_due(voters, (2, 3), (2, 3), 9 * PATIENCE)
    assert not known.is_due(founding_set(files(1, 2, 3), 0).at(5), (2,), (2,), 99 * PATIENCE)


def test_a_difference_is_told_once_it_lasts():
    known = plan(1, 2, 3, others=(2,))
    assert [known.take_news(text, now) for text, now in (("a", 0), ("a", 999), ("b", 1000))] == [
        ""
    ] * 3
    assert known.take_news("b", 2000) == "b"
    assert known.take_news("b", 9000) == ""
