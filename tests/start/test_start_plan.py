"""The rows of the table in `zkpy.start.start_plan`.  This server is b, and a is another one."""

from dataclasses import replace

import attrs
import pytest

from zkpy.base.effects import Identity
from zkpy.base.membership import Configuration, parse_configuration
from zkpy.config.etcd_members import MemberList
from zkpy.replica.membership import alone_in, founding_set
from zkpy.start.facts import (
    Answer,
    Autocreate,
    Directory,
    EtcdData,
    EtcdStart,
    Facts,
    stored_members,
)
from zkpy.start.marker_changes import markers_when_serving
from zkpy.start.markers import (
    BEGAN_NEW,
    FORCED,
    FRESH,
    IMPORTING,
    INITIALIZE,
    MOVED,
    RESTORED,
    SEED,
    TOKEN,
    UNNUMBERED,
)
from zkpy.start.outcomes import Ask, Plan, Prepare, Refusal, Wait
from zkpy.start.start_plan import check_removal, plan_start
from zkpy.wire.peer import NO_CLUSTER
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import id_with, origin_of
from zkpy.zab.quorum import VoterSet

NONE = Configuration({})
THREE = parse_configuration("server.1=a:1:1\nserver.2=b:1:1\nserver.3=c:1:1")
RENUMBERED = parse_configuration("server.7=a:1:1\nserver.8=b:1:1")
WITHOUT_B = parse_configuration("server.1=a:1:1\nserver.3=c:1:1")
(A,), _, (C,) = (spec.addresses for spec in THREE.servers.values())
OURS, THEIRS = b"o" * 16, b"t" * 16
BACKUP, ANOTHER = b"backup", b"others"
ALL = founding_set(THREE, 0).at(1)
ALONE = VoterSet.of([2]).at(1)
CHOSEN = ALL.join(ALL.members, ALL.note).at(1).leave().at(1)
JOINT = ALL.join(founding_set(WITHOUT_B, 0).members, founding_set(WITHOUT_B, 0).note).at(2)
REMOVED = JOINT.leave().at(3)


def record(voters, proposed=None, cluster_id=OURS, sid=2):
    return Identity(cluster_id, sid, False, 5, voters.encode(), (proposed or voters).encode())


COPY = record(VoterSet.of([1]), cluster_id=id_with(BACKUP, b""), sid=1)


def plan(identity=None, markers=(), members=THREE, autocreate=None, now_ms=0, token="", **etcd):
    """With any of the fields of `EtcdStart`, the server runs with etcd's flags."""
    directory = Directory("DIR", identity, dict(markers))
    flags = EtcdStart("b", **etcd) if etcd else None
    return plan_start(
        Facts(directory, 2, members, Autocreate(autocreate), now_ms, etcd=flags, token=token)
    )


def says(outcome, kind, words):
    return isinstance(outcome, kind) and words in outcome.why


# --- no data


@pytest.mark.parametrize(
    ("autocreate", "markers", "expected"),
    [
        (None, {}, Plan(True, Permit.NONE)),
        (True, {}, Plan(True, Permit.TOLD)),
        (False, {}, Plan(False, Permit.NONE)),
        (None, {INITIALIZE: ""}, Plan(True, Permit.TOLD)),
        (False, {INITIALIZE: ""}, Plan(True, Permit.TOLD)),
    ],
)
@pytest.mark.parametrize("identity", [None, replace(record(ALL), founding=True)])
def test_empty_servers_wait_for_all_unless_they_are_told(identity, autocreate, markers, expected):
    assert plan(identity, markers, autocreate=autocreate) == expected


def test_a_single_server_that_may_not_begin_and_an_unfinished_import_are_refused():
    refusal = plan(members=NONE, autocreate=False)
    assert says(refusal, Refusal, "run `zkpy init` first") and refusal.may_be_temporary
    assert says(plan(markers={IMPORTING: ""}), Refusal, "did not finish; run it again")


def test_a_new_cluster_is_founded_by_a_majority_unless_a_member_has_one():
    assert plan(autocreate=True, answers=None) == Ask((A, C))
    assert plan(autocreate=True, answers={A: Answer(THREE, 0), C: "down"}) == Plan(
        True, Permit.TOLD, markers={TOKEN: "etcd-cluster\n"}, token="etcd-cluster"
    )
    assert plan(autocreate=True, answers={A: Answer(RENUMBERED, 1)}) == MemberList(8, RENUMBERED)
    assert plan(autocreate=False, answers={}, has_list=True) == Plan(False)


@pytest.mark.parametrize("old", [A, C])
def test_a_joining_server_takes_its_id_from_the_newest_list(old):
    answers = dict.fromkeys((A, C), Answer(RENUMBERED, 9)) | {old: Answer(THREE, 1)}
    assert plan(autocreate=False, answers=answers) == MemberList(8, RENUMBERED)


def test_a_joining_server_waits_for_an_answer_and_until_it_is_added():
    assert says(plan(autocreate=False, answers={A: "down"}), Wait, "answered (http://a:1: down)")
    waits = plan(autocreate=False, answers={A: Answer(WITHOUT_B, 1)})
    assert says(waits, Wait, "`etcdctl member add b --peer-urls=http://b:1`")


# --- tokens

RUNS = Answer(THREE, 1, THEIRS, "production")


def plan_new(answers, **more):
    return plan(answers=answers, is_new=True, **{"autocreate": True} | more)


@pytest.mark.parametrize("token", ["staging", ""])
def test_a_new_member_stays_out_of_a_cluster_with_another_token(token):
    assert says(plan_new({A: RUNS, C: RUNS}, token=token), Wait, "http://a:1,http://c:1 have anoth")


def test_a_server_without_a_token_founds_no_cluster_beside_data():
    assert says(plan_new({A: RUNS, C: "down"}), Wait, "http://a:1 have another")
    assert isinstance(plan_new({A: Answer(THREE, 0, token="production"), C: "down"}), Plan)


@pytest.mark.parametrize("token", ["staging", ""])
def test_no_token_founds_a_cluster_beside_a_backup_that_waits(token):
    waiting = Answer(THREE, 0, id_with(BACKUP, b"a"), "again")
    outcome = plan_new({A: waiting, C: "down"}, token=token)
    assert says(outcome, Wait, "--initial-cluster-token=again")


@pytest.mark.parametrize("cluster_id", [THEIRS, id_with(BACKUP, b"a")])
def test_the_remains_of_an_old_cluster_do_not_stop_a_new_one(cluster_id):
    outcome = plan_new({A: attrs.evolve(RUNS, cluster_id=cluster_id), C: "down"}, token="staging")
    assert outcome == Plan(
        True, Permit.TOLD, markers={TOKEN: "staging\n", BEGAN_NEW: ""}, token="staging"
    )


@pytest.mark.parametrize(
    ("own", "is_new", "theirs"),
    [("production", True, "production"), ("staging", False, "production"), ("staging", True, "")],
)
def test_a_joining_server_stores_the_token_of_the_cluster(own, is_new, theirs):
    facts = {"answers": {A: attrs.evolve(RUNS, token=theirs)}, "token": own, "is_new": is_new}
    assert plan(autocreate=is_new, **facts) == MemberList(2, THREE)
    outcome = plan(markers={TOKEN: "earlier\n"}, autocreate=False, has_list=True, **facts)
    assert outcome.token == theirs and outcome.markers == {TOKEN: theirs + "\n" if theirs else None}


@pytest.mark.parametrize("stored", [{}, {TOKEN: "production\n"}])
def test_the_flag_does_not_change_the_token_of_a_member(stored):
    outcome = plan(record(ALL), stored, token="staging", answers=None)
    assert (outcome.token, outcome.markers) == (stored.get(TOKEN, "").strip(), {})


def test_a_server_that_has_been_alone_invites_others_with_the_token_in_its_flags():
    assert plan(record(ALONE), {TOKEN: "etcd-cluster\n"}, token="ours", answers={}).token == "ours"


@pytest.mark.parametrize(("flag", "token"), [("", "restored"), ("started", "started")])
def test_restored_data_has_the_token_of_its_first_start_or_of_the_restore(flag, token):
    assert plan(COPY, {RESTORED: "", TOKEN: "restored\n"}, token=flag, answers={}).token == token


# --- a member's data


@pytest.mark.parametrize(
    "sets", [(ALL, JOINT), (JOINT, JOINT), (JOINT, REMOVED), (CHOSEN, JOINT), (CHOSEN, REMOVED)]
)
def test_a_member_starts_while_its_removal_may_still_need_its_vote(sets):
    assert isinstance(plan(record(*sets), answers=None), Plan)


def test_a_removed_member_is_told_how_to_join_again():
    assert says(plan(record(REMOVED), answers=None), Refusal, "has been removed")
    assert isinstance(plan(record(REMOVED)), Plan), "with a zoo.cfg, it may be added again"
    has_joined_a_seed = record(VoterSet.of([1]).at(1))
    assert isinstance(plan(has_joined_a_seed, answers={}), Plan)


def test_a_standalone_server_refuses_the_data_of_a_member():
    assert says(plan(record(ALL), members=NONE), Refusal, "add a server.N line for each voter")
    with_flags = plan(record(ALL), members=NONE, answers=None)
    assert says(with_flags, Refusal, "add --initial-advertise-peer-urls")


@pytest.mark.parametrize(
    ("voters", "markers", "permit"),
    [
        (ALONE, {}, Permit.NONE),
        (ALONE, {SEED: FRESH}, Permit.TOLD),
        (ALONE, {SEED: ""}, Permit.HELD),
        (ALL.join(ALONE.members, b"").at(7).leave().at(8), {}, Permit.HELD),
    ],
)
def test_only_an_operator_or_an_earlier_service_lets_a_seed_serve_alone(voters, markers, permit):
    assert plan(record(voters), markers, autocreate=True).permit == permit
    assert markers_when_serving(2, THREE, voters) == {SEED: ""}
    assert markers_when_serving(2, THREE, ALL) == {}


def test_a_seed_invites_no_server_that_belongs_to_another_cluster():
    seed = record(ALONE)
    assert says(plan(seed, answers={A: Answer(THREE, 1, THEIRS)}), Wait, "member of another one")
    assert isinstance(plan(seed, answers={A: Answer(THREE, 0)}), Plan)
    assert says(plan(seed, {SEED: FRESH}, autocreate=False, answers=None), Refusal, "=existing")


def test_the_flags_name_the_members_only_until_the_data_does():
    def stored(*facts):
        return stored_members(Directory("DIR", *facts))

    assert stored() is stored(record(ALONE)) is stored(COPY, {RESTORED: ""}) is None
    assert stored(record(ALL)) == stored(COPY, {RESTORED: f"2\n{THREE}"}) == MemberList(2, THREE)
    assert stored(record(ALONE), {SEED: ""}) == MemberList(2, NONE), "it was recovered"


def test_markers_go_when_they_have_done_their_job():
    markers = {INITIALIZE: "", SEED: "", RESTORED: ""}
    assert plan(replace(record(ALL), founding=True), markers).markers == {}
    assert plan(record(ALONE), markers).markers == {INITIALIZE: None, RESTORED: None}
    assert plan(record(ALL), markers).markers == dict.fromkeys(markers)


@pytest.mark.parametrize(
    ("stopped", "now_ms", "return_ms"),
    [
        ("5000", 5_000, 10_000),
        ("5000", 12_000, 24_000),
        ("5000", 5_000_000, 120_000),
        ("5000", 1_000, 10_000),  # the clock was set back
        ("²", 0, 120_000),
    ],
)
def test_sessions_may_return_for_longer_than_the_clients_have_waited(stopped, now_ms, return_ms):
    found = plan(record(ALONE), {MOVED: stopped}, now_ms=now_ms)
    assert (found.return_ms, found.markers) == (return_ms, {MOVED: None})
    assert plan(record(ALONE)).return_ms == 0


# --- a restored backup


def test_restored_data_gets_the_id_and_the_voters_of_its_settings_once():
    founder = plan(COPY, {RESTORED: ""}).identity
    assert (founder.server_id, founder.founding, founder.accepted_epoch) == (2, True, 6)
    assert VoterSet.decode(founder.voters).voters() == [1, 2, 3]
    assert origin_of(founder.cluster_id) == BACKUP and founder.cluster_id != COPY.cluster_id
    assert plan(founder, {RESTORED: ""}) == Plan(False, Permit.TOLD)


@pytest.mark.parametrize(("members", "markers"), [(NONE, {}), (THREE, {SEED: FRESH})])
@pytest.mark.parametrize("has_waited", [False, True])
def test_restored_data_serves_alone_without_other_voters_or_as_a_seed(members, markers, has_waited):
    identity = plan(COPY, {RESTORED: ""}).identity if has_waited else COPY
    found = plan(identity, {RESTORED: ""} | markers, members)
    assert not found.identity.founding and VoterSet.decode(found.identity.voters).voters() == [2]
    assert found.markers[RESTORED] is None


def test_the_restore_of_an_earlier_release_needs_a_majority_too():
    found = plan(replace(COPY, cluster_id=OURS), {SEED: FRESH, UNNUMBERED: ""})
    assert found.identity.founding and origin_of(found.identity.cluster_id)
    assert list(found.markers.items()) == [(RESTORED, ""), (SEED, None), (UNNUMBERED, None)]


def test_restored_data_joins_only_the_cluster_of_its_backup():
    def beside(version, cluster_id, identity=COPY):
        answers = {A: Answer(RENUMBERED, version, cluster_id)}
        return plan(identity, {RESTORED: ""}, autocreate=True, answers=answers)

    assert beside(1, id_with(BACKUP, b"a")) == MemberList(8, RENUMBERED)
    assert beside(0, id_with(BACKUP, b"a")).identity.founding
    assert beside(0, NO_CLUSTER).identity.founding
    for version in (0, 1):
        assert says(beside(version, id_with(ANOTHER, b"a")), Refusal, "different backups")
    assert says(beside(1, THEIRS), Wait, "http://a:1 is a member of another one")
    is_copying = replace(COPY, cluster_id=NO_CLUSTER, founding=True)
    assert beside(1, id_with(BACKUP, b"a"), is_copying) == MemberList(8, RENUMBERED)


def test_a_restore_that_was_told_its_members_needs_no_other_flags():
    named = {RESTORED: f"2\n{THREE}"}
    assert plan(COPY, named, autocreate=False, answers={}).identity.founding
    assert says(plan(COPY, named, NONE, answers=None), Refusal, "a cluster of 3 members")
    assert says(plan(COPY, {RESTORED: ""}, autocreate=False, answers={}), Refusal, "=existing")


# --- etcd's ways


def test_a_directory_of_etcd_is_never_served_as_an_empty_one():
    assert says(plan(data=EtcdData.USED), Refusal, "holds etcd's data")
    assert isinstance(plan(record(ALL), data=EtcdData.USED), Plan)
    assert plan(data=EtcdData.RESTORED) is Prepare.CONVERT
    assert plan(markers={IMPORTING: ""}, data=EtcdData.RESTORED) is Prepare.CONVERT
    assert says(plan(record(ALL), data=EtcdData.RESTORED), Refusal, "move only etcdutl")


def test_a_new_cluster_is_forced_only_while_no_other_one_runs():
    def forced(**answers):
        found = {at: answers.get(at.host, "down") for at in (A, C)}
        return plan(record(ALL), is_forced=True, answers=found)

    kin = Answer(THREE, 1, OURS)
    assert plan(record(ALL), is_forced=True) == Ask((A, C))
    assert forced() is forced(a=kin) is Prepare.RECOVER
    assert says(forced(a=kin, c=kin), Refusal, "runs at http://a:1,http://c:1")
    assert says(forced(c=attrs.evolve(kin, cluster_id=THEIRS)), Refusal, "runs at http://c:1")


def test_the_flag_acts_once_until_it_is_left_out():
    again = plan(record(ALL), {FORCED: ""}, is_forced=True)
    assert "remove the flag" in again.warning and again.markers == {}
    assert plan(record(ALL), {FORCED: ""}, is_forced=False).markers == {FORCED: None}
    after_a_lost_disk = plan(autocreate=False, is_forced=True, has_list=True)
    assert after_a_lost_disk.markers == {FORCED: ""}


def test_the_flag_lets_restored_data_serve_alone_unless_its_cluster_runs():
    marked, alone = {RESTORED: f"2\n{THREE}"}, alone_in(THREE, 2)
    assert plan(COPY, marked, is_forced=True, answers={A: "down"}) == MemberList(2, alone)
    outcome = plan(COPY, marked, alone, is_forced=True, has_list=True)
    assert not outcome.identity.founding and outcome.markers.keys() >= {FORCED, SEED}
    running = {A: Answer(THREE, 1, id_with(BACKUP, b"a"))}
    assert plan(COPY, marked, is_forced=True, answers=running) == MemberList(2, THREE)
    waiting = {A: Answer(THREE, 0, id_with(BACKUP, b"a"))}
    assert plan(COPY, marked, is_forced=True, answers=waiting).identity.founding
    assert plan(COPY, marked, is_forced=True, answers={A: Answer(THREE, 0)}) == MemberList(2, alone)
    assert plan(COPY, marked | {FORCED: ""}, is_forced=True, answers={}).identity.founding


def test_an_empty_cluster_is_not_begun_in_place_of_a_snapshot():
    assert says(plan(members=NONE, wants_snapshot=True), Refusal, "with `zkpy restore`")
    assert isinstance(plan(record(ALL), wants_snapshot=True), Plan)
    assert isinstance(plan(autocreate=False, has_list=True, wants_snapshot=True), Plan)


def test_a_founding_goes_on_with_existing_until_a_server_has_data():
    began = plan_new({A: "down"}, token="ours").markers
    again = {"markers": began, "autocreate": False, "token": "ours"}
    assert plan(answers={A: Answer(THREE, 0)}, **again) == Plan(True, Permit.TOLD, token="ours")
    for answer in (RUNS, Answer(THREE, 0, id_with(BACKUP, b"a"))):
        assert plan(answers={A: answer}, **again) == MemberList(2, THREE)
        joined = plan(answers={A: answer}, has_list=True, **again)
        assert not joined.may_found and joined.markers[BEGAN_NEW] is None
    assert plan(record(ALL), answers={}, **again).markers == {BEGAN_NEW: None}
    assert not plan(**again).may_found, "db.autocreate=false in a zoo.cfg stands"
    assert says(plan_damaged(began, autocreate=False, answers={}), Wait, "no member has answered")


# --- damaged and half-founded directories


def plan_damaged(markers=(), members=THREE, autocreate=None, **etcd):
    directory = Directory("DIR", None, dict(markers), is_damaged=True)
    flags = EtcdStart("b", **etcd) if etcd else None
    return plan_start(Facts(directory, 2, members, Autocreate(autocreate), 0, etcd=flags))


def test_data_without_a_sound_identity_is_not_taken_for_an_empty_directory():
    assert plan_damaged(members=NONE, autocreate=False) == Plan(False)
    assert isinstance(plan_damaged(data=EtcdData.USED, answers={}), Plan)
    assert says(plan_damaged(data=EtcdData.RESTORED), Refusal, "holds zkpy's data")
    assert plan_damaged({TOKEN: "ours\n"}, answers={}).token == "ours"
    assert plan_damaged(autocreate=True, is_new=True, answers={A: RUNS}) == MemberList(2, THREE)
    assert plan_damaged(is_forced=True, answers={A: RUNS}) is Prepare.RECOVER
    assert says(plan_damaged(is_forced=True, answers={A: RUNS, C: RUNS}), Refusal, "second cluster")


def test_a_marker_alone_makes_no_data_and_spoils_none():
    assert plan(None, {RESTORED: ""}) == Plan() and check_removal(Directory("DIR")) is None
    assert plan(record(ALL), {IMPORTING: ""}) == Plan(False)
    assert says(plan(markers={IMPORTING: ""}, answers={}), Refusal, "did not finish")


def test_a_half_founded_single_server_is_not_refused_as_an_empty_one():
    half = replace(record(ALONE), founding=True)
    assert plan(half, members=NONE, autocreate=False) == Plan(False)


def test_a_single_server_is_forced_without_asking():
    assert plan(record(ALL), members=NONE, is_forced=True) is Prepare.RECOVER
    assert plan(record(ALL), members=alone_in(THREE, 2), is_forced=True) is Prepare.RECOVER


def test_a_seed_and_restored_data_ask_the_others_before_they_begin():
    assert plan(record(ALONE), answers=None) == Ask((A, C))
    assert plan(COPY, {RESTORED: ""}, answers=None) == Ask((A, C))
    assert isinstance(plan(record(ALONE), answers={A: Answer(THREE, 1, OURS)}), Plan)


def test_only_a_fresh_seed_is_refused_with_existing():
    assert isinstance(plan(record(ALONE), autocreate=False, answers={}), Plan)
    assert isinstance(plan(record(ALONE), {SEED: FRESH}, autocreate=True, answers={}), Plan)
    founder = plan(COPY, {RESTORED: ""}).identity
    assert isinstance(plan(founder, {RESTORED: ""}, autocreate=False, answers={}), Plan)
    forced = plan(COPY, {RESTORED: ""}, autocreate=False, is_forced=True, answers={})
    assert forced == MemberList(2, alone_in(THREE, 2))


def test_a_member_never_founds_another_ensemble():
    assert not plan(record(ALL), autocreate=True).may_found


def test_restored_data_that_has_found_its_cluster_starts_with_that_list():
    running = {A: Answer(THREE, 1, id_with(BACKUP, b"a"))}
    assert plan(COPY, {RESTORED: ""}, answers=running, has_list=True).identity.founding


def test_a_restore_whose_founding_has_reached_the_log_can_only_go_on():
    founder = replace(plan(COPY, {RESTORED: ""}).identity, proposed_voters=ALL.encode())
    other = {A: Answer(THREE, 1, id_with(ANOTHER, b"a"))}
    for more in ({}, {"answers": other}, {"answers": {}, "is_forced": True}):
        found = plan(founder, {RESTORED: "", SEED: FRESH}, autocreate=False, **more)
        assert (found.may_found, found.permit, found.identity) == (False, Permit.TOLD, None)
    is_copying = replace(COPY, cluster_id=NO_CLUSTER, founding=True)
    found = plan(is_copying, {RESTORED: ""}, answers={A: Answer(THREE, 1, THEIRS)})
    assert isinstance(found, Plan), "that cluster has no backup"


def test_the_backup_of_an_earlier_release_waits_beside_any_running_cluster():
    earlier, marked = replace(COPY, cluster_id=OURS), {UNNUMBERED: ""}
    theirs = id_with(BACKUP, b"a")
    assert says(plan(earlier, marked, answers={A: Answer(THREE, 1, theirs)}), Wait, "another one")
    assert plan(earlier, marked, answers={A: Answer(THREE, 0, theirs)}).identity.founding


def test_a_restored_seed_serves_alone_with_etcds_flags_too_and_keeps_its_epoch():
    found = plan(COPY, {RESTORED: "", SEED: FRESH}, answers={})
    assert (found.identity.founding, found.identity.accepted_epoch) == (False, 5)
    assert SEED not in plan(COPY, {RESTORED: ""}, NONE).markers, "no operator has made it a seed"


def test_a_copy_that_happens_to_have_the_id_and_the_voters_is_founded_anew():
    same = record(founding_set(THREE, 0), cluster_id=id_with(BACKUP, b""))
    assert plan(same, {RESTORED: ""}).identity.founding


def test_a_standalone_server_takes_only_the_data_of_a_single_voter():
    assert isinstance(plan(record(ALONE), members=NONE), Plan)
    assert says(plan(record(VoterSet.of([1]).at(1)), members=NONE), Refusal, "with voters 1,")
    for backup, named in ((record(founding_set(THREE, 0)), ""), (COPY, "8\nserver.8=a:1:1")):
        assert isinstance(plan(backup, {RESTORED: named}, NONE), Plan)


def test_the_members_in_the_data_count_only_once_they_are_in_its_log():
    assert stored_members(Directory("DIR", record(founding_set(THREE, 0)))) is None
    stale = Directory("DIR", record(ALL), {RESTORED: f"8\n{RENUMBERED}"})
    assert stored_members(stale) == MemberList(2, THREE)


def test_a_time_that_is_no_number_gives_sessions_the_longest_time():
    assert plan(record(ALONE), {MOVED: "soon"}).return_ms == 120_000


def test_the_operator_is_shown_urls_with_the_scheme_of_the_flags():
    assert says(plan(autocreate=False, answers={A: "down"}, has_tls=True), Wait, "https://a:1")


def test_a_founding_goes_on_although_a_snapshot_is_asked_for():
    half = replace(record(ALL), founding=True)
    assert isinstance(plan(half, autocreate=True, answers={}, wants_snapshot=True), Plan)


@pytest.mark.parametrize(
    ("voters", "markers", "members"),
    [(VoterSet.of([1, 2, 3]).at(1), {}, THREE), (ALONE, {}, NONE), (ALONE, {SEED: ""}, THREE)],
    ids=["one of three", "alone for good", "recovered"],
)
def test_a_member_that_invites_no_other_keeps_its_token(voters, markers, members):
    found = plan(record(voters), {TOKEN: "old\n"} | markers, members, token="new", answers={})
    assert found.token == "old"


def test_a_restored_member_takes_the_token_of_its_running_cluster_or_keeps_its_own():
    marked = {RESTORED: f"2\n{THREE}", TOKEN: "restored\n"}
    assert plan(COPY, marked, autocreate=False, answers={}).token == "restored"
    running = {A: Answer(THREE, 1, id_with(BACKUP, b"a"), "production")}
    found = plan(COPY, marked, autocreate=True, is_new=True, answers=running, has_list=True)
    assert found.token == "production"


def test_another_token_hides_no_cluster_from_a_server_with_data():
    found = plan(record(ALONE), autocreate=True, is_new=True, token="staging", answers={A: RUNS})
    assert says(found, Wait, "member of another one")


def test_a_server_whose_settings_name_only_itself_becomes_no_seed():
    assert markers_when_serving(2, alone_in(THREE, 2), ALONE) == {}


def test_a_start_with_damaged_data_licenses_no_later_founding():
    assert BEGAN_NEW not in plan_damaged(autocreate=True, is_new=True, answers={}).markers


def test_empty_servers_with_one_token_found_a_cluster_together():
    waiting = Answer(THREE, 0, token="ours")
    assert plan_new({A: waiting, C: waiting}, token="ours").may_found


@pytest.mark.parametrize(
    ("identity", "lines", "answer"),
    [
        (replace(COPY, cluster_id=OURS), str(THREE), Answer(THREE, 0)),
        (COPY, f"{THREE}\nserver.4=d:1:1", Answer(THREE, 0, id_with(BACKUP, b"a"))),
        (COPY, "server.1=a:1:1:observer\nserver.2=b:1:1", "down"),
    ],
    ids=["an earlier release's beside an empty server", "two of four", "the only voter"],
)
def test_a_forced_backup_serves_alone_unless_others_make_it_a_majority(identity, lines, answer):
    members = parse_configuration(lines)
    found = plan(identity, {RESTORED: ""}, members, is_forced=True, answers={A: answer})
    assert found == MemberList(2, alone_in(members, 2))


def test_a_copy_of_another_founders_directory_gets_its_own_id():
    copied = replace(plan(COPY, {RESTORED: ""}).identity, server_id=1)
    assert plan(copied, {RESTORED: ""}).identity.server_id == 2
