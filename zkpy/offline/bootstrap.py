"""The work of `zkpy init`, by which an operator lets a server begin an ensemble (`start_plan`).

`allow` lets servers without data found one with a majority.  `plant` makes a seed: the only voter
of an ensemble, which serves, and which the others join.
"""

from typing import Final

import attrs

from zkpy.base.effects import DiskBatch, Identity, Recovered, WriteIdentity
from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.replica.membership import alone_in
from zkpy.start import markers
from zkpy.zab.origin import origin_of
from zkpy.zab.quorum import VoterSet

KEEP_OLD_DATA: Final = (
    "Move the old data of the other members away, and keep it: it may have later writes."
)


def allow(config: Config, recovered: Recovered) -> str:
    """Mark the directory; return a message.  StorageError if there is data already."""
    if recovered.identity is not None or recovered.suspect is not None:
        raise StorageError(f"{config.data_dir}: {describe(recovered)}; nothing was changed")
    markers.change(config.data_dir, {markers.INITIALIZE: ""})
    return (
        f"{config.data_dir}: marked. This server may create a new ensemble, together with a "
        "majority of the voters in its zoo.cfg, which must be empty too"
    )


def let_go_on(config: Config) -> str:
    """Mark the directory of a running server; return a message."""
    markers.change(config.data_dir, {markers.INITIALIZE: ""})
    return (
        f"{config.data_dir}: a server runs there. If it waits for other servers before it serves, "
        "it goes on without them now, as soon as a majority of the voters in its zoo.cfg is there"
    )


def mark_seed(config: Config) -> None:
    """Mark this server as the only voter, even if zoo.cfg names others."""
    found = markers.read(config.data_dir)
    changes: dict[str, str | None] = {markers.SEED: found.get(markers.SEED, markers.FRESH)}
    if markers.UNNUMBERED in found:
        changes |= {markers.RESTORED: "", markers.UNNUMBERED: None}
    markers.change(config.data_dir, changes)


def narrow(config: Config, server_id: int) -> Config:
    """Return the configuration with this server alone; ConfigError if it has no line."""
    own = alone_in(config.membership, server_id)
    if config.servers and not own.servers:
        raise ConfigError(f"{config.source}: there is no line server.{server_id} for this server")
    return attrs.evolve(config, membership=own)


def plant(config: Config, recovered: Recovered, voters: VoterSet, cluster_id: bytes) -> "SeedPlan":
    """Prepare a seed without writing; `SeedPlan.steps` has the steps.  StorageError if impossible.

    `voters` is this server alone, from the configuration that `narrow` returns."""
    (server_id,) = voters.voters()
    identity = recovered.identity
    if recovered.suspect is None and identity is None:
        encoded = voters.encode()
        made = Identity(cluster_id, server_id, False, 0, encoded, encoded)
        return SeedPlan(server_id, recovered, DiskBatch(1, [WriteIdentity(made)]))
    is_restored = markers.exists(config.data_dir, markers.RESTORED)
    if recovered.suspect is not None or not _is_seed(identity, server_id, is_restored):
        raise StorageError(f"{config.data_dir}: {describe(recovered)}; nothing was changed")
    return SeedPlan(server_id, recovered, None)


def _is_seed(identity: Identity | None, server_id: int, is_restored: bool) -> bool:
    """Whether this server is the only voter by its data, or has a backup and no ensemble yet."""
    if identity is None:
        return False
    voters = VoterSet.decode(identity.proposed_voters)
    if identity.founding:
        return is_restored and bool(origin_of(identity.cluster_id)) and not voters.version
    return voters.alone(server_id)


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
            f"\n{KEEP_OLD_DATA}"
        )
    others = " ".join(f"server.{each}" for each in ids)
    how = "get votes by `zkpy reconfig --add`" if config.reconfig_enabled else "then vote, too"
    return (
        f"Start this server, and {others} with EMPTY data directories (only myid), in any order.\n"
        f"They copy its data, and {how}.\n{KEEP_OLD_DATA}"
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
