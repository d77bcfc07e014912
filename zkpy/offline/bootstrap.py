"""Marks in a data directory, by which an operator lets a server begin an ensemble.

Servers without data create an ensemble once all voters in their files are there, and a server with
data of its own asks the others before it serves (`zkpy.zab.bootstrap`).  Two marks let them go on
without those that are missing:

    initialize  ZooKeeper's empty file: this server may create an ensemble with a majority, also if
                `db.autocreate` is false.  A server that waits notices the mark at once.
    seed        this server's data is that of the ensemble: the others copy it.  Until it has
                served, the file says so, and the server gives way to others with data

`allow` makes the first.  `plant` makes a seed: a set of one voter, which serves, and which the
others join.  The data of a server that served alone is such a set already.

The marks lie in the data directory, so they are lost with the disk.  `forget` removes them once
they are not needed any more.
"""

import os
from dataclasses import replace
from typing import Final

import attrs

from zkpy.base.effects import DiskBatch, Identity, Recovered, WriteIdentity
from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.membership import Configuration
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.storage import OsFileSystem, Storage
from zkpy.storage.fs import join, write_new
from zkpy.zab.bootstrap import Permit
from zkpy.zab.quorum import VoterSet

MARK: Final = "initialize"
SEED: Final = "seed"
FRESH: Final = "has not served yet\n"
"""The content of `SEED` until then."""
IMPORTING: Final = "importing"
"""This file exists while an import or a restore fills a directory.  Without it, a server with
unfinished data would look empty, and could create an ensemble without the data."""
MOVED: Final = "moved"
"""This file exists from an import to the first start after it.  It has the time when ZooKeeper
stopped, in ms since 1970, since which the clients wait."""
UNNUMBERED: Final = "unnumbered"
"""This file exists from a restore without a server id to the first start after it."""
RETURN_MS: Final = 10_000
RETURN_MS_MAX: Final = 120_000


def is_allowed(config: Config) -> bool:
    """Whether a server without data may create an ensemble."""
    return config.ensemble_autocreate or has_mark(config, MARK)


def find_claim(config: Config, identity: Identity | None) -> Permit:
    """What entitles this server to begin an ensemble."""
    if identity is None or identity.founding:
        explicit = config.ensemble_autocreate and "db.autocreate" in config.given.in_effect
        return Permit.TOLD if explicit or has_mark(config, MARK) else Permit.NONE
    if VoterSet.decode(identity.proposed_voters).decided > 0:  # by a reconfig
        return Permit.HELD
    return _read_seed(config)


def _read_seed(config: Config) -> Permit:
    try:
        with open(join(config.data_dir, SEED), encoding="utf-8") as file:
            return Permit.TOLD if file.read() == FRESH else Permit.HELD
    except FileNotFoundError:
        return Permit.NONE


def is_fresh_seed(config: Config) -> bool:
    """Whether the data was restored, imported or planted, and has not begun its ensemble yet."""
    return _read_seed(config) is Permit.TOLD


def has_mark(config: Config, name: str) -> bool:
    return os.path.exists(join(config.data_dir, name))


def forget(config: Config, recovered: Recovered) -> None:
    """Remove the marks that are not needed any more, once the ensemble exists."""
    identity = recovered.identity
    if identity is None or identity.founding:
        return
    voters = VoterSet.decode(identity.voters).voters()
    for name in (MARK,) if voters == [identity.server_id] else (MARK, SEED):
        unmark(config, name)


def allow(config: Config, recovered: Recovered) -> str:
    """Mark the directory; return a message.  StorageError if there is data already."""
    if recovered.identity is not None or recovered.suspect is not None:
        raise StorageError(f"{config.data_dir}: {describe(recovered)}; nothing was changed")
    write_new(OsFileSystem(), join(config.data_dir, MARK), (b"",))
    return (
        f"{config.data_dir}: marked. This server may create a new ensemble, together with a "
        "majority of the voters in its zoo.cfg, which must be empty too"
    )


def let_go_on(config: Config) -> str:
    """Mark the directory of a running server; return a message."""
    mark(config, MARK)
    return (
        f"{config.data_dir}: a server runs there. If it waits for other servers before it serves, "
        "it goes on without them now, as soon as a majority of the voters in its zoo.cfg is there"
    )


def mark(config: Config, name: str, text: str = "") -> None:
    path = join(config.data_dir, name)
    if not os.path.exists(path):
        write_new(OsFileSystem(), path, (text.encode(),))


def unmark(config: Config, name: str) -> None:
    path, fs = join(config.data_dir, name), OsFileSystem()
    if os.path.exists(path):
        fs.unlink(path)
        fs.sync_dir(config.data_dir)


def mark_seed(config: Config) -> None:
    """Mark this server as the only voter, even if zoo.cfg names others."""
    mark(config, SEED, FRESH)


def mark_held(config: Config) -> None:
    """Mark this server as the ensemble that its files mean: it has served, or was recovered."""
    if _read_seed(config) is not Permit.HELD:
        write_new(OsFileSystem(), join(config.data_dir, SEED), (b"",))


def note_serving(config: Config, voters: VoterSet) -> None:
    """A server that serves as the only voter is a seed from now on, if its files name others."""
    if voters.voters() == [config.server_id] != config.membership.voters:
        mark_held(config)


def take_id(config: Config, storage: Storage, recovered: Recovered) -> None:
    """Give restored data the id of the first server that starts with it."""
    identity, server_id = recovered.identity, config.server_id
    if identity is None or not has_mark(config, UNNUMBERED):
        return
    if server_id is not None and server_id != identity.server_id:
        voters = VoterSet.of([server_id]).encode()
        identity = replace(identity, server_id=server_id, voters=voters, proposed_voters=voters)
        storage.execute(DiskBatch(0, [WriteIdentity(identity)]))
        recovered.identity = identity
    unmark(config, UNNUMBERED)


def narrow(config: Config, server_id: int) -> Config:
    """Return the configuration with this server alone; ConfigError if it has no line."""
    own = [attrs.evolve(s, observer=False) for s in config.servers if s.server_id == server_id]
    if config.servers and not own:
        raise ConfigError(f"{config.source}: there is no line server.{server_id} for this server")
    return attrs.evolve(config, membership=Configuration.of(own))


def plant(config: Config, recovered: Recovered, voters: VoterSet, cluster_id: bytes) -> "SeedPlan":
    """Prepare a seed without writing; `SeedPlan.steps` has the steps.  StorageError if impossible.

    `voters` is this server alone, from the configuration that `narrow` returns."""
    (server_id,) = voters.voters()
    identity = recovered.identity
    if recovered.suspect is None and identity is None:
        encoded = voters.encode()
        made = Identity(cluster_id, server_id, False, 0, encoded, encoded)
        return SeedPlan(server_id, recovered, DiskBatch(1, [WriteIdentity(made)]))
    if recovered.suspect is not None or not _is_seed(identity, server_id):
        raise StorageError(f"{config.data_dir}: {describe(recovered)}; nothing was changed")
    return SeedPlan(server_id, recovered, None)


def _is_seed(identity: Identity | None, server_id: int) -> bool:
    """Whether this server is the only voter by its data."""
    if identity is None or identity.founding:
        return False
    return VoterSet.decode(identity.proposed_voters).alone(server_id)


@attrs.define
class SeedPlan:
    server_id: int
    recovered: Recovered
    steps: DiskBatch | None
    """None if the data is a seed already."""

    def __str__(self) -> str:
        if self.steps is None:
            what = f"keeps its data: {describe(self.recovered)}"
        else:
            what = "has no data yet"
        return f"server {self.server_id} {what}. It is the only voter of its ensemble"


def tell_next(config: Config) -> str:
    """What the operator of a seed does next."""
    ids = [spec.server_id for spec in config.servers if spec.server_id != config.server_id]
    if not ids:
        return "Start this server."
    if config.etcd.manages_members:
        return (
            "Start this server. Add the other members with `etcdctl member add`, unless `etcdctl "
            "member list` shows them.\nStart them with EMPTY data directories: they copy its data."
        )
    others = " ".join(f"server.{each}" for each in ids)
    how = "get votes by `zkpy reconfig --add`" if config.reconfig_enabled else "then vote, too"
    return (
        f"Start this server, and {others} with EMPTY data directories (only myid), in any order.\n"
        f"They copy its data, and {how}."
    )


def describe(recovered: Recovered) -> str:
    """Describe the data in a directory."""
    if recovered.suspect is not None:
        return recovered.suspect
    identity = recovered.identity
    if identity is None:
        return "no data"
    last = recovered.entries[-1].zxid if recovered.entries else recovered.snapshot_zxid
    voters = " ".join(map(str, VoterSet.decode(identity.proposed_voters).voters()))
    standing = "began to create" if identity.founding else "is a member of"
    return (
        f"server {identity.server_id}, which {standing} an ensemble with the voters {voters}, "
        f"last zxid {show(last)}"
    )


def find_time_to_return(config: Config, now_ms: int) -> int:
    """How long sessions may take to come back to a server that starts, in ms; 0: their timeouts.

    After an import it is longer than the clients have waited: kazoo doubles its pause after each
    attempt, up to about a minute."""
    path = join(config.data_dir, MOVED)
    if not os.path.exists(path):
        return 0
    with open(path, "rb") as file:
        text = file.read()
    unmark(config, MOVED)
    waited_ms = now_ms - int(text) if text.isdigit() else RETURN_MS_MAX
    return min(RETURN_MS + 2 * max(waited_ms, 0), RETURN_MS_MAX)
