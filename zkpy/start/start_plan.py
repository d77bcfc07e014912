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
                        * `new`, and data has another token     wait; see below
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

A server without data joins no server with another `--initial-cluster-token`, unless it starts with
`existing`.  It founds a cluster beside the data of such a server only if its own flags name a
token, and never beside a restored backup that waits for its cluster.  It stores the token of the
cluster that it joins, or else its own.

The core carries a plan out, and holds to one rule (`zkpy.zab.bootstrap`): an ensemble serves for
the first time only when a majority of the voters in the settings belongs to it for good.  So no
second one can.  Only a seed that an operator has made is exempt.  A server without data never
founds an ensemble beside data that it hears of, whatever its plan allows.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from enum import Enum, auto
from typing import Final

import attrs

from zkpy.base.effects import Identity
from zkpy.base.membership import Configuration, PeerAddress, parse_configuration
from zkpy.config.etcd_members import MemberList
from zkpy.config.urls import to_peer_urls
from zkpy.replica.membership import alone_in, founding_set, known_to, text_of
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
from zkpy.wire.peer import NO_CLUSTER
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import NO_ORIGIN, id_with, origin_for, origin_of
from zkpy.zab.quorum import VoterSet

JOIN_AGAIN: Final = (
    "To join again, add the member with `etcdctl member add`, and start it with an empty data "
    "directory"
)
DEFAULT_TOKEN: Final = "etcd-cluster"
RETURN_MS: Final = 10_000
RETURN_MS_MAX: Final = 120_000

# --- what is known


@attrs.frozen
class Directory:
    path: str
    identity: Identity | None = None
    markers: Mapping[str, str] = attrs.Factory(dict)
    is_damaged: bool = False
    """There is data, but no sound identity record."""
    voters: VoterSet | None = None
    """The newest set in the log, once that has been read."""

    @property
    def is_restored(self) -> bool:
        """Whether the data is a backup that has not become that of an ensemble yet."""
        identity = self.identity
        if identity is None or not (RESTORED in self.markers or UNNUMBERED in self.markers):
            return False
        return identity.founding or not VoterSet.decode(identity.proposed_voters).version

    @property
    def member(self) -> Identity | None:
        """The identity record, if the server belongs to an ensemble for good."""
        identity = self.identity
        return None if identity is None or identity.founding or self.is_restored else identity

    @property
    def has_data(self) -> bool:
        """Part of a founding or of a copy does not count."""
        return self.member is not None or self.is_restored or self.is_damaged


@attrs.frozen
class Answer:
    """What a running server says of its ensemble."""

    members: Configuration
    version: int
    """0 if the server knows only its own settings."""
    cluster_id: bytes = NO_CLUSTER
    token: str = ""


Answers = Mapping[PeerAddress, Answer | str]
"""For each address that was asked: the answer, or why there is none."""


class EtcdData(Enum):
    """What etcd or its tools have left in the directory `member`."""

    NONE = auto()
    RESTORED = auto()
    USED = auto()


@attrs.frozen
class EtcdStart:
    """What only `zkpy etcd` knows."""

    name: str
    has_tls: bool = False
    is_forced: bool = False
    """`--force-new-cluster`."""
    data: EtcdData = EtcdData.NONE
    answers: Answers | None = None
    """None until the plan has asked for them."""
    has_list: bool = False
    """Whether the settings have the list of members from an answer."""
    is_new: bool = False
    """Whether the flags say `new`.  The settings do not once they have such a list."""
    wants_snapshot: bool = False
    """`ETCD_START_FROM_SNAPSHOT`, a variable of Bitnami's image."""


@attrs.frozen
class Facts:
    directory: Directory
    server_id: int
    members: Configuration
    """The members in the settings; empty for a standalone server."""
    autocreate: bool | None
    """`db.autocreate`, or whether `--initial-cluster-state` is `new`; None if neither is set."""
    now_ms: int
    source: str = "zoo.cfg"
    """Where the settings come from."""
    etcd: EtcdStart | None = None
    token: str = ""
    """`--initial-cluster-token`, if it is set."""

    @property
    def answers(self) -> Answers | None:
        return None if self.etcd is None else self.etcd.answers

    @property
    def others(self) -> tuple[PeerAddress, ...]:
        """Where `zkpy etcd` can ask."""
        specs = [spec for sid, spec in self.members.servers.items() if sid != self.server_id]
        return tuple(at for spec in specs for at in spec.addresses) if self.etcd else ()


# --- what is to be done


@attrs.frozen
class Refusal:
    why: str
    may_pass: bool = False
    """A disk may not be mounted yet, so a supervisor should start the server again."""


@attrs.frozen
class Wait:
    why: str


@attrs.frozen
class Ask:
    """Ask the servers at these addresses, and plan again with their answers."""

    addresses: tuple[PeerAddress, ...]


class Prepare(Enum):
    """Work on the directory, after which there is another plan."""

    CONVERT = auto()
    RECOVER = auto()


@attrs.frozen
class Plan:
    may_found: bool = True
    """Whether the server may found an ensemble without data."""
    permit: Permit = Permit.NONE
    identity: Identity | None = None
    """The record to write, before the markers change."""
    markers: Mapping[str, str | None] = attrs.Factory(dict)
    """Marker files to write, or to remove."""
    return_ms: int = 0
    """How long sessions may take to come back; 0: their timeouts."""
    warning: str = ""
    token: str = ""
    """The token of the cluster; empty if it has none."""


Outcome = Refusal | Wait | Ask | Prepare | MemberList | Plan
"""A `MemberList` replaces the members in the settings, and then there is another plan."""


def stored_members(directory: Directory) -> MemberList | None:
    """The members that `zkpy etcd` takes from the directory; None if its flags name them."""
    named = directory.markers.get(RESTORED)
    if directory.is_restored and named:
        own, _, lines = named.partition("\n")
        return MemberList(int(own), parse_configuration(lines))
    identity = directory.member
    if identity is None:
        return None
    voters = VoterSet.decode(identity.proposed_voters)
    members = known_to(voters)
    if voters.version and members.servers:
        return MemberList(identity.server_id, members)
    is_held = _permit_of(identity, directory.markers) is Permit.HELD
    return MemberList(identity.server_id, Configuration({})) if is_held else None


def plan_start(facts: Facts) -> Outcome:
    directory = facts.directory
    if _resumes_founding(facts):
        facts = attrs.evolve(facts, autocreate=True)
    if directory.identity is None and IMPORTING in directory.markers and not _converts(facts):
        return Refusal(
            f"{directory.path}: `zkpy import` or `zkpy restore` did not finish; run it again (or "
            f"remove the file {IMPORTING} to start an empty server)"
        )
    outcome = _judge_etcd_data(facts) or _judge_force(facts)
    if outcome is not None:
        return outcome
    if directory.is_restored:
        outcome = _start_restored(facts)
    elif directory.member is None:
        outcome = _start_empty(facts)
    else:
        outcome = _start_member(facts, directory.member)
    if not isinstance(outcome, Plan):
        return outcome
    return (
        _judge_standalone(facts)
        or _judge_snapshot(facts, outcome)
        or _keep_token(facts, _tidy(facts, outcome))
    )


def judge_removal(directory: Directory) -> Refusal | None:
    """Until its removal is committed, the other members may need this one's vote."""
    identity = directory.member
    if identity is None:
        return None
    sets = [VoterSet.decode(each) for each in (identity.voters, identity.proposed_voters)]
    if not sets[0].decided or any(identity.server_id in each.everyone() for each in sets):
        return None
    return Refusal(
        f"{directory.path} holds the data of a member that has been removed from its cluster. "
        + JOIN_AGAIN
    )


def markers_when_serving(sid: int, members: Configuration, voters: VoterSet) -> dict[str, str]:
    """A server that has served as the only voter needs no other one from then on."""
    return {SEED: ""} if voters.voters() == [sid] != members.voters else {}


# --- etcd's ways


def _converts(facts: Facts) -> bool:
    return facts.etcd is not None and facts.etcd.data is EtcdData.RESTORED


def _resumes_founding(facts: Facts) -> bool:
    """Whether an earlier start with `new` still counts: no server is known to have data."""
    directory = facts.directory
    if facts.etcd is None or BEGAN_NEW not in directory.markers or directory.has_data:
        return False
    answers = _answered(facts).values()
    return not any(answer.version or origin_of(answer.cluster_id) for answer in answers)


def _judge_etcd_data(facts: Facts) -> Outcome | None:
    """An empty server in etcd's directory would tell Kubernetes that all its objects are gone."""
    directory = facts.directory
    has_own = directory.identity is not None or directory.is_damaged
    if _converts(facts) and has_own:
        return Refusal(
            f"{directory.path} holds zkpy's data, and a snapshot that etcdutl has restored into "
            "`member`. To serve the snapshot, move everything else away. Otherwise remove `member`"
        )
    if _converts(facts):
        return Prepare.CONVERT
    if facts.etcd is not None and facts.etcd.data is EtcdData.USED and not has_own:
        return Refusal(
            f"{directory.path} holds etcd's data, and zkpy has its own format. Save a snapshot "
            "with `etcdctl snapshot save`, move the directory `member` away, and load the snapshot "
            "with `zkpy restore`"
        )
    return None


def _judge_snapshot(facts: Facts, plan: Plan) -> Refusal | None:
    directory, etcd = facts.directory, facts.etcd
    if etcd is None or not etcd.wants_snapshot or not plan.may_found or directory.identity:
        return None
    return Refusal(
        f"{directory.path} has no data, and ETCD_START_FROM_SNAPSHOT asks for that of a snapshot. "
        "Load the snapshot with `zkpy restore`, or remove the variable to begin an empty cluster"
    )


def _is_forced(facts: Facts) -> bool:
    """The flag acts once.  If it acted at each start, a restart would split the grown cluster."""
    return facts.etcd is not None and facts.etcd.is_forced and FORCED not in facts.directory.markers


def _judge_force(facts: Facts) -> Outcome | None:
    directory, identity = facts.directory, facts.directory.member
    if not _is_forced(facts) or (identity is None and not directory.is_damaged):
        return None
    if facts.answers is None and facts.others:
        return Ask(facts.others)
    running = _members_of_ensembles(facts)
    sids = [sid for sid, spec in facts.members.servers.items() if running.keys() & spec.addresses]
    own = None if identity is None else identity.cluster_id
    strangers = [at for at, answer in running.items() if own not in (None, answer.cluster_id)]
    if strangers or (sids and facts.members.is_quorum(sids)):
        return Refusal(
            "--force-new-cluster would make a second cluster beside the one that runs at "
            f"{_show(facts, strangers or running)}. Stop those servers first, or leave the flag out"
        )
    return Prepare.RECOVER


# --- the three kinds of directories


def _start_restored(facts: Facts) -> Outcome:
    directory, identity = facts.directory, facts.directory.identity
    assert identity is not None
    named = stored_members(directory)
    is_seed = SEED in directory.markers and UNNUMBERED not in directory.markers
    if not facts.others or _has_list(facts):
        return _plan_restored(facts, identity, is_seed)
    is_joining = facts.autocreate is False and not _is_forced(facts)
    if is_joining and named is None and not identity.founding:
        return _refuse_existing(directory)
    if facts.answers is None:
        return Ask(facts.others)
    origin = origin_of(identity.cluster_id)
    for at, answer in ({} if _is_under_way(identity) else _answered(facts)).items():
        theirs = origin_of(answer.cluster_id)
        if origin and theirs and theirs != origin:
            return Refusal(
                f"{directory.path} and the server at {_show(facts, [at])} were restored from "
                "different backups, or with different tokens. Restore the same backup on all "
                "members, or start those with the wrong one with empty data directories"
            )
        if answer.version and not (origin and theirs):
            return _wait_for_stranger(facts, at)
    running = [
        answer
        for answer in _members_of_ensembles(facts).values()
        if origin_of(answer.cluster_id) and origin in (NO_ORIGIN, origin_of(answer.cluster_id))
    ]
    if running:
        return _find_place(facts, running)
    if _is_forced(facts) and not _is_under_way(identity) and not _can_found(facts, origin):
        return MemberList(facts.server_id, alone_in(facts.members, facts.server_id))
    return _plan_restored(facts, identity, is_seed)


def _can_found(facts: Facts, origin: bytes) -> bool:
    """Whether this server and those that wait with the same backup are a majority.  They may found
    their cluster at any moment, so a forced one would be a second."""
    kin = {at for at, each in _answered(facts).items() if origin_of(each.cluster_id) == origin}
    sids = {sid for sid, spec in facts.members.servers.items() if kin & {*spec.addresses}}
    return bool(origin and sids) and facts.members.is_quorum([*sids | {facts.server_id}])


def _is_under_way(identity: Identity) -> bool:
    """Whether a founding or a copy has come so far that a restored server can only go on."""
    return (
        identity.cluster_id == NO_CLUSTER or VoterSet.decode(identity.proposed_voters).version > 0
    )


def _plan_restored(facts: Facts, identity: Identity, is_seed: bool) -> Plan:
    """Give the data the id and the voters that the settings name."""
    plan, sid = Plan(may_found=False, permit=Permit.TOLD), facts.server_id
    if _is_under_way(identity):
        return plan
    before = VoterSet.decode(identity.proposed_voters)
    members = alone_in(facts.members, sid) if is_seed else facts.members
    is_alone = members.voters in ([], [sid])
    if is_alone:
        held = {SEED: ""} if _is_forced(facts) else {}
        plan = attrs.evolve(plan, markers={**held, UNNUMBERED: None, RESTORED: None})
    elif UNNUMBERED in facts.directory.markers:
        plan = attrs.evolve(plan, markers={RESTORED: "", SEED: None, UNNUMBERED: None})
    if identity.founding and (identity.server_id, text_of(before)) == (sid, str(members)):
        return plan
    # Copies of one directory must not pass for members of one ensemble, so the cluster id changes.
    # This copy has its zxids from this machine's clock: the later epoch puts all entries of the
    # ensemble behind them.
    origin = origin_of(identity.cluster_id) or origin_for(identity.cluster_id)
    voters = founding_set(members, facts.now_ms) if members.servers else VoterSet.of([sid])
    changed = replace(
        identity,
        cluster_id=id_with(origin, identity.cluster_id + bytes([sid])),
        server_id=sid,
        founding=not is_alone,
        accepted_epoch=identity.accepted_epoch + (not is_alone),
        voters=voters.encode(),
        proposed_voters=voters.encode(),
    )
    return attrs.evolve(plan, identity=changed)


def _start_empty(facts: Facts) -> Outcome:
    """The directory may also be damaged, or have part of a founding or of a copy."""
    directory = facts.directory
    is_told = facts.autocreate is True or INITIALIZE in directory.markers
    plan = Plan(is_told or facts.autocreate is None, Permit.TOLD if is_told else Permit.NONE)
    is_empty = directory.identity is None and not directory.is_damaged
    if is_empty and not plan.may_found and not facts.members.servers:
        return Refusal(
            f"{directory.path}: no data yet, and db.autocreate is false: run `zkpy init` first "
            "(or is the disk of this directory not mounted?)",
            may_pass=True,
        )
    if not facts.others or _has_list(facts):
        return plan
    if facts.answers is None:
        return Ask(facts.others)
    if plan.may_found and not _members_of_ensembles(facts):
        return _judge_tokens(facts) or plan
    if _answered(facts):
        return _find_place(facts, _answered(facts).values())
    reasons = [f"{_show(facts, [at])}: {why}" for at, why in facts.answers.items()]
    return Wait(
        "this server has no data, and --initial-cluster-state=existing says that it joins a "
        f"cluster, but no member has answered ({'; '.join(reasons)})"
    )


def _start_member(facts: Facts, identity: Identity) -> Outcome:
    directory = facts.directory
    plan = Plan(may_found=False, permit=_permit_of(identity, directory.markers))
    if facts.etcd is not None and (refusal := judge_removal(directory)):
        return refusal
    if stored_members(directory) is not None or not facts.others:
        return plan
    # The server has been alone, and invites the others in its flags.  The election cannot find a
    # cluster of theirs in which they have other ids.
    if facts.autocreate is False and plan.permit is Permit.TOLD:
        return _refuse_existing(directory)
    if facts.answers is None:
        return Ask(facts.others)
    for at, answer in _members_of_ensembles(facts).items():
        if answer.cluster_id != identity.cluster_id:
            return _wait_for_stranger(facts, at)
    return plan


def _judge_standalone(facts: Facts) -> Refusal | None:
    """Refuse the data of an ensemble to a server that cannot reach the other members."""
    directory, identity = facts.directory, facts.directory.identity
    if identity is None or facts.members.servers:
        return None
    if directory.is_restored:
        named = stored_members(directory)
        voters = named.members.voters if named else [identity.server_id]
    else:
        voters = (directory.voters or VoterSet.decode(identity.proposed_voters)).voters()
    if len(voters) == 1 and (directory.is_restored or voters == [identity.server_id]):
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


def _permit_of(identity: Identity, markers: Mapping[str, str]) -> Permit:
    if VoterSet.decode(identity.proposed_voters).decided:  # a reconfig has chosen the voters
        return Permit.HELD
    return {None: Permit.NONE, FRESH: Permit.TOLD}.get(markers.get(SEED), Permit.HELD)


def _tidy(facts: Facts, plan: Plan) -> Plan:
    """Add what the marker files have to say, and remove those that have done their job."""
    markers, identity = facts.directory.markers, facts.directory.member
    spent = [MOVED]
    if identity is not None:
        is_alone = VoterSet.decode(identity.voters).voters() == [identity.server_id]
        spent += [INITIALIZE, RESTORED, UNNUMBERED, *([] if is_alone else [SEED])]
    changes, warning = dict(plan.markers), ""
    if facts.etcd is not None and not facts.etcd.is_forced:
        spent.append(FORCED)
    elif facts.etcd is not None:
        changes |= {} if FORCED in markers else {FORCED: ""}
        warning = (
            "--force-new-cluster acts only once, and only on a server with data: remove the flag. "
            "To force a new cluster again, start this server once without it"
        )
    if facts.directory.has_data or not plan.may_found:
        spent.append(BEGAN_NEW)
    elif facts.etcd is not None and facts.etcd.is_new:
        changes[BEGAN_NEW] = ""
    changes |= {name: None for name in spent if name in markers}
    return_ms = _time_to_return(markers[MOVED], facts.now_ms) if MOVED in markers else 0
    return attrs.evolve(plan, markers=changes, return_ms=return_ms, warning=warning)


def _keep_token(facts: Facts, plan: Plan) -> Plan:
    stored = facts.directory.markers.get(TOKEN, "").strip()
    token = _find_token(facts, stored)
    changes = {} if token == stored else {TOKEN: f"{token}\n" if token else None}
    return attrs.evolve(plan, token=token, markers={**changes, **plan.markers})


def _find_token(facts: Facts, stored: str) -> str:
    directory, member = facts.directory, facts.directory.member
    is_alone = member is not None and VoterSet.decode(member.proposed_voters).alone(facts.server_id)
    if is_alone and facts.others and stored_members(directory) is None:
        return _own_token(facts)  # it invites the others in its flags
    if member is not None or directory.is_damaged:
        return stored
    joined = _members_of_ensembles(facts).values()
    if joined or (facts.autocreate is False and not directory.is_restored):
        return max((each.token for each in joined or _answered(facts).values()), default="")
    # The flags of a restored member may lack the token that etcdutl was given.
    return (facts.token or stored) if directory.is_restored else _own_token(facts)


def _own_token(facts: Facts) -> str:
    return facts.token or ("" if facts.etcd is None else DEFAULT_TOKEN)


def _time_to_return(stopped_ms: str, now_ms: int) -> int:
    """After an import, sessions get longer than their clients have waited: kazoo doubles its pause
    after each attempt, up to about a minute."""
    is_number = stopped_ms.isascii() and stopped_ms.isdigit()
    waited_ms = now_ms - int(stopped_ms) if is_number else RETURN_MS_MAX
    return min(RETURN_MS + 2 * max(waited_ms, 0), RETURN_MS_MAX)


# --- the answers of other servers


def _answered(facts: Facts) -> dict[PeerAddress, Answer]:
    answers = (facts.answers or {}).items()
    return {at: each for at, each in answers if isinstance(each, Answer) and _is_meant(facts, each)}


def _is_meant(facts: Facts, answer: Answer) -> bool:
    """Whether this server may be meant for that cluster.  As in etcd, the token counts only for a
    server that is `new`, and has no data."""
    is_new = facts.etcd is not None and facts.etcd.is_new and not facts.directory.has_data
    return not is_new or answer.token in ("", _own_token(facts))


def _judge_tokens(facts: Facts) -> Wait | None:
    """Whether servers with another token keep this one from founding a cluster."""
    others = {
        address: answer
        for address, answer in (facts.answers or {}).items()
        if isinstance(answer, Answer) and not _is_meant(facts, answer)
    }
    for address, answer in others.items():
        if origin_of(answer.cluster_id) and not answer.version:
            return Wait(
                f"the server at {_show(facts, [address])} has a restored backup with another "
                "token, and this server does not begin an empty cluster beside it. To join it, "
                f"start this server with --initial-cluster-token={answer.token}"
            )
    left = [sid for sid, spec in facts.members.servers.items() if not {*others} & {*spec.addresses}]
    is_vetoed = not facts.token and any(answer.version for answer in others.values())
    if facts.members.is_quorum(left) and not is_vetoed:
        return None
    return Wait(
        f'this server has the --initial-cluster-token "{_own_token(facts)}", but the servers at '
        f"{_show(facts, others)} have another one, so they are another cluster. Correct "
        "--initial-cluster or the token. If this server is a member of that cluster, start it "
        "with --initial-cluster-state=existing"
    )


def _members_of_ensembles(facts: Facts) -> dict[PeerAddress, Answer]:
    return {at: each for at, each in _answered(facts).items() if each.version}


def _has_list(facts: Facts) -> bool:
    return facts.etcd is not None and facts.etcd.has_list


def _find_place(facts: Facts, answers: Iterable[Answer]) -> Outcome:
    """Take the id that the newest list has for this server: `etcdctl member add` has chosen it."""
    assert facts.etcd is not None
    members = max(answers, key=lambda each: each.version).members
    own = facts.members.servers[facts.server_id].addresses
    for sid, spec in members.servers.items():
        if set(spec.addresses) & set(own):
            return MemberList(sid, members)
    url = _show(facts, own)
    return Wait(
        f"the cluster has no member with the peer URL {url}: add it with `etcdctl member add "
        f"{facts.etcd.name} --peer-urls={url}`, and start it with an empty data directory"
    )


# --- words for the operator


def _wait_for_stranger(facts: Facts, at: PeerAddress) -> Wait:
    return Wait(
        f"the data in {facts.directory.path} would begin a new cluster, but the server at "
        f"{_show(facts, [at])} is a member of another one. Keep the data of only one cluster, and "
        "start the other servers with empty data directories"
    )


def _refuse_existing(directory: Directory) -> Refusal:
    """The first member of kubeadm's cluster would begin another: its list names only itself."""
    return Refusal(
        f"{directory.path} holds restored data, which would begin a new cluster, but "
        "--initial-cluster-state=existing says that this member joins one. Name all members to "
        "`zkpy restore` with --initial-cluster. Or restore the data on one member without that "
        "flag, and start the others with empty data directories"
    )


def _show(facts: Facts, addresses: Iterable[PeerAddress]) -> str:
    assert facts.etcd is not None
    return ",".join(map(str, to_peer_urls(addresses, facts.etcd.has_tls)))
