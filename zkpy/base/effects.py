"""The records by which the core asks for IO.

The core (zab, state, replica) performs no IO.  It describes what must be written and
sent; a shell, which is the asyncio server or the simulator, does that and reports back.  Messages
are opaque values here, so that storage and shells need not know the protocol.

Records made by the thousand are plain classes with slots, because frozen ones take four times as
long to make.  Do not modify a record after handing it over.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final

from librt.strings import BytesWriter, write_i64_be
from mypy_extensions import mypyc_attr

from zkpy.base.crc import crc32_behind


class EntryKind(IntEnum):
    """The kind of a log entry, which is all that zab knows of it."""

    TXN = 0
    """A transaction of the tree: opaque to zab."""
    CONFIG = 1
    """A voter set.  It counts from its proposal on."""
    EPOCH = 2
    """Opens an epoch: a new leader appends it as the last step of synchronisation.

    The epoch of a log's last entry is the current epoch, so there is no second number to keep in
    step with the log."""
    PROOF = 3
    """Changes nothing.  Its commit proves that its leader still leads (`zab.leader`).

    A member that lost its data does not know its promises.  It counts again once an entry proposed
    after its return is committed without it; where no client writes, the leader proposes this.
    With data, it records moves of sessions (`replica.sessions.moves`)."""


@mypyc_attr(acyclic=True)  # see compiled-core.md
@dataclass(init=False, slots=True)
class Entry:
    """One entry of the replicated log."""

    zxid: int
    kind: int
    """An EntryKind, as a plain int."""
    data: bytes
    chain: int
    """A 32-bit hash over this entry and all entries before it.

    Equal zxid and chain mean equal logs up to there (see `zab.window`)."""
    meaning: Any = field(default=None, compare=False, repr=False)
    """What the proposer has encoded in `data`, so that it need not decode it; None elsewhere."""

    # Written out because each request makes one: see compiled-core.md.
    def __init__(self, zxid: int, kind: int, data: bytes, chain: int, meaning: Any = None) -> None:
        self.zxid = zxid
        self.kind = kind
        self.data = data
        self.chain = chain
        self.meaning = meaning


@dataclass(frozen=True, slots=True)
class Identity:
    """A member's id and promises: the one metadata record on disk.

    A data directory without it belongs to a *blank* member, which counts in no
    quorum (see `zkpy.zab.member`).
    """

    cluster_id: bytes
    """16 random bytes, drawn when the ensemble was founded."""
    server_id: int
    founding: bool
    """True until this member has seen the founding complete; it still counts as blank."""
    accepted_epoch: int
    """The highest epoch promised to a leader; durable before the promise is sent."""
    voters: bytes
    """The last committed voter set, in zab's encoding."""
    proposed_voters: bytes
    """The last proposed voter set; equal to `voters` when no change is under way."""
    generation: int = 1
    """The generation of log and snapshots in force.

    A SNAP is received into a new generation, which takes effect when this record is replaced.  So
    an interrupted SNAP leaves the old state as it was."""


@dataclass(slots=True)
class Truncate:
    """Cut the log so that `zxid` is its last entry, exactly and durably."""

    zxid: int


@dataclass(init=False, slots=True)
class Append:
    """Write entries as one batch: one header, one durable write."""

    entries: list[Entry]
    committed: int
    """The last zxid known to be committed when the batch was made; 0 if none."""
    digest_zxid: int
    """The zxid at which the tree had `digest`."""
    digest: int

    # Written out because each batch makes one: see compiled-core.md.
    def __init__(self, entries: list[Entry], committed: int, digest_zxid: int, digest: int) -> None:
        self.entries = entries
        self.committed = committed
        self.digest_zxid = digest_zxid
        self.digest = digest


@dataclass(slots=True)
class WriteIdentity:
    """Replace the identity record atomically (temp file, fsync, rename, directory fsync).

    The generation that it names takes effect.  If that is the present one, a generation being
    received is dropped."""

    identity: Identity


@dataclass(slots=True)
class BeginGeneration:
    """Start a new, empty generation beside the present one; a snapshot follows.

    Losing schedule, were the snapshot installed over the old log: L, B and C acknowledged w; L
    drops its log for C's snapshot; C dies before L has the entries behind it; w is on B alone."""

    generation: int
    zxid: int
    """The snapshot's zxid."""
    chain: int
    """Chain value of the log at that zxid."""


@dataclass(slots=True)
class GenerationChunk:
    """A piece of the snapshot that the new generation starts from, in order."""

    data: bytes


@dataclass(slots=True)
class EndGeneration:
    """The snapshot is complete; later entries go behind it.

    The generation counts only once a WriteIdentity names it."""

    digest: int


DiskStep = Truncate | Append | WriteIdentity | BeginGeneration | GenerationChunk | EndGeneration


@dataclass(init=False, slots=True)
class DiskBatch:
    """Steps to carry out in order; when all are durable, report `saved(number)`.

    At most one batch is under way, and the next one is handed out only after `saved`.  That is the
    group commit, and it keeps rule D4: a later batch proves that every earlier one was durable."""

    number: int
    steps: list[DiskStep]

    # Written out because each batch makes one: see compiled-core.md.
    def __init__(self, number: int, steps: list[DiskStep]) -> None:
        self.number = number
        self.steps = steps

    def count_entries(self) -> int:
        count = 0
        for step in self.steps:
            if isinstance(step, Append):
                count += len(step.entries)
        return count


@dataclass(slots=True)
class SnapshotBegin:
    """Start writing a snapshot of this member's state at `zxid` in the background.

    Losing schedule: a leader's SNAP is adopted on disk while this step waits; the snapshot of the
    earlier state would then count in the new generation.  So the step names its generation, and
    the disk ignores it, and the steps that follow it, if another one is in force.
    """

    zxid: int
    chain: int
    generation: int


@dataclass(slots=True)
class SnapshotChunk:
    data: bytes


@dataclass(slots=True)
class SnapshotEnd:
    """The snapshot's trailer; when it is durable, report `snapshot_saved(zxid)`."""

    zxid: int
    digest: int


@dataclass(slots=True)
class SaveClock:
    """Replace the record of this member's clocks: see `zkpy.replica.ttl_clock`."""

    data: bytes


SnapshotStep = SnapshotBegin | SnapshotChunk | SnapshotEnd | SaveClock
"""The work of the snapshots' thread."""


@dataclass(init=False, slots=True)
class Ready:
    """All that one pass of the core asks for, in the order given within each field."""

    disk: DiskBatch | None
    peers: Sequence[tuple[int, object]]
    """(server id, message): FIFO per server."""
    votes: Sequence[tuple[int, object]]
    """(server id, notification): datagrams, may be lost."""
    clients: list[tuple[int, bytes]]
    """(client link, bytes), in the order to send them.  A link has several elements only if a
    large reply is among them."""
    updated: list[int]
    """The links in `clients` that get the reply to a write."""
    closes: list[int]
    """Client links to close once their bytes are written."""
    peer_closes: Sequence[int]
    """Server ids whose link must be closed."""
    snapshot: Sequence[SnapshotStep]
    halt: str | None
    """Why the server must stop now.  Nothing else in this record may be sent then."""
    regroups: bool
    """The voters, or the leader to connect to, are not those of the last pass."""

    # Written out because each pass makes one: see compiled-core.md.
    def __init__(
        self,
        disk: DiskBatch | None = None,
        peers: Sequence[tuple[int, object]] = (),
        votes: Sequence[tuple[int, object]] = (),
        clients: list[tuple[int, bytes]] | None = None,
        updated: list[int] | None = None,
        closes: list[int] | None = None,
        peer_closes: Sequence[int] = (),
        snapshot: Sequence[SnapshotStep] = (),
        halt: str | None = None,
        regroups: bool = False,
    ) -> None:
        self.disk = disk
        self.peers = peers
        self.votes = votes
        self.clients = [] if clients is None else clients
        self.updated = [] if updated is None else updated
        self.closes = [] if closes is None else closes
        self.peer_closes = peer_closes
        self.snapshot = snapshot
        self.halt = halt
        self.regroups = regroups


CHAIN_START: Final = 0
"""The chain value of the empty log."""


@dataclass(slots=True)
class Recovered:
    """The contents of a data directory at start, read by `storage`.

    The defaults are those of the empty tree with an empty log.
    """

    identity: Identity | None = None
    snapshot_zxid: int = 0
    snapshot_chain: int = CHAIN_START
    snapshot: Iterable[bytes] = ()
    """The snapshot's chunks, if there is one.  Iterating over them may read the disk, and raise
    StorageError."""
    snapshot_digest: int = 0
    entries: list[Entry] = field(default_factory=list)
    """Log entries after the snapshot, contiguous."""
    committed: int = 0
    """The highest commit watermark found in a batch header or snapshot."""
    digests: list[tuple[int, int]] = field(default_factory=list)
    """(zxid, digest) pairs from batch headers after the snapshot, for checking the replay."""
    clock: bytes = b""
    """The last `SaveClock`."""
    suspect: str | None = None
    """Why this member must not count until a leader has sent it everything (D5); None if sound."""
    notes: list[str] = field(default_factory=list)
    """Repairs made by recovery (a torn tail, a damaged snapshot), for the operator's log."""
    state: Any = None
    """The state at `snapshot_zxid`, if it is in memory already."""


def chain_next(chain: int, zxid: int, kind: int, data: bytes) -> int:
    """The chain value after one more entry; `CHAIN_START` is the one of the empty log.

    It is a CRC-32 over the entry, seeded with the chain value before it.
    """
    head = BytesWriter()
    write_i64_be(head, zxid)
    head.append(kind)
    return crc32_behind(head.getvalue(), data, chain)


class SnapStep(IntEnum):
    """What happens to a snapshot that a leader sends."""

    BEGIN = 0
    DATA = 1
    END = 2
    ADOPT = 3
    """The new state is in force."""
    ABORT = 4


@dataclass(slots=True)
class SnapEvent:
    step: SnapStep
    number: int = 0
    """The snapshot's zxid; at the END, the digest that the decoded state must have."""
    data: bytes = b""
