"""Fills an empty data directory with ZooKeeper's data, also while ZooKeeper still runs.

    copy     ZooKeeper's newest snapshot and the log after it become a snapshot of zkpy
    follow   each later transaction of ZooKeeper's log becomes an entry of zkpy's log
    finish   ZooKeeper has stopped, and the data belongs to zkpy

A server can go on with the state in memory, so clients wait no longer if there is much data.
ZooKeeper's files are only read.

The data belongs to an ensemble with one voter, a seed (see `start_plan`): servers with empty
directories join it.
"""

from contextlib import closing, suppress
from typing import Final, Self

import attrs

from zkpy.base.effects import (
    CHAIN_START,
    Append,
    BeginGeneration,
    DiskBatch,
    DiskStep,
    EndGeneration,
    Entry,
    EntryKind,
    GenerationChunk,
    Identity,
    Recovered,
    WriteIdentity,
    chain_next,
)
from zkpy.base.errors import StorageError
from zkpy.base.zxid import epoch_of, show
from zkpy.config import Config
from zkpy.offline import bootstrap, keys_file
from zkpy.offline.zookeeper_files.directory import Loaded
from zkpy.offline.zookeeper_files.log import LogRewritten
from zkpy.offline.zookeeper_files.records import LogHeader
from zkpy.offline.zookeeper_files.translate import translate
from zkpy.start import markers
from zkpy.start.data import find_server_id, open_storage, propose_voters
from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import SnapshotWriter
from zkpy.storage import Storage
from zkpy.wire import txn as txns

GENERATION: Final = 1
CHUNK_NODES: Final = 4096
BATCH_ENTRIES: Final = 1000


@attrs.define
class Takeover:
    """An empty data directory that is being filled.  Close its `storage` in the end."""

    config: Config
    server_id: int
    storage: Storage
    state: ReplicatedState = attrs.field(factory=ReplicatedState.founded, repr=False)
    was_importing: bool = False
    """Whether an earlier import has left the directory unfinished."""
    ended: int = 0
    """Ephemeral znodes that were left out, since their sessions have ended."""
    _loaded: Loaded | None = None
    _chain: int = CHAIN_START
    _steps: int = 0

    @classmethod
    def begin(cls, config: Config) -> Self:
        """StorageError if there is data already."""
        storage, recovered = open_storage(config)
        try:
            if recovered.identity is not None or recovered.suspect is not None:
                what = bootstrap.describe(recovered)
                raise StorageError(
                    f"{config.data_dir}: {what}; nothing was changed. Move that data away first"
                )
            server_id = find_server_id(config, recovered)
            bootstrap.narrow(config, server_id)  # ConfigError now, not when clients wait
            was_importing = markers.exists(config.data_dir, markers.IMPORTING)
            return cls(config, server_id, storage, was_importing=was_importing)
        except BaseException:
            storage.close()
            raise

    def give_up(self) -> None:
        """Remove an unfinished copy, and close the storage."""
        with closing(self.storage), suppress(OSError):  # the marker guards what remains
            if not self._steps or self.storage.generation:
                return
            self.storage.drop_unadopted()
            if not self.was_importing:
                markers.change(self.config.data_dir, {markers.IMPORTING: None})

    def copy(self, loaded: Loaded, keep_sessions: bool = True) -> None:
        """Write the loaded tree, in place of an earlier copy."""
        self.write_state(self.convert(loaded, keep_sessions))

    def convert(self, loaded: Loaded, keep_sessions: bool) -> ReplicatedState:
        """Return the state of the loaded tree, whose log `follow` reads from now on."""
        self.ended = loaded.tree.end_sessions(keep_sessions)
        self._loaded = loaded
        return keys_file.state_of(loaded)

    def write_state(self, state: ReplicatedState) -> None:
        """Write the state as the first snapshot.  No server starts from it while the directory has
        the marker `IMPORTING`."""
        self.state = state
        # Not the chain of an empty log: two imports must not look like one history.
        digest = state.digest.to_bytes(8, "big")
        self._chain = chain_next(CHAIN_START, state.zxid, int(EntryKind.TXN), digest)
        markers.change(self.config.data_dir, {markers.IMPORTING: ""})
        writer = SnapshotWriter(state)
        self._execute(BeginGeneration(GENERATION, state.zxid, self._chain))
        while (chunk := writer.next_chunk(CHUNK_NODES)) is not None:
            self._execute(GenerationChunk(chunk))
        self._execute(EndGeneration(state.digest))

    def follow(self, ended: bool = False) -> int:
        """Add what ZooKeeper has logged since; return the number of transactions.

        `ended`: ZooKeeper has stopped, so its log must be complete.  CorruptionError if the log
        does not continue this copy: make another one."""
        assert self._loaded is not None, "there is a copy"
        entries, count = list[Entry](), 0
        try:
            for logged, body in self._loaded.log.read(ended):
                entries.append(self._add(logged, body))
                count += 1
                if len(entries) == BATCH_ENTRIES:
                    self._append(entries)
                    entries = []
        finally:
            if entries:
                self._append(entries)
        return count

    def _add(self, logged: LogHeader, body: bytes) -> Entry:
        """Apply a transaction of ZooKeeper; return its entry for zkpy's log."""
        try:
            header, txn = translate(self.state, logged, body)
            self.state.apply(logged.zxid, header, txn)
        except (AssertionError, KeyError) as why:  # a fuzzy snapshot was ahead of the log
            raise LogRewritten(f"transaction {show(logged.zxid)} does not fit the copy") from why
        data = txns.encode(header, txn)
        self._chain = chain_next(self._chain, logged.zxid, int(EntryKind.TXN), data)
        return Entry(logged.zxid, int(EntryKind.TXN), data, self._chain)

    def _append(self, entries: list[Entry]) -> None:
        zxid = entries[-1].zxid
        self._execute(Append(entries, zxid, zxid, self.state.digest))

    def finish(self, cluster_id: bytes, stopped_ms: int) -> Recovered:
        """Make the data that of a server, and return it, with the state in memory.

        ZooKeeper stopped at `stopped_ms` (since 1970)."""
        assert self._loaded is not None, "there is a copy"
        config, state = self.config, self.state
        epoch = max(self._loaded.read_epoch(), epoch_of(state.zxid))
        stale = dict.fromkeys((markers.RESTORED, markers.UNNUMBERED, markers.TOKEN))
        markers.change(config.data_dir, {**stale, markers.SEED: markers.FRESH})
        identity = self.write_identity(cluster_id, epoch)
        markers.change(config.data_dir, {markers.MOVED: str(stopped_ms), markers.IMPORTING: None})
        return Recovered(
            identity, state.zxid, self._chain, (), state.digest, committed=state.zxid, state=state
        )

    def write_identity(self, cluster_id: bytes, epoch: int) -> Identity:
        """Make this server the only voter of a new ensemble, whose next epoch is above `epoch`."""
        server_id = self.server_id
        voters = propose_voters(bootstrap.narrow(self.config, server_id), server_id).encode()
        identity = Identity(cluster_id, server_id, False, epoch, voters, voters, GENERATION)
        self._execute(WriteIdentity(identity))
        return identity

    def _execute(self, step: DiskStep) -> None:
        self._steps += 1
        self.storage.execute(DiskBatch(self._steps, [step]))
