"""A small core that drives `Storage`, and knows the states that a crash may leave.

A snapshot's content is the history it stands for, so that what a restart gives back -
snapshot plus log - is comparable with the whole history, entry by entry.
"""

import random
import struct
from dataclasses import replace

import attrs

from zkpy.base import zxid as zxids
from zkpy.base.effects import (
    Append,
    BeginGeneration,
    DiskBatch,
    EndGeneration,
    Entry,
    GenerationChunk,
    Identity,
    SnapshotBegin,
    SnapshotChunk,
    SnapshotEnd,
    Truncate,
    WriteIdentity,
    chain_next,
)
from zkpy.storage import Storage, StorageOptions

DATA_DIR = "/data"
SMALL = StorageOptions(segment_bytes=2048, snapshot_sync_bytes=600)
IDENTITY = Identity(b"0123456789abcdef", 1, True, 0, b"voters", b"voters", 1)


def make_entries(history, count, epoch, data):
    """Make `count` entries of `epoch` after a history."""
    last, chain = (history[-1].zxid, history[-1].chain) if history else (0, 0)
    made = []
    for i in range(count):
        last = last + 1 if zxids.epoch_of(last) == epoch else zxids.first_of(epoch)
        content = data(i)
        chain = chain_next(chain, last, i % 3, content)
        made.append(Entry(last, i % 3, content, chain))
    return made


def plain_entries(history, count, epoch=1):
    return make_entries(history, count, epoch, lambda i: b"entry %d " % i * 4)


_ROW = struct.Struct(">qBII")


def encode_history(history, rows=4):
    """A snapshot of a history, as chunks."""
    packed = [_ROW.pack(e.zxid, e.kind, e.chain, len(e.data)) + e.data for e in history]
    return [b"".join(packed[i : i + rows]) for i in range(0, len(packed), rows)]


def decode_history(chunks):
    data, pos, history = b"".join(chunks), 0, []
    while pos < len(data):
        zxid, kind, chain, size = _ROW.unpack_from(data, pos)
        pos += _ROW.size
        history.append(Entry(zxid, kind, data[pos : pos + size], chain))
        pos += size
    return history


@attrs.define(frozen=True)
class State:
    """The expected content of the disk: the identity and the whole history."""

    identity: Identity | None = None
    history: tuple[Entry, ...] = ()

    @property
    def last(self):
        return (self.history[-1].zxid, self.history[-1].chain) if self.history else (0, 0)


def state_of(recovered):
    """The state after a restart; checks that the log continues the snapshot."""
    assert recovered.suspect is None, recovered.suspect
    history = decode_history(recovered.snapshot)
    last = (history[-1].zxid, history[-1].chain) if history else (0, 0)
    assert last == (recovered.snapshot_zxid, recovered.snapshot_chain)
    for entry in recovered.entries:
        assert zxids.follows(last[0], entry.zxid)
        assert entry.chain == chain_next(last[1], entry.zxid, entry.kind, entry.data)
        last = entry.zxid, entry.chain
    return State(recovered.identity, (*history, *recovered.entries))


def open_storage(fs, log_dir=None, options=SMALL):
    return Storage.open(fs, DATA_DIR, log_dir, options)


def append(storage, history, count=2, committed=0):
    """Append a batch to a storage, and to the history it holds."""
    entries = plain_entries(history, count)
    step = Append(entries, committed, entries[0].zxid, entries[0].zxid * 3)
    storage.execute(DiskBatch(1, [step]))
    history.extend(entries)


def write_snapshot(storage, history):
    """Write a snapshot of that history."""
    zxid, chain = (history[-1].zxid, history[-1].chain) if history else (0, 0)
    storage.snapshot_step(SnapshotBegin(zxid, chain, storage.generation))
    for chunk in encode_history(history):
        storage.snapshot_step(SnapshotChunk(chunk))
    storage.snapshot_step(SnapshotEnd(zxid, zxid * 3))


@attrs.define(eq=False)
class Driver:
    """Random operations on a `Storage`, with the states that a crash may leave."""

    storage: Storage
    rng: random.Random
    state: State
    allowed: list[State] = attrs.Factory(list)
    """While an operation runs: the state before it and after each of its steps."""
    committed: int = 0
    acknowledged: int = 0
    """All entries that were reported durable."""
    number: int = 0

    def __attrs_post_init__(self):
        self.allowed = [self.state]

    def run(self, operations):
        for _ in range(operations):
            self.step()

    def step(self):
        if self.state.identity is None:
            self.rng.choice((self.write_identity, self.receive_generation))()
            return
        pick = self.rng.choices(
            (
                self.append,
                self.append_twice,
                self.truncate,
                self.write_snapshot,
                self.abandon_snapshot,
                self.purge,
                self.prepare_segment,
                self.write_identity,
                self.receive_generation,
                self.abandon_generation,
            ),
            (12, 3, 3, 3, 1, 2, 2, 2, 1, 1),
        )
        pick[0]()

    def append(self):
        self._execute([self._append_step(self.state.history)])

    def append_twice(self):
        first = self._append_step(self.state.history)
        second = self._append_step((*self.state.history, *first.entries))
        self._execute([first, second])

    def truncate(self):
        cuts = [e.zxid for e in self.state.history if e.zxid >= self.committed]
        if not self.committed:
            cuts.append(0)
        if cuts:
            self._execute([Truncate(self.rng.choice(cuts))])

    def write_identity(self):
        old = self.state.identity
        new = replace(old, accepted_epoch=old.accepted_epoch + 1) if old else IDENTITY
        self._execute([WriteIdentity(new)])

    def write_snapshot(self):
        covered = self._commit_some()
        write_snapshot(self.storage, covered)

    def abandon_snapshot(self):
        covered = self._commit_some()
        if covered:
            self.storage.snapshot_step(
                SnapshotBegin(covered[-1].zxid, covered[-1].chain, self.storage.generation)
            )
            self.storage.snapshot_step(SnapshotChunk(b"half"))

    def purge(self):
        self.storage.purge(self.rng.randint(1, 3))

    def prepare_segment(self):
        """Write all slices that are due."""
        while self.storage.wants_slice():
            self.storage.prepare_slice()

    def receive_generation(self):
        """Receive a SNAP in several batches; it keeps only the committed entries."""
        identity = self.state.identity
        number = identity.generation + 1 if identity else 1
        snapshot = tuple(e for e in self.state.history if e.zxid <= self.committed)
        zxid, chain = (snapshot[-1].zxid, snapshot[-1].chain) if snapshot else (0, 0)
        self._run_batch([BeginGeneration(number, zxid, chain)])
        self._run_batch([GenerationChunk(chunk) for chunk in encode_history(snapshot)])
        entries = self._new_entries(snapshot, self._last_epoch() + 1)
        adopted = State(replace(identity or IDENTITY, generation=number), (*snapshot, *entries))
        if self.rng.random() < 0.5:
            self._run_batch([EndGeneration(zxid * 3)])
            self._run_batch([self._step_of(entries)])
            steps = []
        else:
            steps = [EndGeneration(zxid * 3), self._step_of(entries)]
        assert adopted.identity is not None
        self.allowed = [self.state, adopted]
        self._run_batch([*steps, WriteIdentity(adopted.identity)])
        self._arrive(adopted)

    def abandon_generation(self):
        identity = self.state.identity
        begin = BeginGeneration(identity.generation + 1, self.committed, 5)
        self._run_batch([begin, GenerationChunk(b"x" * 700)])
        if self.rng.random() < 0.5:
            self._run_batch([EndGeneration(1)])
        self.write_identity()

    def _append_step(self, history):
        epoch = max(1, zxids.epoch_of(history[-1].zxid) if history else 1)
        if history and self.rng.random() < 0.15:
            epoch += self.rng.randint(1, 3)
        return self._step_of(self._new_entries(history, epoch))

    def _new_entries(self, history, epoch):
        sizes = [self.rng.choice((0, 1, 40, 200, 700)) for _ in range(self.rng.randint(1, 4))]
        payloads = [self.rng.randbytes(size) for size in sizes]
        return make_entries(history, len(sizes), epoch, payloads.__getitem__)

    def _step_of(self, entries):
        return Append(entries, self.committed, self.committed, self.committed * 3)

    def _last_epoch(self):
        return zxids.epoch_of(self.state.last[0])

    def _commit_some(self):
        candidates = [e.zxid for e in self.state.history if e.zxid >= self.committed]
        if candidates:
            self.committed = self.rng.choice(candidates)
        return [e for e in self.state.history if e.zxid <= self.committed]

    def _execute(self, steps):
        states = [self.state]
        for step in steps:
            states.append(_after(states[-1], step))
        self.allowed = states
        self._run_batch(steps)
        self._arrive(states[-1])

    def _run_batch(self, steps):
        self.number += 1
        self.storage.execute(DiskBatch(self.number, steps))
        self.acknowledged += sum(len(s.entries) for s in steps if isinstance(s, Append))

    def _arrive(self, state):
        self.state, self.allowed = state, [state]


def _after(state, step):
    if isinstance(step, Append):
        return attrs.evolve(state, history=(*state.history, *step.entries))
    if isinstance(step, Truncate):
        kept = tuple(e for e in state.history if e.zxid <= step.zxid)
        return attrs.evolve(state, history=kept)
    assert isinstance(step, WriteIdentity)
    return attrs.evolve(state, identity=step.identity)
