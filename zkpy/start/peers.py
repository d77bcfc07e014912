"""What the answers of other servers mean to a start of `zkpy etcd`."""

from collections.abc import Iterable

from zkpy.base.membership import Configuration, PeerAddress
from zkpy.config.etcd_members import MemberList
from zkpy.config.urls import to_peer_urls
from zkpy.start.facts import Answer, Facts
from zkpy.start.outcomes import Wait


def joinable(facts: Facts) -> dict[PeerAddress, Answer]:
    """The answers of the servers from which no token keeps this one apart."""
    return {
        address: answer
        for address, answer in (facts.answers or {}).items()
        if isinstance(answer, Answer) and not _has_other_token(facts, answer)
    }


def with_ensemble(facts: Facts) -> dict[PeerAddress, Answer]:
    """The answers of the joinable servers that are members of an ensemble."""
    return {address: answer for address, answer in joinable(facts).items() if answer.has_ensemble}


def with_other_token(facts: Facts) -> dict[PeerAddress, Answer]:
    return {
        address: answer
        for address, answer in (facts.answers or {}).items()
        if isinstance(answer, Answer) and _has_other_token(facts, answer)
    }


def _has_other_token(facts: Facts, answer: Answer) -> bool:
    """As in etcd, the token counts only for a server that is `new`, and has no data."""
    assert facts.etcd is not None
    if not facts.etcd.is_new or facts.directory.has_data:
        return False
    return answer.token not in ("", facts.token_or_default)


def ids_at(members: Configuration, addresses: Iterable[PeerAddress]) -> list[int]:
    """The ids of the members that have one of the addresses."""
    wanted = set(addresses)
    return [
        server_id
        for server_id, server in members.servers.items()
        if wanted.intersection(server.addresses)
    ]


def join_newest(facts: Facts, answers: Iterable[Answer]) -> MemberList | Wait:
    """Take the id that the newest list has for this server: `etcdctl member add` has chosen it."""
    assert facts.etcd is not None
    members = max(answers, key=lambda answer: answer.version).members
    own_addresses = facts.members.servers[facts.server_id].addresses
    own_ids = ids_at(members, own_addresses)
    if own_ids:
        return MemberList(own_ids[0], members)
    url = format_urls(facts, own_addresses)
    return Wait(
        f"the cluster has no member with the peer URL {url}: add it with `etcdctl member add "
        f"{facts.etcd.name} --peer-urls={url}`, and start it with an empty data directory"
    )


def wait_beside_other_cluster(facts: Facts, address: PeerAddress) -> Wait:
    return Wait(
        f"the data in {facts.directory.path} would begin a new cluster, but the server at "
        f"{format_urls(facts, [address])} is a member of another one. Choose one of the two "
        "clusters, move the data of the other one away, and start its servers again"
    )


def format_urls(facts: Facts, addresses: Iterable[PeerAddress]) -> str:
    assert facts.etcd is not None
    return ",".join(map(str, to_peer_urls(addresses, facts.etcd.has_tls)))
