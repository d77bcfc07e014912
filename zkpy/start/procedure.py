"""Reads what `start_plan` has to know, and does what it decides about the data directory."""

import time

from zkpy.base.effects import DiskBatch, Recovered, WriteIdentity
from zkpy.base.errors import ConfigError, MissingError, NotYetError, StorageError
from zkpy.base.membership import Configuration
from zkpy.config import Config
from zkpy.start import markers
from zkpy.start.data import SERVER_ID
from zkpy.start.facts import Autocreate, Directory, EtcdStart, Facts
from zkpy.start.outcomes import Outcome, Plan, Refusal, Wait
from zkpy.storage import Storage
from zkpy.storage.fs import FileSystem
from zkpy.storage.identity import read_identity
from zkpy.zab.member import recovered_voters


def peek(data_dir: str, fs: FileSystem = markers.READ_ONLY) -> Directory:
    """The directory as far as it can be read without its lock and its log."""
    found = markers.read(data_dir, fs)
    try:
        return Directory(data_dir, read_identity(fs, data_dir), found)
    except StorageError:  # the start reports the damage, and a leader may repair it
        return Directory(data_dir, None, found, is_damaged=True)


def describe_directory(
    data_dir: str, recovered: Recovered, fs: FileSystem = markers.READ_ONLY
) -> Directory:
    """The directory once it is open."""
    identity = recovered.identity
    voter_sets = recovered_voters(identity, recovered.snapshot_zxid, recovered.entries)
    return Directory(
        data_dir,
        identity,
        markers.read(data_dir, fs),
        is_damaged=identity is None and recovered.suspect is not None,
        voters=voter_sets[-1] if voter_sets else None,
    )


def gather_facts(config: Config, directory: Directory, etcd: EtcdStart | None = None) -> Facts:
    if config.server_id is not None:
        server_id = config.server_id
    elif directory.identity is not None:
        server_id = directory.identity.server_id
    else:
        server_id = SERVER_ID
    return Facts(
        directory=directory,
        server_id=server_id,
        members=config.membership if config.is_ensemble else Configuration({}),
        autocreate=_read_autocreate(config),
        now_ms=time.time_ns() // 1_000_000,
        source=config.source,
        etcd=etcd,
        token=config.etcd.cluster_token,
    )


def _read_autocreate(config: Config) -> Autocreate:
    if not config.ensemble_autocreate:
        return Autocreate.NO
    if "db.autocreate" in config.given.in_effect:
        return Autocreate.YES
    return Autocreate.UNSET


def require_plan(outcome: Outcome) -> Plan:
    """Raises ConfigError unless the outcome is a plan."""
    if isinstance(outcome, Plan):
        return outcome
    if isinstance(outcome, Refusal):
        if outcome.may_be_temporary:
            raise MissingError(outcome.why)
        raise ConfigError(outcome.why)
    if isinstance(outcome, Wait):
        raise NotYetError(outcome.why)
    raise MissingError("the data directory has changed during the start: start the server again")


def carry_out(
    plan: Plan, data_dir: str, storage: Storage, recovered: Recovered, fs: FileSystem = markers.DISK
) -> None:
    """After a crash between two of the steps, the next start plans the rest."""
    storage.put_in_order()
    if plan.identity is not None:
        storage.execute(DiskBatch(0, [WriteIdentity(plan.identity)]))
        recovered.identity = plan.identity
    markers.change(data_dir, plan.markers, fs)
