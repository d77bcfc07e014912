"""Conversion between voter sets, which zab counts, and configurations, which clients read.

A CONFIG entry has a note: the bytes of a transaction, a setData of `/zookeeper/config` with the
header of the request for the reconfig.  So every member shows the same znode at the same zxid, and
the waiting client gets its answer, whichever leader completes the change.

That zxid is the one of the joint set.  A quorum of the old and of the new voters has committed it,
which decides the change.  Every leader then proposes the set of the new voters, which shows
clients nothing.  So a reconfig has one zxid, in its session's order, like any other write; with
the zxid of the second set, later writes of the session could be committed before it.
The zxid is also the version of the configuration.  It is not known when the text is made, so it is
added when the entry is applied.
"""

from dataclasses import dataclass, field

import attrs

from zkpy.base import membership
from zkpy.base.membership import Configuration
from zkpy.state import paths
from zkpy.wire import txn as txns
from zkpy.wire.peer import Role
from zkpy.wire.txn import LEADER, NO_NUMBER, SetDataTxn, TxnHeader
from zkpy.zab.quorum import Members, Voter, VoterSet
from zkpy.zab.zab import Zab

SHOWN_VERSION: int = -1
"""The dataVersion of `/zookeeper/config`, as in ZooKeeper."""
VOTERS_MIN_STANDALONE: int = 2


@dataclass(frozen=True, slots=True)
class MembershipRules:
    """The settings of zoo.cfg for reconfigs."""

    enabled: bool = False
    """`reconfigEnabled`."""
    voters_min: int = VOTERS_MIN_STANDALONE
    """2 with `standaloneEnabled`, else 1."""
    static: Configuration = field(default_factory=lambda: Configuration({}))
    """The configuration in the files.  Unless `enabled`, the members follow it (see
    `static_members`).  Otherwise it has the addresses of servers whose addresses are not in the
    log."""
    by_etcd: bool = False
    """`etcdManagesMembers`: voters join with the weight 0 (`leader.auto_reconfig`)."""

    @property
    def follows_files(self) -> bool:
        return not self.enabled and len(self.static.servers) > 0


def members_of(configuration: Configuration) -> Members:
    voters = {
        sid: Voter(configuration.weights.get(sid, 1), configuration.groups.get(sid, 0))
        for sid in configuration.voters
    }
    return Members(voters, tuple(configuration.observers))


def alone_in(configuration: Configuration, sid: int) -> Configuration:
    """Return a configuration whose only voter is that server.  It is empty if the server has no
    line."""
    spec = configuration.servers.get(sid)
    if spec is None:
        return Configuration.of([])
    return Configuration.of([attrs.evolve(spec, observer=False)])


def note_of(header: TxnHeader, text: str) -> bytes:
    """The note of a voter set: `text` is the configuration without its version."""
    return txns.encode(header, SetDataTxn(paths.CONFIG, text.encode(), SHOWN_VERSION))


def founding_set(configuration: Configuration, time_ms: int) -> VoterSet:
    """The first voter set of an ensemble, which no client asked for."""
    header = TxnHeader(0, 0, LEADER, 0, NO_NUMBER, time_ms)
    return VoterSet(members_of(configuration), None, 0, note_of(header, str(configuration)))


def config_txn_of(voters: VoterSet) -> tuple[TxnHeader, SetDataTxn] | None:
    """The change of `/zookeeper/config` that a committed voter set makes, if any."""
    if voters.decided or not voters.note:
        return None
    header, txn = txns.decode(voters.note)
    assert isinstance(txn, SetDataTxn) and txn.data is not None
    text = membership.show(txn.data.decode(), voters.version)
    return header, SetDataTxn(txn.path, text.encode(), txn.version)


def version_of(voters: VoterSet) -> int:
    """The version of the configuration, as clients see it."""
    return voters.decided or voters.version


def known_to(voters: VoterSet) -> Configuration:
    """The servers whose addresses are in the set's note; for a joint set, the new servers."""
    return membership.parse_configuration(text_of(voters))


def text_of(voters: VoterSet) -> str:
    """The configuration without its version; empty if the set has no addresses."""
    if not voters.note:
        return ""
    _, txn = txns.decode(voters.note)
    assert isinstance(txn, SetDataTxn) and txn.data is not None
    return txn.data.decode()


def configuration_of(voters: VoterSet, static: Configuration) -> Configuration:
    """The set as a configuration, with addresses from its note, else from the files.

    A member without an address in either is left out.
    """
    known = known_to(voters)
    if known.servers:
        return known
    specs = []
    for sid, spec in static.servers.items():
        if sid in voters.members.observers:
            specs.append(attrs.evolve(spec, observer=True))
        elif sid in voters.voters():
            specs.append(attrs.evolve(spec, observer=False))
    counted = {sid: voter for sid, voter in voters.members.voters.items() if sid in static.servers}
    groups = {sid: voter.group for sid, voter in counted.items() if voter.group}
    weights = {sid: voter.weight for sid, voter in counted.items() if voter.weight != 1}
    return Configuration.of(specs, groups, weights)


def describe_voters(voters: VoterSet) -> str:
    members = voters.members
    text = f"{version_of(voters):x}: voters {list(members.voters)}"
    if members.observers:
        text += f", observers {list(members.observers)}"
    return text


def describe_role(zab: Zab, serving: bool) -> str:
    """The role, for the operator."""
    if zab.role is Role.LOOKING:
        return f"looking for a leader: {zab.why_looking}"
    text = zab.role.name.lower()
    if zab.leader != zab.me:
        text += f" server {zab.leader}"
    if not serving:
        return f"{text}: not serving yet"
    version = version_of(zab.configured)
    if version and zab.me not in zab.configured.everyone():
        text += f", not in the configuration (version {version:x})"
    return f"{text}, epoch {zab.epoch}: serving"
