"""Writes that take effect at most once, with a fault and another client between their requests."""

from functools import partial

import pytest
from kazoo.exceptions import BadVersionError, ConnectionLoss, NoAuthError, NoNodeError

from tests.recipes.obstacles import allow_only
from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.nodes import SequentialNode, SessionNode
from zkpy.recipes.shared.once import MOST_NOTES, MOST_SPARES, Once, create_once, delete_once
from zkpy.recipes.shared.wait import LARGEST, TimeUp, UnknownOutcomeError, Wait
from zkpy.wire.codes import OpCode

LOST = ["request", "answer"]


@pytest.fixture
def once(client, other):
    other.create("/data")
    other.create("/notes")
    return Once(client, "/notes")


def write(multi):
    multi.set_data("/data", b"")


def commit(once, fill=write, seen=None, timeout=None):
    with Wait(once.client, timeout) as wait:
        return once.commit(wait, fill, seen)


def writes(other):
    return other.exists("/data").version


def note_of(other):
    (name,) = other.get_children("/notes")
    return f"/notes/{name}"


def replace(other, path):
    other.delete(path, recursive=True)
    other.create(path)


@pytest.mark.parametrize(("loses", "results"), [("request", 1), ("answer", 0)])
def test_multi_is_carried_out_once_and_its_note_serves_the_next(loses, results, once, net, other):
    net.before(OpCode.MULTI, nothing, loses=loses)
    assert len(commit(once)) == results
    note = note_of(other)
    assert commit(once)[0].version == writes(other) == 2
    assert note_of(other) == note and len(net.times_of(OpCode.MULTI)) == 3


def test_refused_multi_is_not_taken_for_one_that_was_carried_out(once, net, other):
    net.before(OpCode.MULTI, nothing, loses="answer")
    (result,) = commit(once, lambda multi: multi.set_data("/data", b"", 7))
    assert isinstance(result, BadVersionError)
    net.before(OpCode.MULTI, nothing, loses="request")
    assert commit(once)[0].version == 1


@pytest.mark.parametrize("loses", LOST)
@pytest.mark.parametrize("end", ["session", "note"])
def test_outcome_is_unknown_if_the_note_has_gone_with_the_answer(end, loses, once, net, other):
    ends = {"session": net.expire, "note": lambda: other.delete(note_of(other))}
    net.before(OpCode.MULTI, ends[end], loses=loses)
    with pytest.raises(UnknownOutcomeError):
        commit(once)
    assert writes(other) == (loses == "answer")
    assert commit(once)[0].version == writes(other)


def test_multi_that_waits_for_a_connection_is_sent_in_the_next_session(once, clock, net, other):
    def fill(multi):
        write(multi)
        if clock.time == 0:
            net.expire()
            clock.sleep()

    assert commit(once, fill)[0].version == writes(other) == 1


def test_outcome_stays_unknown_if_the_repetition_is_not_sent(once, clock, net, other):
    def fill(multi):
        write(multi)
        if clock.time == 1:
            net.expire()
            clock.sleep()

    net.before(OpCode.MULTI, nothing, loses="answer")
    with pytest.raises(UnknownOutcomeError):
        commit(once, fill)
    assert writes(other) == 1


def test_note_of_a_new_session_counts_from_the_beginning(once, clock, net):
    commit(once)
    net.expire()
    clock.sleep_until(5)
    assert commit(once)[0].version == 2 and len(net.times_of(OpCode.MULTI)) == 2


@pytest.mark.parametrize("change", ["set", "delete"])
def test_note_that_another_client_has_changed_is_replaced(change, once, other):
    commit(once)
    note = note_of(other)
    other.set(note, b"") if change == "set" else other.delete(note)
    assert commit(once)[0].version == writes(other) == 2
    assert note_of(other) != note


@pytest.mark.parametrize("loses", LOST)
def test_multi_is_not_repeated_on_a_znode_that_has_been_replaced(loses, once, net, other):
    seen = {"/data": other.exists("/data").czxid}
    net.before(OpCode.MULTI, partial(replace, other, "/data"), loses=loses)
    results = commit(once, seen=seen)
    assert list(map(type, results)) == [NoNodeError] * (loses == "request")
    assert writes(other) == 0


def test_multi_is_repeated_on_the_same_znode(once, net, other):
    seen, syncs = {"/data": other.exists("/data").czxid}, len(net.times_of(OpCode.SYNC))
    commit(once, seen=seen)
    assert len(net.times_of(OpCode.SYNC)) == syncs, "a multi without a fault needs no check"
    net.before(OpCode.MULTI, nothing, loses="request")
    assert commit(once, seen=seen)[0].version == 2


def test_multi_is_not_repeated_if_its_note_was_deleted_with_the_znode(once, other):
    seen = {"/data": other.exists("/data").czxid}
    commit(once)
    replace(other, "/notes")
    replace(other, "/data")
    assert list(map(type, commit(once, seen=seen))) == [NoNodeError]
    assert writes(other) == 0


def test_multi_that_was_given_up_is_not_taken_for_the_next(once, clock, net, other):
    commit(once)
    net.is_silent = True
    with pytest.raises(TimeUp):
        commit(once, timeout=1)
    net.flow()
    clock.sleep()
    assert other.get_children("/notes") == []
    assert commit(once)[0].version == 3


def test_multi_that_is_too_large_is_not_sent(once, net):
    with pytest.raises(ValueError, match="too large"):
        commit(once, lambda multi: multi.set_data("/data", bytes(LARGEST)))
    assert net.times_of(OpCode.MULTI) == []


def test_multi_within_a_multi_is_refused(once):
    with pytest.raises(RuntimeError, match="within the writes"):
        commit(once, lambda multi: commit(once))
    assert commit(once)[0].version == 1


@pytest.mark.parametrize("arrived", range(4))
def test_multis_go_together_and_each_counts_once(arrived, once, clock, net, other):
    """The connection breaks when only some of them have arrived, and before any answer."""
    for thread in [clock.spawn(commit, once) for _ in range(3)]:
        thread.join()
    net.is_silent = True
    threads = [clock.spawn(commit, once) for _ in range(3)]
    clock.sleep()
    assert [request.type for request in net.held] == [OpCode.MULTI] * 3
    net.link.is_cut = True
    for _ in range(arrived):
        net.pass_one()
    net.cut()
    net.flow()
    for thread in threads:
        thread.join()
    assert writes(other) == 6


def test_close_within_a_multi_is_refused(once):
    with pytest.raises(RuntimeError, match="within the writes"):
        commit(once, lambda multi: once.close())


def test_lone_caller_needs_one_lane(once):
    commit(once)
    commit(once)
    assert len(once._lanes) == 1


def test_callers_beyond_the_limit_share_the_notes(once, clock, other):
    for thread in [clock.spawn(commit, once) for _ in range(MOST_NOTES + 5)]:
        thread.join()
    assert (writes(other), len(other.get_children("/notes"))) == (MOST_NOTES + 5, MOST_NOTES)


def test_close_comes_after_the_multis_in_progress(once, clock, net, other):
    net.before(OpCode.MULTI, nothing, loses="answer")
    threads = [clock.spawn(commit, once), clock.spawn(commit, once), clock.spawn(once.close)]
    for each in threads:
        each.join()
    clock.sleep()
    assert (writes(other), other.get_children("/notes")) == (2, [])


# --- a client that may not keep a note ---------------------------------------------------------


@pytest.fixture
def noteless(once, client, other):
    allow_only(other, "/notes", read=True)
    return Once(client, "/notes", needs_note=False)


def test_client_without_a_note_writes_only_if_it_needs_none(once, noteless, other):
    with pytest.raises(NoAuthError):
        commit(once)
    with pytest.raises(ValueError, match="too large"):
        commit(noteless, lambda multi: multi.set_data("/data", bytes(LARGEST)))
    assert commit(noteless)[0].version == writes(other) == 1


@pytest.mark.parametrize("loses", LOST)
def test_multi_without_a_note_is_never_sent_again(loses, noteless, net, other):
    net.before(OpCode.MULTI, nothing, loses=loses)
    with pytest.raises(UnknownOutcomeError, match="may not keep a note"):
        commit(noteless)
    assert writes(other) == (loses == "answer")


def test_multi_without_a_note_spares_a_znode_that_has_been_replaced(noteless, net, other):
    seen = {"/data": other.exists("/data").czxid}
    net.before(OpCode.CREATE, partial(replace, other, "/data"), loses="request")
    assert list(map(type, commit(noteless, seen=seen))) == [NoNodeError] and writes(other) == 0


# --- spare notes -------------------------------------------------------------------------------


def test_next_object_goes_on_with_a_spare_note(client, once, net, other):
    commit(Once(client, "/elsewhere"))
    commit(Once(client, "/notes"))
    note = note_of(other)
    net.before(OpCode.MULTI, nothing, loses="request")
    assert commit(once)[0].version == 3 and note_of(other) == note
    commit(Once(client, "/notes"))
    commit(once)
    commit(Once(client, "/notes"))
    assert other.exists(note).version == 3 and len(other.get_children("/notes")) == 2


def test_object_that_has_no_note_leaves_no_spare(client, once, other):
    used = Once(client, "/notes")
    commit(used)
    Once(client, "/notes")
    del used
    commit(once)
    assert other.exists(note_of(other)).version == 2


def test_only_the_oldest_spare_notes_are_deleted(client, once, clock, other):
    parents = [f"/{number}" for number in range(MOST_SPARES + 2)]
    for each in parents:
        commit(Once(client, each))
    commit(once)
    clock.sleep()
    assert [len(other.get_children(each)) for each in parents] == [0, 0, *[1] * MOST_SPARES]


# --- single znodes -----------------------------------------------------------------------------


def call(function, client, path):
    with Wait(client) as wait:
        function(wait, path)


def test_read_counts_only_if_the_sync_before_it_has_succeeded(client, net):
    net.errors[OpCode.SYNC] = ConnectionLoss
    with pytest.raises(ConnectionLoss):
        call(Wait.czxid, client, "/")


@pytest.mark.parametrize("loses", LOST)
@pytest.mark.parametrize("sibling", ["create", "delete", "exists"])
def test_znode_is_created_despite_a_fault_and_a_sibling(sibling, loses, client, net, other):
    other.create("/parent/old", makepath=True)
    path = "/parent/new" if sibling == "create" else "/parent/old"
    net.before(OpCode.CREATE, partial(getattr(other, sibling), path), loses=loses)
    call(create_once, client, "/parent/node")
    assert other.exists("/parent/node")


@pytest.mark.parametrize("deleted", ["/parent/node", "/parent"])
def test_znode_that_was_deleted_meanwhile_is_not_created_again(deleted, client, net, other):
    other.create("/parent")
    net.before(OpCode.CREATE, lambda: other.delete(deleted, recursive=True), loses="answer")
    with pytest.raises(UnknownOutcomeError):
        call(create_once, client, "/parent/node")
    assert not other.exists("/parent/node")


def test_znode_is_created_though_its_parent_has_just_been_deleted(client, net, other):
    other.create("/parent")
    net.before(OpCode.CREATE, partial(other.delete, "/parent"))
    call(create_once, client, "/parent/node")
    assert other.exists("/parent/node")


def test_znode_gets_its_parents_and_may_exist_already(client, net, other):
    net.before(OpCode.CREATE, partial(other.create, "/a/b/c", makepath=True), skip=2)
    for _ in range(2):
        call(create_once, client, "/a/b/c")
    assert len(net.times_of(OpCode.CREATE)) == 3


@pytest.mark.parametrize("loses", [None, *LOST])
def test_znode_is_deleted_despite_a_fault(loses, client, net, other):
    other.create("/node")
    net.before(OpCode.DELETE, nothing, loses=loses)
    call(delete_once, client, "/node")
    assert not other.exists("/node")
    assert len(net.times_of(OpCode.EXISTS)) == 1 + bool(loses)


def test_later_znode_is_not_deleted(client, net, other):
    other.create("/node")
    net.before(OpCode.DELETE, partial(other.create, "/node"), loses="answer")
    call(delete_once, client, "/node")
    assert other.exists("/node")


def test_znode_that_was_missing_at_the_call_is_not_deleted(client, net):
    call(delete_once, client, "/node")
    assert net.times_of(OpCode.DELETE) == []


# --- ephemeral nodes ---------------------------------------------------------------------------


def create(node):
    with Wait(node.client) as wait:
        return wait.persist(lambda: node.create(wait))


@pytest.fixture
def sequential(client, other):
    """Its siblings have similar names."""
    node = SequentialNode(client, "/parent", lambda unique: "mine-", b"")
    for name in ("else-0000000000", "mine-x0000000000"):
        other.create(f"/parent/{name}", makepath=True)
    return node


@pytest.mark.parametrize("loses", LOST)
def test_sequential_node_is_looked_for_after_a_sync(loses, sequential, net):
    net.before(OpCode.CREATE, nothing, loses=loses)
    assert create(sequential) is (loses == "answer")
    assert sequential.name == ("mine-0000000002" if loses == "answer" else "")
    sync, listing = net.seen[-2:]
    assert (sync.type, listing.type) == (OpCode.SYNC, OpCode.GET_CHILDREN)
    assert sync.frame.endswith(b"/parent")


@pytest.mark.parametrize("loses", LOST)
def test_sequential_node_with_an_unknown_name_is_deleted(loses, sequential, clock, net, other):
    net.before(OpCode.CREATE, nothing, loses=loses)
    with Wait(net.client) as wait, pytest.raises(ConnectionLoss):
        sequential.create(wait)
    removal = sequential.delete()
    clock.sleep_until(2)
    assert removal.is_done and len(other.get_children("/parent")) == 2
    assert len(net.times_of(OpCode.DELETE)) == (loses == "answer")


def test_sequential_node_ends_with_its_session_and_not_with_a_connection(sequential, clock, net):
    assert not sequential.session_has_ended and sequential.delete().is_done
    assert create(sequential) and create(sequential)
    assert net.times_of(OpCode.GET_CHILDREN) == []
    net.expire()
    clock.sleep()
    assert not sequential.session_has_ended
    clock.sleep_until(5)
    assert sequential.session_has_ended


def test_node_is_not_created_without_a_connection(sequential, client, clock, net):
    """kazoo would send the request later, perhaps in another session."""
    net.cut()
    clock.sleep()
    for node in (sequential, SessionNode(client, "/parent")):
        with Wait(client) as wait, pytest.raises(ConnectionLoss):
            node.create(wait)
    clock.sleep_until(5)
    assert net.times_of(OpCode.CREATE) == []


@pytest.mark.parametrize("loses", LOST)
def test_session_has_one_node_despite_a_fault(loses, client, clock, net, other):
    other.create("/parent")
    node = SessionNode(client, "/parent")
    net.before(OpCode.CREATE, nothing, loses=loses)
    assert (create(node), create(node)) == (True, False)
    assert other.get_children("/parent") == [node.name]
    first = node.name
    net.expire()
    clock.sleep_until(5)
    assert create(node) and other.get_children("/parent") == [node.name] != [first]


def test_node_of_a_session_comes_back_under_a_new_name_after_its_deletion(client, other):
    node = SessionNode(client, "/parent")
    create(node)
    first = node.name
    node.delete()
    assert node.delete().is_done
    assert create(node) and other.get_children("/parent") == [node.name] != [first]


@pytest.mark.parametrize("kind", [SequentialNode, SessionNode])
def test_node_that_no_server_would_accept_is_refused(kind, client):
    with pytest.raises(ValueError, match="too large"):
        kind(client, "/parent", str, bytes(LARGEST + 1))
