"""Finds the seat of a server that `zkpy etcd` starts: its id, and the other members.

A member has both in its data.  A server without data asks the members in `--initial-cluster`
(`inquiry`), as etcd does, because `etcdctl member add` has chosen its id.
"""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs

from zkpy.base.effects import Identity
from zkpy.base.errors import ConfigError, NotYetError, StorageError
from zkpy.base.membership import Configuration, PeerAddress
from zkpy.config import Config
from zkpy.config.etcd_members import Seat
from zkpy.config.urls import to_peer_urls
from zkpy.offline.bootstrap import UNNUMBERED, find_claim, has_mark
from zkpy.replica.membership import known_to
from zkpy.server.boot import read_certificates
from zkpy.server.members.inquiry import Answer, ask_for_members
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import read_identity
from zkpy.zab.bootstrap import Permit
from zkpy.zab.quorum import VoterSet


def find_seat(config: Config, *, may_ask: bool) -> Seat | None:
    """This server's seat; None if it is to begin a cluster with the members in the flags, which
    `config` has.  Raises ConfigError, and NotYetError if the server has to wait."""
    identity = _read_identity(config)
    if identity is None or identity.founding:
        return _ask_for_seat(config) if may_ask else None
    voters = VoterSet.decode(identity.proposed_voters)
    stored = known_to(voters)
    if voters.version and stored.servers:
        _refuse_removed(config, identity)
        return Seat(identity.server_id, stored)
    # The server has run alone, or its data was restored or recovered.
    invites = len(config.servers) > 1 and find_claim(config, identity) is not Permit.HELD
    if invites and may_ask:
        _refuse_other_cluster(config)
    if invites or has_mark(config, UNNUMBERED):
        return None
    return Seat(identity.server_id, Configuration({}))


def _read_identity(config: Config) -> Identity | None:
    try:
        return read_identity(OsFileSystem(), config.data_dir)
    except StorageError:
        return None  # the start reports the damage, and a leader may repair it


def _refuse_removed(config: Config, identity: Identity) -> None:
    """Until the removal is committed, the other members may need this one's vote."""
    sets = map(VoterSet.decode, (identity.voters, identity.proposed_voters))
    if not any(identity.server_id in each.everyone() for each in sets):
        raise ConfigError(
            f"{config.data_dir} holds the data of a member that has been removed from its cluster. "
            "To join again, add the member with `etcdctl member add`, and start it with an empty "
            "data directory"
        )


def _refuse_other_cluster(config: Config) -> None:
    """The election cannot find such a cluster if its members have other ids than the flags give."""
    for address, answer in _ask_others(config).items():
        if isinstance(answer, Answer) and answer.version:
            raise NotYetError(
                f"the data in {config.data_dir} would begin a new cluster, but the server at "
                f"{_show(config, [address])} is a member of another one. Keep the data of only one "
                "cluster, and start the other servers with empty data directories"
            )


def _ask_others(config: Config) -> dict[PeerAddress, Answer | str]:
    others = [each for spec in config.servers if spec is not config.own for each in spec.addresses]
    certificates = read_certificates(config.members_tls if config.ssl_quorum else None)
    with ThreadPoolExecutor(len(others), "zkpy-joining") as threads:
        results = threads.map(partial(ask_for_members, certificates), others)
        return dict(zip(others, results, strict=True))


def _ask_for_seat(config: Config) -> Seat | None:
    """The seat that the other members in the flags have for this server."""
    own = config.own
    if own is None or len(config.servers) == 1:
        return None
    results = _ask_others(config)
    answers = [each for each in results.values() if isinstance(each, Answer)]
    newest = max(answers, key=lambda each: each.version, default=Answer(Configuration({}), 0))
    if not newest.version and config.ensemble_autocreate:
        return None
    for spec in newest.members.servers.values():
        if set(spec.addresses) & set(own.addresses):
            return Seat(spec.server_id, newest.members)
    url = _show(config, own.addresses)
    if answers:
        raise NotYetError(
            f"the cluster has no member with the peer URL {url}: add it with `etcdctl member add "
            f"{config.etcd.name} --peer-urls={url}`, and start it with an empty data directory"
        )
    reasons = [f"{_show(config, [at])}: {why}" for at, why in results.items()]
    raise NotYetError(
        "this server has no data, and --initial-cluster-state=existing says that it joins a "
        f"cluster, but no member has answered ({'; '.join(reasons)})"
    )


def warn_of_other_address(config: Config, seat: Seat) -> Config:
    """The flags say where this member listens, and the membership where the others look for it."""
    spec = seat.members.servers.get(seat.server_id)
    if spec is None or config.own is None or set(spec.addresses) == set(config.own.addresses):
        return config
    warning = (
        f"the other members look for this one at {_show(config, spec.addresses)}, but its flags "
        f"name {_show(config, config.own.addresses)}: change the flags, or run `etcdctl member "
        "update`"
    )
    return attrs.evolve(config, warnings=(*config.warnings, warning))


def _show(config: Config, addresses: Iterable[PeerAddress]) -> str:
    return ",".join(map(str, to_peer_urls(addresses, config.ssl_quorum)))
