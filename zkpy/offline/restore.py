"""Fills an empty data directory with a backup.

The data belongs to no ensemble yet.  The first start makes this server the founder of one, with the
servers that are empty or have the same backup (`start_plan`).  The new ensemble has a new cluster
id, so a member of the old one cannot bring its data back.
"""

import logging
import os
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, Self

import attrs

from zkpy.base.effects import Identity
from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.zxid import epoch_of
from zkpy.config import Config
from zkpy.config.etcd_flags import Flag
from zkpy.config.etcd_members import MemberList, take_initial_cluster
from zkpy.offline.backups import etcd_directory
from zkpy.offline.backups.advance import CLOCK_SLACK_S, advance
from zkpy.offline.backups.sources import Backup, read_backup
from zkpy.offline.takeover import Takeover
from zkpy.start import markers, member_directory
from zkpy.start.data import SERVER_ID
from zkpy.start.member_directory import DATABASE, MEMBER
from zkpy.start.start_plan import Directory
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import MASK
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.zab.origin import id_with, origin_for
from zkpy.zab.quorum import VoterSet

log = logging.getLogger("zkpy.server")

ETCDUTL_DEFAULT: Final = "default=http://localhost:2380"
"""The members of a restore for which none were named."""
CONVERTED: Final = "member.converted"


@attrs.frozen
class RestoreOptions:
    keep_revision: bool = False
    bump_epoch: int = 0
    bump_revision: int = 0
    members: MemberList | None = None
    """None: the settings of the first start name them."""
    token: str = ""
    """Restores of one backup with different tokens do not join each other."""
    is_for_etcd: bool = False
    """The command has etcdutl's flags, so the data gets the token and the directory `member`."""


def restore(config: Config, backup: Backup, now_ms: int, options: RestoreOptions) -> None:
    """Change the backup's state as `advance` says, and write it.

    Raises StorageError if the directory has data already."""
    check_clock(backup, now_ms)
    state = backup.state
    cluster_id = id_with(find_origin(state, options.token), os.urandom(16))
    advance(
        state,
        now_ms,
        bump_epoch=options.bump_epoch,
        bump_revision=options.bump_revision,
        keep_revision=options.keep_revision,
    )
    target = Takeover.begin(config)
    try:
        target.write_state(state)
    except (OSError, StorageError):  # the disk may be full
        target.give_up()
        raise
    with closing(target.storage):
        markers.change(config.data_dir, markers_after_restore(options.members))
        target.write_identity(cluster_id, epoch_of(state.zxid))
        markers.change(config.data_dir, {markers.IMPORTING: None})
        if options.is_for_etcd:
            token = f"{options.token}\n" if options.token else None
            markers.change(config.data_dir, {markers.TOKEN: token})
            member_directory.write(config.data_dir, cluster_id)


def check_clock(backup: Backup, now_ms: int) -> None:
    if backup.taken_ms is not None and backup.taken_ms > now_ms + CLOCK_SLACK_S * 1000:
        taken = datetime.fromtimestamp(backup.taken_ms // 1000, UTC)
        raise ConfigError(
            f"the backup was taken at {taken}, and this machine's clock is behind that. A restore "
            "takes its zxids and revisions from the clock: set the clock, and try again"
        )


def markers_after_restore(named: MemberList | None) -> dict[str, str | None]:
    text = "" if named is None else f"{named.server_id}\n{named.members}"
    stale = dict.fromkeys((markers.SEED, markers.UNNUMBERED, markers.TOKEN))
    return {**stale, markers.RESTORED: text}


def find_origin(state: ReplicatedState, token: str) -> bytes:
    """etcd's users are left out: they get random numbers when a snapshot of etcd is read."""
    users = state.keys.spaces.get(ETCD_AUTH)
    digest = (state.digest - (0 if users is None else users.digest)) & MASK
    return origin_for(f"{state.zxid} {digest} {token}".encode(errors="replace"))


@attrs.frozen
class Conversion:
    """Restores the snapshot that etcdutl has unpacked, and keeps its files under another name."""

    config: Config
    backup: Backup
    options: RestoreOptions
    now_ms: int

    @classmethod
    def read(cls, config: Config, now_ms: int) -> Self:
        """Change nothing.  Raises ConfigError or StorageError."""
        data_dir = config.data_dir
        cluster = etcd_directory.read_restored(data_dir, config.log_dir)
        assert cluster is not None
        members = None
        if cluster.members != ETCDUTL_DEFAULT:
            where = f"the members that etcdutl has written to {data_dir}"
            flags = {"initial-cluster": Flag(cluster.members, where)}
            members = take_initial_cluster(flags, Flag(cluster.name, where)).propose_members()
        if os.path.lexists(kept := os.path.join(data_dir, CONVERTED)):
            raise ConfigError(f"{kept} is left from an earlier restore: remove it")
        backup = read_backup(os.path.join(data_dir, DATABASE), skip_hash_check=True)
        check_clock(backup, now_ms)
        return cls(config, backup, RestoreOptions(members=members, token=cluster.token), now_ms)

    def foresee(self) -> Directory:
        """The directory after `write`, as far as a plan for a start depends on it."""
        sid = self.config.server_id or SERVER_ID
        cluster_id = id_with(find_origin(self.backup.state, self.options.token), b"")
        voters = VoterSet.of([sid]).encode()
        identity = Identity(cluster_id, sid, False, 0, voters, voters)
        changes = markers_after_restore(self.options.members).items()
        written = {name: text for name, text in changes if text is not None}
        return Directory(self.config.data_dir, identity, written)

    def write(self) -> None:
        data_dir = self.config.data_dir
        restore(self.config, self.backup, self.now_ms, self.options)
        _move_etcds_files(Path(data_dir), Path(self.config.log_dir))
        log.warning(
            "%s: the snapshot that etcdutl has restored is converted; %s is no longer needed",
            *(data_dir, CONVERTED),
        )


def _move_etcds_files(data_dir: Path, log_dir: Path) -> None:
    """With `--wal-dir` inside `member`, the new log is there, too, and has to stay."""
    member, kept = data_dir / MEMBER, data_dir / CONVERTED
    if not log_dir.resolve().is_relative_to(member.resolve()):
        member.rename(kept)
        return
    for each in (data_dir / DATABASE, *member.glob("snap/*.snap"), *member.rglob("*.wal")):
        os.renames(each, kept / each.relative_to(member))
