"""Fills an empty data directory with a backup.

The data becomes that of a new ensemble whose only voter is this server, as after an import.  The
other members start with empty directories and copy it.  The new ensemble has a new cluster id, so a
member of the old one cannot bring its data back.
"""

import os
from contextlib import closing
from datetime import UTC, datetime

from zkpy.base.errors import ConfigError
from zkpy.base.zxid import epoch_of
from zkpy.config import Config
from zkpy.offline import bootstrap
from zkpy.offline.backups.advance import CLOCK_SLACK_S, advance
from zkpy.offline.backups.sources import Backup
from zkpy.offline.takeover import Takeover


def restore(
    config: Config, backup: Backup, now_ms: int, keep_revision: bool = False, bump_epoch: int = 0
) -> None:
    """Change the backup's state as `advance` says, and write it.

    Raises StorageError if the directory has data already."""
    if backup.taken_ms is not None and backup.taken_ms > now_ms + CLOCK_SLACK_S * 1000:
        taken = datetime.fromtimestamp(backup.taken_ms // 1000, UTC)
        raise ConfigError(
            f"the backup was taken at {taken}, and this machine's clock is behind that. A restore "
            "takes its zxids and revisions from the clock: set the clock, and try again"
        )
    state = backup.state
    advance(state, now_ms, bump_epoch=bump_epoch, keep_revision=keep_revision)
    target = Takeover.begin(config)
    with closing(target.storage):
        target.write_state(state)
        if config.server_id is None:
            bootstrap.mark(config, bootstrap.UNNUMBERED)
        target.write_identity(os.urandom(16), epoch_of(state.zxid))
        bootstrap.unmark(config, bootstrap.IMPORTING)
