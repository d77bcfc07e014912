"""Refuses to start a server whose disk is missing, damaged or full.  `start_plan` decides the rest.

Each refusal is one line for the operator, and has changed nothing.
"""

import logging
import os

from zkpy.base.effects import Identity, Recovered
from zkpy.base.errors import ConfigError, MissingError, NotYetError, StorageError
from zkpy.config import Config
from zkpy.start.data import fit_volume
from zkpy.start.mounts import FSTAB, find_unmounted
from zkpy.start.spoiled_end import find_spoiled_end
from zkpy.storage.datadir import generation_name, has_data, has_log
from zkpy.storage.fs import OsFileSystem, join
from zkpy.zab.quorum import VoterSet

log = logging.getLogger("zkpy.server")


def check_data(config: Config, recovered: Recovered, free: int | None) -> None:
    """`free` are the bytes that the volume of the log has left, if that is known.

    Raises ConfigError or StorageError."""
    refuse_unrepairable(config, recovered)
    refuse_without_room(config, recovered, free)


def refuse_unmounted(config: Config) -> None:
    """Refuse to begin anew below the disk that has the data, or is to have it."""
    for directory in dict.fromkeys((config.data_dir, config.log_dir)):
        if has_data(OsFileSystem(), directory):
            continue
        point = find_unmounted(directory)
        if point is not None:
            raise NotYetError(
                f"{directory} has no data, and the disk that belongs at {point} is not mounted "
                f"({FSTAB})"
            )


def refuse_unrepairable(config: Config, recovered: Recovered) -> None:
    """Refuse data that a standalone server can never serve, since no leader can send it again."""
    damage = recovered.suspect
    if damage is None:
        return
    if config.is_ensemble and not _is_only_voter(recovered):
        log.warning("%s; the data will be fetched again from a leader", damage)
        return
    if recovered.identity is None:
        raise StorageError(f"{damage}; `{recover_command(config)}` rebuilds it if the log is whole")
    refuse_lost_log(config, recovered.identity)
    message = (
        f"{config.data_dir}: {damage}; acknowledged writes may be missing, and there is no other "
        "server to fetch them from: restore the directory from a backup"
    )
    if find_spoiled_end(config) is not None:
        message += f", or go on without the end of the log by `{recover_command(config)}`"
    raise StorageError(message)


def refuse_lost_log(config: Config, identity: Identity) -> None:
    """Tell where the log is, or may be, if it is not in its directory: the setting was changed, or
    a disk is missing."""
    name = generation_name(identity.generation)
    fs, home = OsFileSystem(), join(config.log_dir, name)
    if has_log(fs, home):
        return
    beside = join(config.data_dir, name)
    if has_log(fs, beside):
        raise ConfigError(
            f"{config.log_dir}: this server's log is not there, but in {beside}: move the files "
            f"log.* from there to {home}, or remove dataLogDir from {config.source}"
        )
    raise MissingError(
        f"{home}: this server's log is not there, and its snapshots alone are not enough. Is the "
        "disk of the log mounted, and is dataLogDir what it was? If the log was moved, bring "
        f"{name} back, too. Nothing is changed until then"
    )


def recover_command(config: Config) -> str:
    if os.path.isfile(config.source):
        return f"zkpy recover {config.source}"
    return f"zkpy recover --data-dir {config.data_dir}"


def refuse_without_room(config: Config, recovered: Recovered, free: int | None) -> None:
    """Refuse a first start without room for a log file: it would wait for that room in silence."""
    needed = fit_volume(config.segment_bytes, config.log_dir)
    if recovered.identity is None and free is not None and free < needed:
        raise MissingError(
            f"{config.log_dir}: the first log file needs {needed} bytes, and {free} "
            f"are free: make room, or set preAllocSize to less than {needed >> 10} kB"
        )


def _is_only_voter(recovered: Recovered) -> bool:
    """Whether this server is the only voter that its data names."""
    identity = recovered.identity
    return identity is not None and VoterSet.decode(identity.voters).alone(identity.server_id)
