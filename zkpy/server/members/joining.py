"""Finds the seat of a server that `zkpy etcd` starts: its id, and the other members.

A member has both in its data.  A server without data asks the members in `--initial-cluster`
(`inquiry`), as etcd does, because `etcdctl member add` has chosen its id.
"""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs

from zkpy.base.errors import NotYetError, StorageError
from zkpy.base.membership import Configuration, PeerAddress
from zkpy.config import Config
from zkpy.config.etcd_members import Seat
from zkpy.config.urls import to_peer_urls
from zkpy.offline.bootstrap import UNNUMBERED, has_mark
from zkpy.replica.membership import known_to
from zkpy.server.boot import read_certificates
from zkpy.server.members.inquiry import Answer, ask_for_members
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import read_identity
from zkpy.zab.quorum import VoterSet


def read_seat(config: Config) -> Seat | None:
    """The seat in this server's data; None if the data does not name this server as a member.
    `config` has the members in the flags."""
    try:
        identity = read_identity(OsFileSystem(), config.data_dir)
    except StorageError:
        return None  # the start reports the damage, and a leader may repair it
    if identity is None or identity.founding:
        return None
    voters = VoterSet.decode(identity.proposed_voters)
    stored = known_to(voters)
    if voters.version and stored.servers:
        is_named = identity.server_id in stored.servers
        return Seat(identity.server_id, stored) if is_named else None
    # The server has run alone, or its data was restored.
    if config.own is None:
        return None
    if len(config.servers) > 1 or has_mark(config, UNNUMBERED):
        return Seat(config.own.server_id, config.membership)
    own = attrs.evolve(config.own, server_id=identity.server_id)
    return Seat(identity.server_id, Configuration.of([own]))


def ask_for_seat(config: Config) -> Seat | None:
    """The seat that the other members in the flags have for this server; None if it is to begin a
    cluster with them.  Raises NotYetError if it has to wait."""
    own = config.own
    others = [each for spec in config.servers if spec is not own for each in spec.addresses]
    if own is None or not others:
        return None
    certificates = read_certificates(config.members_tls if config.ssl_quorum else None)
    with ThreadPoolExecutor(len(others), "zkpy-joining") as threads:
        results = list(threads.map(partial(ask_for_members, certificates), others))
    answers = [each for each in results if isinstance(each, Answer)]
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
    reasons = [f"{_show(config, [at])}: {why}" for at, why in zip(others, results, strict=True)]
    raise NotYetError(
        "this server has no data, and --initial-cluster-state=existing says that it joins a "
        f"cluster, but no member has answered ({'; '.join(reasons)})"
    )


def warn_of_other_address(config: Config, seat: Seat) -> Config:
    """The flags say where this member listens, and the membership where the others look for it."""
    listed = seat.members.servers[seat.server_id].addresses
    if config.own is None or set(listed) == set(config.own.addresses):
        return config
    warning = (
        f"the other members look for this one at {_show(config, listed)}, but its flags name "
        f"{_show(config, config.own.addresses)}: change the flags, or run `etcdctl member update`"
    )
    return attrs.evolve(config, warnings=(*config.warnings, warning))


def _show(config: Config, addresses: Iterable[PeerAddress]) -> str:
    return ",".join(map(str, to_peer_urls(addresses, config.ssl_quorum)))
