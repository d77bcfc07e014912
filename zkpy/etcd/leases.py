"""Lease: keys that end when their client is silent."""

import random
from typing import Any, Final

from zkpy.base.steps import batched
from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Pass, Procedure, Stream, Tick, Waiter
from zkpy.replica.keys.requests import LeaseTime
from zkpy.replica.keys.work_limit import check_lease_keys
from zkpy.state.keys.keyspaces import ETCD
from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import key_of
from zkpy.wire.etcd import (
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseStatus,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    ResponseHeader,
)

ID_BITS: Final = 62
LISTED_AT_ONCE: Final = 500
"""The leases that one pass lists.  With a look at the rights to their keys, that takes 2 ms."""
LISTS_MAX: Final = 2
"""A further list of leases waits while this many long answers are being made: each takes memory."""


def grant(api: EtcdService, call: Call, request: LeaseGrantRequest) -> int:
    return api.write(call, LeaseGrantRequest(TTL=request.TTL, ID=request.ID or new_id(api.rng)))


def new_id(rng: random.Random) -> int:
    return rng.getrandbits(ID_BITS) + 1


def revoke(api: EtcdService, call: Call, request: LeaseRevokeRequest) -> int:
    return api.write(call, request)


def time_to_live(api: EtcdService, call: Call, request: LeaseTimeToLiveRequest) -> Procedure:
    time: LeaseTime = yield api.keys.time_to_live(
        request.ID, api.now, ETCD, api.authorizer(call, request)
    )
    response = LeaseTimeToLiveResponse(ID=request.ID, TTL=time.ttl, grantedTTL=time.granted)
    api.sign(response)  # with the revision of these keys
    if request.keys:
        check_lease_keys(time.blocks, api.keys.limits.request_work_max)
        response.keys = [key_of(row) for block in time.blocks for row in block]
    return response


def list_leases(api: EtcdService, call: Call, request: LeaseLeasesRequest) -> Procedure:
    yield api.confirm(call, request)
    while len(api.passing) >= LISTS_MAX:
        yield Tick()
    header = ResponseHeader(revision=api.status.revision)
    found: list[LeaseStatus] = []
    for leases in batched(api.keys.leases(), LISTED_AT_ONCE):
        part = [LeaseStatus(ID=lease) for lease in leases]
        api.permit(call, LeaseLeasesResponse(leases=part))
        found += part
        if len(part) == LISTED_AT_ONCE:
            yield Pass()
    return LeaseLeasesResponse(header=header, leases=found)


class KeepAlive(Stream):
    """Renews a lease with each request, and answers in the same order."""

    def __init__(self, api: EtcdService, call: Call) -> None:
        self._api = api
        self._call = call
        self._open: dict[int, None] = {}
        """Numbers of requests without an answer."""
        self._client_done = False

    def receive(self, request: LeaseKeepAliveRequest) -> None:
        api = self._api
        # A revision from before: the lease may end with the next one.
        header = ResponseHeader(revision=api.status.revision)
        number = api.keys.renew(request.ID, api.now, ETCD, api.authorizer(self._call, request))
        self._open[number] = None
        api.waiting[number] = _Renewal(self, number, header)

    def client_done(self) -> None:
        self._client_done = True
        self._finish()

    def close(self) -> None:
        for number in self._open:
            self._api.waiting.pop(number, None)

    def renewed(self, number: int, header: ResponseHeader, answer: Any) -> None:
        del self._open[number]
        if isinstance(answer, Refusal):
            self._refuse(answer)
            return
        response = LeaseKeepAliveResponse(header=header, ID=answer.lease, TTL=answer.ttl)
        self._api.sign(response)
        self._call.send(response)
        self._finish()

    def _refuse(self, refusal: Refusal) -> None:
        self.close()
        self._call.finish(refusal.code, refusal.message)

    def _finish(self) -> None:
        if self._client_done and not self._open:
            self._call.finish()


class _Renewal(Waiter):
    __slots__ = ("header", "number", "stream")

    def __init__(self, stream: KeepAlive, number: int, header: ResponseHeader) -> None:
        self.stream = stream
        self.number = number
        self.header = header

    def answered(self, answer: object) -> None:
        self.stream.renewed(self.number, self.header, answer)
