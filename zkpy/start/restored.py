"""Plans the start of a restored backup.  `start_plan` has the table of the cases."""

from dataclasses import replace

from zkpy.base.effects import Identity
from zkpy.base.membership import Configuration
from zkpy.config.etcd_members import MemberList
from zkpy.replica.membership import alone_in, founding_set, text_of
from zkpy.start import peers
from zkpy.start.facts import Autocreate, Directory, Facts, stored_members
from zkpy.start.markers import RESTORED, SEED, UNNUMBERED
from zkpy.start.outcomes import Ask, Outcome, Plan, Refusal, Wait, refuse_existing
from zkpy.wire.peer import NO_CLUSTER
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import NO_ORIGIN, id_with, origin_for, origin_of
from zkpy.zab.quorum import VoterSet


def plan_restored(facts: Facts) -> Outcome:
    directory = facts.directory
    identity = directory.identity
    assert identity is not None
    if not facts.seeks_members:
        return _plan_founding(facts, identity)
    is_joining = facts.autocreate is Autocreate.NO and not facts.is_forced_now
    if is_joining and stored_members(directory) is None and not identity.founding:
        return refuse_existing(directory.path)
    if facts.answers is None:
        return Ask(facts.peer_addresses)
    origin = origin_of(identity.cluster_id)
    is_under_way = _is_under_way(identity)
    if not is_under_way:
        obstacle = _check_other_data(facts, origin)
        if obstacle is not None:
            return obstacle
    running_this_backup = [
        answer
        for answer in peers.with_ensemble(facts).values()
        if answer.origin and origin in (NO_ORIGIN, answer.origin)
    ]
    if running_this_backup:
        return peers.join_newest(facts, running_this_backup)
    if facts.is_forced_now and not is_under_way and not _majority_has_backup(facts, origin):
        return MemberList(facts.server_id, alone_in(facts.members, facts.server_id))
    return _plan_founding(facts, identity)


def _check_other_data(facts: Facts, origin: bytes) -> Refusal | Wait | None:
    for address, answer in peers.joinable(facts).items():
        are_both_restored = NO_ORIGIN not in (origin, answer.origin)
        if are_both_restored and answer.origin != origin:
            return Refusal(
                f"{facts.directory.path} and the server at {peers.format_urls(facts, [address])} "
                "were restored from different backups, or with different tokens. Restore the same "
                "backup on all members, or start those with the wrong one with empty data "
                "directories"
            )
        if answer.has_ensemble and not are_both_restored:
            return peers.wait_beside_other_cluster(facts, address)
    return None


def _majority_has_backup(facts: Facts, origin: bytes) -> bool:
    """Such a majority may found its cluster at any moment, so a forced one would be a second."""
    answers = peers.joinable(facts)
    addresses = [address for address, answer in answers.items() if answer.origin == origin]
    if origin == NO_ORIGIN or not addresses:
        return False
    return facts.members.is_quorum([facts.server_id, *peers.ids_at(facts.members, addresses)])


def _is_under_way(identity: Identity) -> bool:
    """Whether a founding or a copy has come so far that a restored server can only go on."""
    is_copying = identity.cluster_id == NO_CLUSTER
    return is_copying or VoterSet.decode(identity.proposed_voters).version > 0


def _is_seed(directory: Directory) -> bool:
    """Earlier releases wrote `SEED` with `UNNUMBERED`, and no operator has asked for that seed."""
    return SEED in directory.markers and UNNUMBERED not in directory.markers


def _plan_founding(facts: Facts, identity: Identity) -> Plan:
    if _is_under_way(identity):
        return Plan(may_found=False, permit=Permit.TOLD)
    members = facts.members
    if _is_seed(facts.directory):
        members = alone_in(members, facts.server_id)
    is_alone = members.voters in ([], [facts.server_id])
    changes: dict[str, str | None] = {}
    if is_alone:
        if facts.is_forced_now:
            changes[SEED] = ""
        changes[UNNUMBERED] = None
        changes[RESTORED] = None
    elif UNNUMBERED in facts.directory.markers:
        changes = {RESTORED: "", SEED: None, UNNUMBERED: None}
    founder = _make_founder(facts, identity, members, is_alone=is_alone)
    return Plan(may_found=False, permit=Permit.TOLD, identity=founder, markers=changes)


def _make_founder(
    facts: Facts, identity: Identity, members: Configuration, *, is_alone: bool
) -> Identity | None:
    """The record with this server's id and these voters; None if an earlier start wrote it."""
    server_id = facts.server_id
    has_members = text_of(VoterSet.decode(identity.proposed_voters)) == str(members)
    if identity.founding and identity.server_id == server_id and has_members:
        return None
    # Copies of one directory must not pass for members of one ensemble, so the cluster id changes.
    origin = origin_of(identity.cluster_id) or origin_for(identity.cluster_id)
    cluster_id = id_with(origin, identity.cluster_id + bytes([server_id]))
    epoch = identity.accepted_epoch
    if not is_alone:
        # This copy has its zxids from this machine's clock: a later epoch puts all entries of the
        # ensemble behind them.
        epoch += 1
    voters = founding_set(members, facts.now_ms) if members.servers else VoterSet.of([server_id])
    return replace(
        identity,
        cluster_id=cluster_id,
        server_id=server_id,
        founding=not is_alone,
        accepted_epoch=epoch,
        voters=voters.encode(),
        proposed_voters=voters.encode(),
    )
