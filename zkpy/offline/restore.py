"""Fills an empty data directory with a backup.

The data belongs to no ensemble yet.  The first start makes this server the founder of one, with the
servers that are empty or have the same backup (`start_plan`).  The new ensemble has a new cluster
id, so a member of the old one cannot bring its data back.
"""

import os
from contextlib import closing
from datetime import UTC, datetime

import attrs

from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.zxid import epoch_of
from zkpy.config import Config
from zkpy.config.etcd_members import MemberList
from zkpy.config.member_directory import named_directory, with_data_in
from zkpy.offline.backups.advance import CLOCK_SLACK_S, advance
from zkpy.offline.backups.sources import Backup
from zkpy.offline.takeover import Takeover
from zkpy.start import markers, member_directory
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import MASK
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.zab.origin import id_with, origin_for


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
    """The command has etcdutl's flags, so the data gets the token, and lies in `member`."""


def _place_for_etcd(config: Config) -> Config:
    """The settings with the data in `member`, unless a file has its place there."""
    place = member_directory.choose_place(named_directory(config))
    if os.path.isfile(place):
        return config
    config = with_data_in(config, place)
    member_directory.refuse_stray_data(config)
    return config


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
    if options.is_for_etcd:
        config = _place_for_etcd(config)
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
            member_directory.make_wal_file(config.data_dir)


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
