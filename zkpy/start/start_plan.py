"""Decides how a server starts.  `plan_start` is pure: the server and the simulator both call it.

The first row that fits counts.  Rows with * are for `zkpy etcd`, which has to find its members.

    the directory       and                                     outcome
    half filled                                                 refusal
    etcd's *            etcdutl has restored it                 CONVERT, and plan again
                        etcd has run on it                      refusal
    a member's *        --force-new-cluster, the first time     RECOVER, and plan again
                        ... but the others run without it       refusal
    a restored backup   the settings name no other voter        serves alone
                        `zkpy init --seed` was run              is a seed
                        * `existing`, and no members of its own refusal
                        * a member has another backup           refusal
                        * a member has other data               wait
                        * a member has this backup's ensemble   joins it
                        * --force-new-cluster, the first time   serves alone, unless a majority
                                                                has the backup and runs
                        otherwise                               founds with a majority
    no data             * `new`, and no majority has its token  wait
                        * `new`, and data has another token     wait; see `tokens`
                        * a member has an ensemble              joins it; waits to be added
                        * `existing` after a start with `new`   founds with a majority
                        * `existing`, and no member answers     wait
                        * ETCD_START_FROM_SNAPSHOT              refusal
                        `db.autocreate=true`, `new`, `zkpy init`  founds with a majority
                        `db.autocreate=false`                   joins; refusal if it is alone
                        otherwise                               founds with all voters
    a member's *        it was removed, even if added again     refusal
    the only voter's    * a member has another ensemble         wait
                        an operator has made it a seed          serves alone; the others join
                        otherwise                               serves once a majority has joined
    a member's          the settings name no other member       refusal
                        otherwise                               goes on with the members in its log

The core carries a plan out, and holds to one rule (`zkpy.zab.bootstrap`): an ensemble serves for
the first time only when a majority of the voters in the settings belongs to it for good.  So no
second one can.  Only a seed that an operator has made is exempt.  A server without data never
founds an ensemble beside data that it hears of, whatever its plan allows.
"""

from collections.abc import Iterable
from typing import Final

import attrs

from zkpy.base.effects import Identity
from zkpy.base.membership import PeerAddress
from zkpy.start import peers
from zkpy.start.facts import Autocreate, Directory, EtcdData, Facts, permit_of, stored_members
from zkpy.start.marker_changes import add_marker_changes
from zkpy.start.markers import BEGAN_NEW, IMPORTING, INITIALIZE
from zkpy.start.outcomes import Ask, Outcome, Plan, Prepare, Refusal, Wait, refuse_existing
from zkpy.start.restored import plan_restored
from zkpy.start.tokens import add_token, check_tokens
from zkpy.zab.bootstrap import Permit
from zkpy.zab.quorum import VoterSet

JOIN_AGAIN: Final = (
    "To join again, add the member with `etcdctl member add`, and start it with an empty data "
    "directory"
)


def plan_start(facts: Facts) -> Outcome:
    if _resumes_founding(facts):
        facts = attrs.evolve(facts, autocreate=Autocreate.YES)
    outcome = _check_import(facts) or _check_etcd_data(facts) or _check_force(facts)
    if outcome is not None:
        return outcome
    directory = facts.directory
    if directory.is_restored:
        outcome = plan_restored(facts)
    elif directory.settled_identity is None:
        outcome = _plan_empty(facts)
    else:
        outcome = _plan_member(facts, directory.settled_identity)
    if not isinstance(outcome, Plan):
        return outcome
    refusal = _check_standalone(facts) or _check_snapshot(facts, outcome)
    if refusal is not None:
        return refusal
    return add_token(facts, add_marker_changes(facts, outcome))


# --- what comes before a plan


def _resumes_founding(facts: Facts) -> bool:
    """Whether an earlier start with `new` still counts: no server is known to have data."""
    directory = facts.directory
    if facts.etcd is None or BEGAN_NEW not in directory.markers or directory.has_data:
        return False
    return not any(
        answer.has_ensemble or answer.origin for answer in peers.joinable(facts).values()
    )


def _check_import(facts: Facts) -> Refusal | None:
    directory = facts.directory
    if directory.identity is not None or IMPORTING not in directory.markers:
        return None
    if facts.etcd is not None and facts.etcd.data is EtcdData.RESTORED:
        return None  # The conversion begins again.
    return Refusal(
        f"{directory.path}: `zkpy import` or `zkpy restore` did not finish; run it again (or "
        f"remove the file {IMPORTING} to start an empty server)"
    )


def _check_etcd_data(facts: Facts) -> Outcome | None:
    """An empty server in etcd's directory would tell Kubernetes that all its objects are gone."""
    directory = facts.directory
    if facts.etcd is None:
        return None
    if facts.etcd.data is EtcdData.RESTORED and not directory.is_empty:
        return Refusal(
            f"{directory.path} holds zkpy's data, and a snapshot that etcdutl has restored into "
            "`member`. zkpy's data may be in `member` too. To serve that data, move only etcdutl's "
            "files away: member/wal/0*.wal, member/snap/*.snap, and member/snap/db if it is a "
            "file. To serve the snapshot, move the whole directory away, and run etcdutl again"
        )
    if facts.etcd.data is EtcdData.RESTORED:
        return Prepare.CONVERT
    if facts.etcd.data is EtcdData.USED and directory.is_empty:
        return Refusal(
            f"{directory.path} holds etcd's data, and zkpy has its own format. Save a snapshot "
            "with `etcdctl snapshot save`, move the directory `member` away, and load the snapshot "
            "with `zkpy restore`"
        )
    return None


def _check_force(facts: Facts) -> Outcome | None:
    identity = facts.directory.settled_identity
    was_member = identity is not None or facts.directory.is_damaged
    if not facts.is_forced_now or not was_member:
        return None
    if facts.answers is None and facts.peer_addresses:
        return Ask(facts.peer_addresses)
    running = peers.with_ensemble(facts)
    if identity is not None:
        strangers = _find_strangers(facts, identity)
        if strangers:
            return _refuse_force(facts, strangers)
    if running and facts.members.is_quorum(peers.ids_at(facts.members, running)):
        return _refuse_force(facts, running)
    return Prepare.RECOVER


def _refuse_force(facts: Facts, running: Iterable[PeerAddress]) -> Refusal:
    return Refusal(
        "--force-new-cluster would make a second cluster beside the one that runs at "
        f"{peers.format_urls(facts, running)}. Stop those servers first, or leave the flag out"
    )


def _find_strangers(facts: Facts, identity: Identity) -> list[PeerAddress]:
    """The addresses at which members of another ensemble have answered."""
    answers = peers.with_ensemble(facts).items()
    return [address for address, answer in answers if answer.cluster_id != identity.cluster_id]


# --- the plans without data, and with a member's data


def _plan_empty(facts: Facts) -> Outcome:
    """The directory may also be damaged, or have part of a founding or of a copy."""
    directory = facts.directory
    if facts.autocreate is Autocreate.YES or INITIALIZE in directory.markers:
        plan = Plan(may_found=True, permit=Permit.TOLD)
    else:
        plan = Plan(may_found=facts.autocreate is Autocreate.UNSET)
    if directory.is_empty and not plan.may_found and not facts.members.servers:
        return Refusal(
            f"{directory.path}: no data yet, and db.autocreate is false: run `zkpy init` first "
            "(or is the disk of this directory not mounted?)",
            may_be_temporary=True,
        )
    if not facts.seeks_members:
        return plan
    if facts.answers is None:
        return Ask(facts.peer_addresses)
    if plan.may_found and not peers.with_ensemble(facts):
        return check_tokens(facts) or plan
    joinable = peers.joinable(facts)
    if joinable:
        return peers.join_newest(facts, joinable.values())
    reasons = [
        f"{peers.format_urls(facts, [address])}: {why}" for address, why in facts.answers.items()
    ]
    return Wait(
        "this server has no data, and --initial-cluster-state=existing says that it joins a "
        f"cluster, but no member has answered ({'; '.join(reasons)})"
    )


def _plan_member(facts: Facts, identity: Identity) -> Outcome:
    directory = facts.directory
    refusal = check_removal(directory)
    if facts.etcd is not None and refusal is not None:
        return refusal
    plan = Plan(may_found=False, permit=permit_of(identity, directory.markers))
    if stored_members(directory) is not None or not facts.peer_addresses:
        return plan
    # The server has been alone, and invites the others in its flags.  The election cannot find a
    # cluster of theirs in which they have other ids.
    if facts.autocreate is Autocreate.NO and plan.permit is Permit.TOLD:
        return refuse_existing(directory.path)
    if facts.answers is None:
        return Ask(facts.peer_addresses)
    strangers = _find_strangers(facts, identity)
    if strangers:
        return peers.wait_beside_other_cluster(facts, strangers[0])
    return plan


def check_removal(directory: Directory) -> Refusal | None:
    """Until its removal is committed, the other members may need this one's vote."""
    identity = directory.settled_identity
    if identity is None:
        return None
    committed = VoterSet.decode(identity.voters)
    proposed = VoterSet.decode(identity.proposed_voters)
    if not committed.decided or identity.server_id in committed.everyone() + proposed.everyone():
        return None
    return Refusal(
        f"{directory.path} holds the data of a member that has been removed from its cluster. "
        + JOIN_AGAIN
    )


# --- what can still refuse a plan


def _check_standalone(facts: Facts) -> Refusal | None:
    """Refuse the data of an ensemble to a server that cannot reach the other members."""
    directory, identity = facts.directory, facts.directory.identity
    if identity is None or facts.members.servers:
        return None
    if directory.is_restored:
        named = stored_members(directory)
        if named is None or len(named.members.voters) == 1:
            return None
        voters = named.members.voters
    else:
        newest = directory.voters or VoterSet.decode(identity.proposed_voters)
        voters = newest.voters()
        if voters == [identity.server_id]:
            return None
    if facts.etcd is not None:
        return Refusal(
            f"{directory.path}: the data belongs to a cluster of {len(voters)} members, but no "
            "flag names this member's peer URL: add --initial-advertise-peer-urls"
        )
    return Refusal(
        f"{directory.path}: the data belongs to server {identity.server_id} of an ensemble with "
        f"voters {' '.join(map(str, voters))}, but {facts.source} names no other server: add a "
        "server.N line for each voter. If the others are lost for good, `zkpy recover` lets this "
        "server go on alone"
    )


def _check_snapshot(facts: Facts, plan: Plan) -> Refusal | None:
    directory, etcd = facts.directory, facts.etcd
    if etcd is None or not etcd.wants_snapshot:
        return None
    if not plan.may_found or directory.identity is not None:
        return None
    return Refusal(
        f"{directory.path} has no data, and ETCD_START_FROM_SNAPSHOT asks for that of a snapshot. "
        "Load the snapshot with `zkpy restore`, or remove the variable to begin an empty cluster"
    )
