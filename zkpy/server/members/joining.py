"""Finds the seat of a server that `zkpy etcd` starts: its id, and the other members.

A member has both in its data.  A server without data asks the members in `--initial-cluster`, as
etcd does, because `etcdctl member add` has chosen its id.  It connects to their peer ports, with
TLS if they use it, and sends `QUESTION` in place of a Hello.  A member answers behind its own Hello
with the text of `/zookeeper/config`, and closes the connection.
"""

import socket
import ssl
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Final

import attrs

from zkpy.base.errors import NotYetError, StorageError
from zkpy.base.membership import Configuration, PeerAddress, parse_configuration, version_in
from zkpy.config import Config
from zkpy.config.etcd_members import Seat
from zkpy.config.urls import to_peer_urls
from zkpy.offline.bootstrap import UNNUMBERED, has_mark
from zkpy.replica.membership import known_to
from zkpy.server.boot import read_certificates
from zkpy.server.members.links import GREETING_S, QUESTION
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import read_identity
from zkpy.zab.quorum import VoterSet

ANSWER_BYTES_MAX: Final = 1024 * 1024


@attrs.frozen
class Answer:
    members: Configuration
    version: int
    """0 if the member that answered knows only its own flags."""


def read_seat(config: Config) -> Seat | None:
    """The seat in this server's data; None if the data does not name this server as a member.
    `config` has the members in the flags."""
    try:
        identity = read_identity(OsFileSystem(), config.data_dir)
    except StorageError:
        return None  # the start reports the damage, and a leader may repair it
    if identity is None or identity.founding:
        return None
    stored = known_to(VoterSet.decode(identity.proposed_voters))
    if stored.servers:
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
    ask = partial(_try_asking, config, None if certificates is None else certificates.dialling)
    with ThreadPoolExecutor(len(others), "zkpy-joining") as threads:
        results = list(threads.map(ask, others))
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
    raise NotYetError(
        "this server has no data, and --initial-cluster-state=existing says that it joins a "
        f"cluster, but no member has answered ({'; '.join(map(str, results))})"
    )


def _try_asking(config: Config, tls: ssl.SSLContext | None, address: PeerAddress) -> Answer | str:
    """The answer of the member at that address, or why there is none."""
    try:
        return _ask(config, tls, address)
    except (OSError, ValueError) as why:
        return f"{_show(config, [address])}: {why}"


def _ask(config: Config, tls: ssl.SSLContext | None, address: PeerAddress) -> Answer:
    with ExitStack() as stack:
        place = address.host, address.quorum_port
        link = stack.enter_context(socket.create_connection(place, GREETING_S))
        if tls is not None:
            link = secured = stack.enter_context(tls.wrap_socket(link))
            _check_host(config, secured, address.host)
        link.sendall(QUESTION)
        stream = stack.enter_context(link.makefile("rb"))
        data = stream.read(ANSWER_BYTES_MAX)
    hello_ends = 4 + int.from_bytes(data[:4], "big")
    text = data[hello_ends:].decode()
    if not text.endswith("\n") or "\nversion=" not in text:
        raise ValueError("the server there is no member that `zkpy etcd` runs with the same scheme")
    return Answer(parse_configuration(text), version_in(text))


def _check_host(config: Config, link: ssl.SSLSocket, host: str) -> None:
    """The certificate must name the member's host, as on a link between members."""
    from zkpy.server.certificates.facts import CertificateError, host_of, hosts_of

    assert config.members_tls is not None
    try:
        names = hosts_of(link.getpeercert(True) or b"")
    except CertificateError as why:
        raise ValueError(f"cannot read its certificate: {why}") from None
    if config.members_tls.hostnames and host_of(host) not in names:
        raise ValueError(f"its certificate does not name {host}")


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
