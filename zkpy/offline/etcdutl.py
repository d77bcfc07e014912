"""Converts a directory that `etcdutl snapshot restore` has made, at the first start of `zkpy etcd`.

1. Restore the snapshot into `NEW_DATABASE`.  After a crash, the directory is still etcdutl's.
2. Set etcdutl's files aside, its database first.  From then on, each start does the rest first.
3. Rename `NEW_DATABASE`.
"""

import logging
import os
from typing import Final, Self

import attrs

from zkpy.base.effects import Identity
from zkpy.base.errors import ConfigError
from zkpy.config import Config
from zkpy.config.etcd_flags import Flag
from zkpy.config.etcd_members import take_initial_cluster
from zkpy.config.member_directory import DATABASE, NEW_DATABASE, named_directory, with_data_in
from zkpy.offline.backups import etcd_directory
from zkpy.offline.backups.sources import Backup, read_backup
from zkpy.offline.restore import RestoreOptions, find_origin, markers_after_restore, restore
from zkpy.start.data import SERVER_ID
from zkpy.start.facts import Directory
from zkpy.start.flat_layout import drop_unfinished
from zkpy.start.member_directory import ETCD_FILES, move, set_etcd_files_aside
from zkpy.start.procedure import peek
from zkpy.zab.origin import id_with, origin_of
from zkpy.zab.quorum import VoterSet

log = logging.getLogger("zkpy.server")

ETCDUTL_DEFAULT: Final = "default=http://localhost:2380"
"""The members of a restore for which none were named."""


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
        data_dir = named_directory(config)
        cluster = etcd_directory.read_restored(data_dir, config.log_dir)
        assert cluster is not None
        members = None
        if cluster.members != ETCDUTL_DEFAULT:
            where = f"the members that etcdutl has written to {data_dir}"
            flags = {"initial-cluster": Flag(cluster.members, where)}
            members = take_initial_cluster(flags, Flag(cluster.name, where)).propose_members()
        kept = os.path.join(data_dir, ETCD_FILES)
        if os.path.lexists(os.path.join(kept, "snap/db")):
            raise ConfigError(f"{kept} is left from an earlier restore: move it away")
        backup = read_backup(os.path.join(data_dir, DATABASE), skip_hash_check=True)
        return cls(config, backup, RestoreOptions(members=members, token=cluster.token), now_ms)

    def foresee(self) -> Directory:
        """The directory after `write`, as far as a plan for a start depends on it."""
        sid = self.config.server_id or SERVER_ID
        cluster_id = id_with(find_origin(self.backup.state, self.options.token), b"")
        voters = VoterSet.of([sid]).encode()
        identity = Identity(cluster_id, sid, False, 0, voters, voters)
        changes = markers_after_restore(self.options.members).items()
        written = {name: text for name, text in changes if text is not None}
        return Directory(named_directory(self.config), identity, written)

    def write(self) -> None:
        root = named_directory(self.config)
        if self.config.data_dir == root:
            drop_unfinished(self.config)
        config = with_data_in(self.config, os.path.join(root, NEW_DATABASE))
        written = peek(config.data_dir).identity  # by a start that has crashed
        origin = find_origin(self.backup.state, self.options.token)
        if written is None or origin_of(written.cluster_id) != origin:
            restore(config, self.backup, self.now_ms, self.options)
        finish_conversion(root)


def finish_conversion(root: str) -> None:
    set_etcd_files_aside(root)
    move(os.path.join(root, NEW_DATABASE), os.path.join(root, DATABASE))
    log.warning(
        "%s: the snapshot that etcdutl has restored is converted; %s is no longer needed",
        root,
        ETCD_FILES,
    )
