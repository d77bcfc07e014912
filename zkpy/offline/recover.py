"""Lets one member continue alone when the quorum is lost for good.

In: the data directory of the member that is to continue; no server runs on it.  Out: the same data,
in a new ensemble whose only voter is this member.  Data that only the other members had is lost,
even if it was acknowledged.  So an operator decides this, never a server.

The new ensemble has another cluster id.  A member of the old one that comes back with its data
cannot join, and has no quorum; with the same id it would bring a second history.

The file `identity` may be missing or damaged: cleaners of /tmp remove files that were not written
for days, and leave the log.  Then `open_data` derives its content from the log and zoo.cfg.
"""

import logging
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

import attrs

from zkpy.base.effects import (
    Append,
    DiskBatch,
    DiskStep,
    Entry,
    EntryKind,
    Identity,
    Recovered,
    WriteIdentity,
    chain_next,
)
from zkpy.base.errors import StorageError
from zkpy.base.membership import Configuration
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.offline.spoiled_log import cut_spoiled_end
from zkpy.replica.membership import alone_in, founding_set
from zkpy.start import markers
from zkpy.start.data import SERVER_ID, open_storage
from zkpy.storage import Storage
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.zab.member import recovered_voters
from zkpy.zab.quorum import VoterSet

log = logging.getLogger("zkpy.server")


@attrs.define(frozen=True)
class Data:
    """The data of a server."""

    identity: Identity
    recovered: Recovered
    assumed: bool = False
    """Whether the identity record was lost, and `identity` is derived."""
    storage: Storage | None = None
    """None if the server runs."""

    @property
    def last(self) -> int:
        entries = self.recovered.entries
        return entries[-1].zxid if entries else self.recovered.snapshot_zxid

    @property
    def voters(self) -> VoterSet:
        return VoterSet.decode(self.identity.proposed_voters)

    @property
    def uncertain(self) -> int:
        """Entries that are not known to be committed."""
        return sum(entry.zxid > self.recovered.committed for entry in self.recovered.entries)

    @property
    def is_alone(self) -> bool:
        return self.voters.alone(self.identity.server_id)

    def __str__(self) -> str:
        server_id, committed = self.identity.server_id, self.recovered.committed
        entries = (
            "1 later entry is" if self.uncertain == 1 else f"{self.uncertain} later entries are"
        )
        found = (
            f"server {server_id}: last zxid {show(self.last)}, known to be committed up to "
            f"{show(committed)} ({entries} kept), "
            f"voters so far {' '.join(map(str, self.voters.voters()))}"
        )
        if not self.assumed:
            return found
        return (
            f"{found}\n\nThe file {IDENTITY_NAME} is missing or damaged; the log is whole. "
            f"The file will be rebuilt, on the assumption that this is server {server_id}, with "
            f"these voters, and that gen-{self.identity.generation:04d} is its newest data."
        )


@contextmanager
def open_data(config: Config) -> Iterator[Data]:
    """Read the data of a server that does not run; StorageError if it is not whole."""
    for directory in (config.data_dir, config.log_dir):
        if not os.path.isdir(directory):  # opening would make it
            raise StorageError(f"{directory}: no such directory")
    storage, recovered = open_storage(config)
    try:
        identity, assumed = recovered.identity, False
        if identity is None and recovered.suspect is not None:
            generation, recovered = storage.read_without_identity()
            identity, assumed = assume_identity(config, generation, recovered), True
        if recovered.suspect is not None:
            raise StorageError(f"{config.data_dir}: {recovered.suspect}; use another member's data")
        if identity is None or identity.founding:
            raise StorageError(f"{config.data_dir} holds no data of a member")
        yield Data(identity, recovered, assumed, storage)
    finally:
        storage.close()


def assume_identity(config: Config, generation: int, recovered: Recovered) -> Identity:
    """Derive a lost identity record from the log and zoo.cfg.

    The cluster id and the promised epoch are lost.  Only a member that continues alone can do
    without them."""
    configured = [spec.server_id for spec in config.servers if not spec.observer]
    sets = recovered_voters(None, recovered.snapshot_zxid, recovered.entries)
    voters = sets[-1] if sets else VoterSet.of(configured or [config.server_id or SERVER_ID])
    alone = voters.voters()[0] if len(voters.voters()) == 1 else SERVER_ID
    server_id = alone if config.server_id is None else config.server_id
    encoded = voters.encode()
    return Identity(bytes(16), server_id, False, 0, encoded, encoded, generation)


def recover(
    config: Config, cluster_id: bytes, time_ms: int, confirm: Callable[[Data], bool]
) -> bool:
    """Make this member the only voter of a new ensemble, if `confirm` returns True.

    Return whether that was done; StorageError if it is not possible."""
    with open_data(config) as data:
        if not confirm(data):
            return False
        assert data.storage is not None
        data.storage.execute(DiskBatch(1, steps_to(config.membership, data, cluster_id, time_ms)))
        markers.change(config.data_dir, {markers.SEED: ""})
        return True


def steps_to(members: Configuration, data: Data, cluster_id: bytes, time_ms: int) -> list[DiskStep]:
    """The steps that make this server the only voter.

    The identity record comes first.  If the power fails before the log has the new voter set, the
    set counts nevertheless, with the new cluster id; only `/zookeeper/config` shows the old
    one."""
    own = alone_in(members, data.identity.server_id)
    voters = founding_set(own, time_ms) if own.servers else VoterSet.of([data.identity.server_id])
    entries = data.recovered.entries
    chain = entries[-1].chain if entries else data.recovered.snapshot_chain
    zxid, kind, encoded = data.last + 1, int(EntryKind.CONFIG), voters.encode()
    entry = Entry(zxid, kind, encoded, chain_next(chain, zxid, kind, encoded))
    known = voters.at(zxid).encode()
    changed = replace(
        data.identity, cluster_id=cluster_id, voters=known, proposed_voters=known, founding=False
    )
    return [WriteIdentity(changed), Append([entry], zxid, 0, 0)]


def force_new_cluster(config: Config) -> None:
    """Do what `zkpy recover --accept-loss` does, and note that it is done."""

    def accept(found: object) -> bool:
        log.warning("--force-new-cluster: %s", found)
        return True

    cut_spoiled_end(config, accept)
    recover(config, os.urandom(16), time.time_ns() // 1_000_000, accept)
    markers.change(config.data_dir, {markers.FORCED: ""})
