"""Fills an empty data directory with a backup.

The data belongs to no ensemble yet.  The first start makes this server the founder of one, with the
servers that are empty or have the same backup (`start_plan`).  The new ensemble has a new cluster
id, so a member of the old one cannot bring its data back.
"""

import os
from contextlib import closing
from datetime import UTC, datetime
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.base.zxid import epoch_of
from zkpy.config import Config
from zkpy.config.etcd_flags import Flag
from zkpy.config.etcd_members import MemberList, take_initial_cluster
from zkpy.offline import markers
from zkpy.offline.backups import etcd_directory
from zkpy.offline.backups.advance import CLOCK_SLACK_S, advance
from zkpy.offline.backups.sources import Backup, read_backup
from zkpy.offline.takeover import Takeover
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import MASK
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.zab.origin import id_with, origin_for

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


def restore(config: Config, backup: Backup, now_ms: int, options: RestoreOptions) -> None:
    """Change the backup's state as `advance` says, and write it.

    Raises StorageError if the directory has data already."""
    if backup.taken_ms is not None and backup.taken_ms > now_ms + CLOCK_SLACK_S * 1000:
        taken = datetime.fromtimestamp(backup.taken_ms // 1000, UTC)
        raise ConfigError(
            f"the backup was taken at {taken}, and this machine's clock is behind that. A restore "
            "takes its zxids and revisions from the clock: set the clock, and try again"
        )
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
    with closing(target.storage):
        target.write_state(state)
        markers.change(config.data_dir, markers_after_restore(options.members))
        target.write_identity(cluster_id, epoch_of(state.zxid))
        markers.change(config.data_dir, {markers.IMPORTING: None})


def markers_after_restore(named: MemberList | None) -> dict[str, str | None]:
    text = "" if named is None else f"{named.server_id}\n{named.members}"
    stale = dict.fromkeys((markers.SEED, markers.UNNUMBERED, markers.TOKEN))
    return {**stale, markers.RESTORED: text}


def find_origin(state: ReplicatedState, token: str) -> bytes:
    """etcd's users are left out: they get random numbers when a snapshot of etcd is read."""
    users = state.keys.spaces.get(ETCD_AUTH)
    digest = (state.digest - (0 if users is None else users.digest)) & MASK
    return origin_for(f"{state.zxid} {digest} {token}".encode(errors="replace"))


def convert_etcd_directory(config: Config, now_ms: int) -> None:
    """Restore the snapshot that etcdutl has unpacked, and keep its files under another name."""
    data_dir = config.data_dir
    cluster = etcd_directory.read_restored(data_dir, config.log_dir)
    assert cluster is not None
    members = None
    if cluster.members != ETCDUTL_DEFAULT:
        where = f"the members that etcdutl has written to {data_dir}"
        flags = {"initial-cluster": Flag(cluster.members, where)}
        members = take_initial_cluster(flags, Flag(cluster.name, where)).propose_members()
    elif len(config.servers) > 1 and not config.ensemble_autocreate:
        raise ConfigError(
            f"{data_dir} holds restored data, but --initial-cluster-state=existing says that this "
            "member joins a cluster. Leave that flag out, or restore again with --initial-cluster"
        )
    backup = read_backup(os.path.join(data_dir, etcd_directory.DATABASE), skip_hash_check=True)
    kept = os.path.join(data_dir, CONVERTED)
    if os.path.lexists(kept):
        raise ConfigError(f"{kept} is left from an earlier restore: remove it")
    restore(config, backup, now_ms, RestoreOptions(members=members, token=cluster.token))
    os.rename(os.path.join(data_dir, etcd_directory.MEMBER), kept)
