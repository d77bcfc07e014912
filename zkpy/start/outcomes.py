"""What `start_plan` can decide."""

from collections.abc import Mapping
from enum import Enum, auto

import attrs

from zkpy.base.effects import Identity
from zkpy.base.membership import PeerAddress
from zkpy.config.etcd_members import MemberList
from zkpy.zab.bootstrap import Permit


@attrs.frozen
class Refusal:
    why: str
    may_be_temporary: bool = False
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
    """Restore the snapshot that etcdutl has unpacked."""
    RECOVER = auto()
    """Make this member the only voter."""


@attrs.frozen
class Plan:
    may_found: bool = True
    """Whether the server may found an ensemble without data."""
    permit: Permit = Permit.NONE
    identity: Identity | None = None
    """The record to write, before the markers change."""
    markers: Mapping[str, str | None] = attrs.Factory(dict)
    """Marker files to write; None removes a file."""
    return_ms: int = 0
    """How long sessions may take to come back; 0: their timeouts."""
    warning: str = ""
    token: str = ""
    """The token of the cluster; empty if it has none."""


Outcome = Refusal | Wait | Ask | Prepare | MemberList | Plan
"""A `MemberList` replaces the members in the settings, and then there is another plan."""


def refuse_existing(path: str) -> Refusal:
    """The first member of kubeadm's cluster would begin another: its list names only itself."""
    return Refusal(
        f"{path} holds restored data, which would begin a new cluster, but "
        "--initial-cluster-state=existing says that this member joins one. Name all members to "
        "`zkpy restore` with --initial-cluster. Or restore the data on one member without that "
        "flag, and start the others with empty data directories"
    )
