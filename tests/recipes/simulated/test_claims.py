"""Claims on entries, with a fault and another worker between their requests."""

from functools import partial

import pytest
from kazoo.exceptions import BadVersionError, NoAuthError

from tests.recipes.obstacles import add_child, allow_only
from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.claims import (
    FIRST_SKIP_S,
    LONGEST_SKIP_S,
    Claim,
    Skipped,
    UnusableError,
    read_entry,
)
from zkpy.recipes.shared.wait import LARGEST, TimeUp, Wait
from zkpy.wire.codes import OpCode

ENTRY, CLAIM = "/entry", "/taken/entry"


@pytest.fixture
def claim(client, other):
    other.create(ENTRY)
    other.create("/taken")
    return Claim(client, ENTRY, CLAIM, b"", 1)


def make(claim, timeout=None):
    with Wait(claim.client, timeout) as wait:
        return claim.make(wait)


def take_over(other):
    """Another worker claims the entry, after any earlier claim has gone."""
    if other.exists(CLAIM):
        other.delete(CLAIM)
    assert make(Claim(other, ENTRY, CLAIM, b"", other.exists(ENTRY).version + 1, "theirs"))


def finish(claim):
    request = claim.client.transaction()
    claim.finish(request)
    with Wait(claim.client) as wait:
        wait.commit(request)


def requests(net):
    """Without the heartbeats."""
    return [each.type for each in net.seen if b"heartbeat" not in each.frame]


@pytest.mark.parametrize("loses", [None, "request", "answer"])
def test_claim_counts_once_despite_a_fault(loses, claim, clock, net, other):
    net.before(OpCode.MULTI, nothing, loses=loses)
    assert make(claim)
    clock.sleep()
    assert other.exists(ENTRY).version == 1
    finish(claim)
    assert not other.exists(ENTRY) and not other.exists(CLAIM)


def test_worker_cannot_finish_what_another_has_taken_over(claim, other):
    make(claim)
    take_over(other)
    with pytest.raises(BadVersionError):
        finish(claim)


@pytest.mark.parametrize("by", ["other", "client"])
def test_claim_of_another_worker_is_left_alone(by, claim, clock, net, request):
    take_over(request.getfixturevalue(by))
    del net.seen[:]
    assert not make(claim)
    clock.sleep()
    assert requests(net) == [OpCode.MULTI, OpCode.GET_DATA]


def test_claim_fails_if_the_one_in_its_way_has_just_gone(claim, net, other):
    take_over(other)
    net.before(OpCode.GET_DATA, partial(other.delete, CLAIM))
    assert make(claim) is False


def test_own_claim_of_an_earlier_session_does_not_count(claim, clock, other):
    """A member may still show it."""
    make(Claim(other, ENTRY, CLAIM, b"", 1, claim.id))
    assert not make(claim)
    clock.sleep()
    assert not other.exists(CLAIM)


def test_claim_on_an_outdated_entry_fails_with_one_request(claim, clock, net, other):
    other.set(ENTRY, b"newer")
    assert not make(claim)
    clock.sleep()
    assert requests(net) == [OpCode.MULTI] and other.get(ENTRY)[0] == b"newer"


def test_entry_that_cannot_be_claimed_is_unusable(claim, clock, net, other):
    with pytest.raises(UnusableError, match="too large"):
        make(Claim(claim.client, ENTRY, CLAIM, bytes(LARGEST), 1))
    allow_only(other, ENTRY, read=True)
    with pytest.raises(UnusableError, match="ACL"):
        make(claim)
    clock.sleep()
    assert requests(net) == [OpCode.MULTI]


def test_entry_that_could_not_be_finished_is_unusable(claim, client, other):
    with Wait(client) as wait:
        assert read_entry(wait, "/missing") is None and read_entry(wait, ENTRY)
        add_child(other, ENTRY)
        with pytest.raises(UnusableError, match="children"):
            read_entry(wait, ENTRY)


# --- giving back -------------------------------------------------------------------------------


def test_claim_that_arrives_after_its_timeout_is_given_back(claim, clock, net, other):
    net.is_silent = True
    with pytest.raises(TimeUp):
        make(claim, 1)
    net.flow()
    clock.sleep()
    assert other.exists(ENTRY).version == 1 and not other.exists(CLAIM)


@pytest.mark.parametrize("has_entry", [True, False])
def test_claim_is_given_back_once(has_entry, claim, clock, net, other):
    make(claim)
    if not has_entry:
        other.delete(ENTRY)
    del net.seen[:]
    first, second = claim.give_back(), claim.give_back()
    clock.sleep()
    assert first.is_done and second.is_done and not other.exists(CLAIM)
    assert requests(net) == [OpCode.SYNC, OpCode.GET_DATA, OpCode.GET_DATA, OpCode.MULTI]


@pytest.mark.parametrize(
    ("kind", "skip"), [(OpCode.GET_DATA, 0), (OpCode.GET_DATA, 1), (OpCode.MULTI, 0)]
)
def test_later_claim_of_another_worker_is_never_given_back(kind, skip, claim, clock, net, other):
    make(claim)
    net.before(kind, partial(take_over, other), skip=skip)
    giving = claim.give_back()
    clock.sleep()
    assert giving.is_done and other.get(CLAIM)[0] == b"theirs"


@pytest.mark.parametrize("change", ["set", "delete"])
def test_claim_is_given_back_though_its_entry_changes(change, claim, clock, net, other, caplog):
    make(claim)
    arguments = [ENTRY, b""] if change == "set" else [ENTRY]
    net.before(OpCode.MULTI, partial(getattr(other, change), *arguments))
    giving = claim.give_back()
    clock.sleep()
    assert giving.is_done and not other.exists(CLAIM) and not caplog.messages


def test_claim_that_cannot_be_given_back_is_logged(claim, clock, other, caplog):
    make(claim)
    allow_only(other, "/taken", read=True)
    giving = claim.give_back()
    clock.sleep()
    assert giving.is_done and caplog.messages == [f"could not delete {CLAIM}: {NoAuthError()!r}"]


def test_claim_is_not_deleted_blindly_if_its_entry_is_hidden(claim, clock, other, caplog):
    make(claim)
    allow_only(other, ENTRY, write=True)
    claim.give_back()
    clock.sleep()
    assert other.exists(CLAIM) and "could not delete" in caplog.text


# --- skipped entries ---------------------------------------------------------------------------


def test_entry_is_skipped_twice_as_long_each_time_up_to_a_limit(clock, caplog):
    skipped, pauses = Skipped("/entries"), []
    for why in ("bad", "bad", "", "bad", "worse", "", "", ""):
        skipped.add("a", why)
        assert skipped.names() == {"a"}
        pauses.append(skipped.pause(clock.now))
        clock.sleep(pauses[-1])
        assert skipped.names() == set()
    assert pauses == [FIRST_SKIP_S * 2**n for n in range(6)] + [LONGEST_SKIP_S] * 2
    assert caplog.messages == [f"/entries/a is skipped: {why}" for why in ("bad", "worse")]


def test_worker_wakes_for_an_entry_only_if_it_became_due_since_the_last_look(clock):
    skipped, before = Skipped("/entries"), clock.now
    skipped.add("a")
    clock.sleep(1)
    assert (skipped.pause(before), skipped.pause(clock.now)) == (0, None)


def test_deleted_entry_is_not_skipped_any_more(clock):
    skipped = Skipped("/entries")
    skipped.add("a")
    skipped.add("b")
    skipped.keep(["b", "c"])
    assert skipped.names() == {"b"}
