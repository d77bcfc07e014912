"""Carries out MemberAdd, MemberRemove, MemberUpdate and MemberPromote, with `etcdManagesMembers`.

Each is one reconfig, which names all members and the version that it replaces.  etcd's learner is
an observer.  A new voter begins with the weight 0 (`zkpy.replica.leader.auto_reconfig`).
"""

import asyncio
import random
from collections.abc import Sequence
from contextlib import closing
from typing import Final

import attrs

from zkpy.base.membership import Configuration, PeerAddress, ServerSpec
from zkpy.config.etcd_members import IDS
from zkpy.config.urls import parse_url, to_peer_addresses
from zkpy.replica.keys.authorization import STAMP, Authorizer
from zkpy.replica.keys.requests import member_id, server_id
from zkpy.server.driver import Driver
from zkpy.server.etcd.members import Members
from zkpy.server.in_process_client import SUPER, InProcessClient, RequestError
from zkpy.state.keys.refusals import MAY_BE_DONE, Refusal
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.etcd_admin import (
    MemberAddRequest,
    MemberAddResponse,
    MemberPromoteRequest,
    MemberRemoveRequest,
    MembersResponse,
    MemberUpdateRequest,
)
from zkpy.wire.grpc_status import FAILED_PRECONDITION, INVALID_ARGUMENT, NOT_FOUND, UNAVAILABLE
from zkpy.wire.protobuf_message import Message
from zkpy.wire.records import ReconfigRequest, SyncRequest

UNKNOWN_MEMBER: Final = (NOT_FOUND, "etcdserver: member not found")
BAD_URLS: Final = (INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")
URL_TAKEN: Final = (FAILED_PRECONDITION, "etcdserver: Peer URLs already exists")
NOT_A_LEARNER: Final = (FAILED_PRECONDITION, "etcdserver: can only promote a learner member")
NOT_IN_SYNC: Final = (
    FAILED_PRECONDITION,
    "etcdserver: can only promote a learner member which is in sync with leader",
)
NO_QUORUM: Final = (
    FAILED_PRECONDITION,
    "etcdserver: re-configuration failed due to not enough started members",
)
BUSY: Final = (UNAVAILABLE, "zkpy: another change of the members is under way: try again")
NO_CERTIFICATE: Final = (
    "zkpy: before a member uses https, restart all members with --peer-cert-file, --peer-key-file "
    "and --peer-trusted-ca-file"
)
_OVERTAKEN: Final = (ErrorCode.BAD_VERSION, ErrorCode.RECONFIG_IN_PROGRESS)
TRIES: Final = 20
RETRY_S: Final = 0.1
"""The pause after another change has come first."""


class MemberChanges:
    def __init__(self, driver: Driver, members: Members, rng: random.Random) -> None:
        self._driver = driver
        self._members = members
        self._rng = rng

    async def carry_out(self, request: Message, authorizer: Authorizer) -> Message | Refusal:
        """Return the response, or the refusal."""
        try:
            changed = await self._change(request, authorizer)
        except Refusal as refusal:
            return Refusal(refusal.code, refusal.message)
        if isinstance(request, MemberAddRequest | MemberUpdateRequest):
            await self._store_scheme(changed, parse_url(request.peerURLs[0]).tls)
        listed = self._members.list()
        if not isinstance(request, MemberAddRequest):
            return MembersResponse(members=listed)
        added = next((each for each in listed if member_id(changed) == each.ID), None)
        return MemberAddResponse(member=added, members=listed)

    async def _store_scheme(self, sid: int, https: bool) -> None:
        """The scheme is only shown in the list: members find out which one another member takes."""
        for _ in range(TRIES):
            if self._members.set_scheme(sid, https):
                return
            await asyncio.sleep(RETRY_S)

    async def _change(self, request: Message, authorizer: Authorizer) -> int:
        """Return the id of the server that the request concerns.  The leader sends a change back if
        the members or the rights are no longer those of the state that is read here."""
        for _ in range(TRIES):
            authorizer()
            judged = self._members.zxid
            present, version = self._members.read_configuration()
            try:
                if present.servers:  # a restored cluster has none for a moment
                    changed, new = self._plan(request, present)
                    await reconfigure(self._driver, new, version, judged)
                    return changed
            except RequestError as error:
                if error.code not in _OVERTAKEN:
                    raise _explain(request, error) from None
            await asyncio.sleep(RETRY_S)
        raise Refusal(*BUSY)

    def _plan(self, request: Message, present: Configuration) -> tuple[int, Configuration]:
        if isinstance(request, MemberAddRequest):
            return self._add(request, present)
        assert isinstance(request, MemberRemoveRequest | MemberUpdateRequest | MemberPromoteRequest)
        spec = present.servers.get(server_id(request.ID))
        if spec is None:
            raise Refusal(*UNKNOWN_MEMBER)
        others = _remove(present, spec.server_id)
        if isinstance(request, MemberRemoveRequest):
            if not others.is_quorum(others.voters):
                raise Refusal(FAILED_PRECONDITION, "zkpy: the last voter cannot be removed")
            return spec.server_id, others
        if isinstance(request, MemberUpdateRequest):
            spec = attrs.evolve(spec, addresses=self._read_urls(request.peerURLs, others))
        elif not spec.observer:
            raise Refusal(*NOT_A_LEARNER)
        elif spec.server_id not in self._members.find_started():
            raise Refusal(*NOT_IN_SYNC)
        else:
            spec = attrs.evolve(spec, observer=False)
        return spec.server_id, _put(present, spec)

    def _add(self, request: MemberAddRequest, present: Configuration) -> tuple[int, Configuration]:
        """The id of a removed member is used again only when no other is left, because that member
        may come back without knowing of its removal."""
        addresses = self._read_urls(request.peerURLs, present)
        if self._members.peers_use_tls and not parse_url(request.peerURLs[0]).tls:
            raise Refusal(INVALID_ARGUMENT, "zkpy: new peer URLs of this cluster use https")
        free = [each for each in IDS if each not in present.servers]
        if not free:
            raise Refusal(FAILED_PRECONDITION, f"zkpy: a cluster has at most {len(IDS)} members")
        used = self._members.find_started()
        chosen = self._rng.choice([each for each in free if each not in used] or free)
        new = _put(present, ServerSpec(chosen, addresses, request.isLearner, None, ""))
        if request.isLearner:
            return chosen, new
        return chosen, attrs.evolve(new, weights={**new.weights, chosen: 0})

    def _read_urls(self, texts: Sequence[str], others: Configuration) -> tuple[PeerAddress, ...]:
        try:
            urls = list(dict.fromkeys(map(parse_url, texts)))
        except ValueError:
            raise Refusal(*BAD_URLS) from None
        has_zone = any("%" in url.address.host for url in urls)  # an interface of one machine
        if not urls or has_zone or not all(url.is_reachable for url in urls):
            raise Refusal(*BAD_URLS)
        if len({url.tls for url in urls}) > 1:
            raise Refusal(*BAD_URLS)
        if urls[0].tls and not self._members.has_peer_certificate:
            raise Refusal(FAILED_PRECONDITION, NO_CERTIFICATE)
        addresses = to_peer_addresses(urls)
        if any(set(addresses) & set(spec.addresses) for spec in others.servers.values()):
            raise Refusal(*URL_TAKEN)
        return addresses


async def reconfigure(driver: Driver, new: Configuration, version: int, judged: int) -> None:
    """Replace the members, unless they have changed since that version.  Raises RequestError.

    The answer to a reconfig comes while the old voters are still needed for its second entry.  The
    sync waits for that entry, because kubeadm deletes the data of a removed member at once."""
    request = ReconfigRequest("", "", ",".join(str(new).splitlines()), version)
    identities = (*SUPER, (STAMP, str(judged)))
    with closing(InProcessClient(driver, "members", identities=identities)) as client:
        await client.request(OpCode.RECONFIG, request)
        await client.request(OpCode.SYNC, SyncRequest("/"))


def _put(members: Configuration, spec: ServerSpec) -> Configuration:
    servers = {**members.servers, spec.server_id: spec}
    return Configuration.of(servers.values(), members.groups, members.weights)


def _remove(members: Configuration, leaving: int) -> Configuration:
    servers = {sid: spec for sid, spec in members.servers.items() if sid != leaving}
    weights = {sid: weight for sid, weight in members.weights.items() if sid != leaving}
    return attrs.evolve(members, servers=servers, weights=weights)


def _explain(request: Message, error: RequestError) -> Refusal:
    if error.code == ErrorCode.NEW_CONFIG_NO_QUORUM:
        return Refusal(*(NOT_IN_SYNC if isinstance(request, MemberPromoteRequest) else NO_QUORUM))
    if error.code == ErrorCode.CONNECTION_LOSS:
        return Refusal(*MAY_BE_DONE)
    return Refusal(
        FAILED_PRECONDITION, f"zkpy: the leader refused the change with {error}: see its log"
    )
