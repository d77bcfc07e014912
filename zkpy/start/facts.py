"""What a start knows: the data directory, the settings, and the answers of other servers."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

import attrs

from zkpy.base.effects import Identity
from zkpy.base.membership import Configuration, PeerAddress, parse_configuration
from zkpy.config.etcd_members import MemberList
from zkpy.replica.membership import known_to
from zkpy.start.markers import FORCED, FRESH, RESTORED, SEED, UNNUMBERED
from zkpy.wire.peer import NO_CLUSTER
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import origin_of
from zkpy.zab.quorum import VoterSet

DEFAULT_TOKEN: Final = "etcd-cluster"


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
    def settled_identity(self) -> Identity | None:
        """The identity record, if the server belongs to an ensemble for good."""
        if self.identity is None or self.identity.founding or self.is_restored:
            return None
        return self.identity

    @property
    def is_empty(self) -> bool:
        return self.identity is None and not self.is_damaged

    @property
    def has_data(self) -> bool:
        """Part of a founding or of a copy does not count."""
        return self.settled_identity is not None or self.is_restored or self.is_damaged


@attrs.frozen
class Answer:
    """What a running server says of its ensemble."""

    members: Configuration
    version: int
    """0 if the server knows only its own settings."""
    cluster_id: bytes = NO_CLUSTER
    token: str = ""

    @property
    def has_ensemble(self) -> bool:
        return self.version != 0

    @property
    def origin(self) -> bytes:
        """The backup from which the server's data comes, or NO_ORIGIN."""
        return origin_of(self.cluster_id)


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


class Autocreate(Enum):
    """Whether the settings let a server without data found an ensemble."""

    YES = True
    """`db.autocreate=true`, or `--initial-cluster-state=new`."""
    NO = False
    """`db.autocreate=false`, or `--initial-cluster-state=existing`."""
    UNSET = None


@attrs.frozen
class Facts:
    directory: Directory
    server_id: int
    members: Configuration
    """The members in the settings; empty for a standalone server."""
    autocreate: Autocreate
    now_ms: int
    source: str = "zoo.cfg"
    """Where the settings come from."""
    etcd: EtcdStart | None = None
    token: str = ""
    """`--initial-cluster-token`, if it is set."""

    @property
    def token_or_default(self) -> str:
        if self.etcd is not None and not self.token:
            return DEFAULT_TOKEN
        return self.token

    @property
    def answers(self) -> Answers | None:
        if self.etcd is None:
            return None
        return self.etcd.answers

    @property
    def peer_addresses(self) -> tuple[PeerAddress, ...]:
        """Where `zkpy etcd` can ask the other members."""
        if self.etcd is None:
            return ()
        addresses: list[PeerAddress] = []
        for server_id, server in self.members.servers.items():
            if server_id != self.server_id:
                addresses += server.addresses
        return tuple(addresses)

    @property
    def seeks_members(self) -> bool:
        """Whether the answers of other servers may still change the list of members."""
        return self.etcd is not None and not self.etcd.has_list and bool(self.peer_addresses)

    @property
    def is_forced_now(self) -> bool:
        """`--force-new-cluster` acts once.  Otherwise a restart would split the grown cluster."""
        return (
            self.etcd is not None and self.etcd.is_forced and FORCED not in self.directory.markers
        )


def stored_members(directory: Directory) -> MemberList | None:
    """The members that `zkpy etcd` takes from the directory; None if its flags name them."""
    named_to_restore = directory.markers.get(RESTORED)
    if directory.is_restored and named_to_restore:
        server_id, _, lines = named_to_restore.partition("\n")
        return MemberList(int(server_id), parse_configuration(lines))
    identity = directory.settled_identity
    if identity is None:
        return None
    voters = VoterSet.decode(identity.proposed_voters)
    members = known_to(voters)
    if voters.version and members.servers:
        return MemberList(identity.server_id, members)
    if permit_of(identity, directory.markers) is Permit.HELD:
        return MemberList(identity.server_id, Configuration({}))
    return None


def permit_of(identity: Identity, markers: Mapping[str, str]) -> Permit:
    if VoterSet.decode(identity.proposed_voters).decided:  # A reconfig has chosen the voters.
        return Permit.HELD
    if SEED not in markers:
        return Permit.NONE
    if markers[SEED] == FRESH:
        return Permit.TOLD
    return Permit.HELD
