"""What a member does about its own seat where etcd's clients change the members.

`etcdctl member add` names a voter before that server runs.  A voter without data could cost the
cluster its quorum, so the new member has the weight 0, and asks for its vote once it has all data.
A member that has been removed stops, as in etcd.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import closing
from typing import Final

import attrs

from zkpy.base.membership import Configuration
from zkpy.replica.core import Replica
from zkpy.replica.membership import known_to, version_of
from zkpy.server.driver import Driver
from zkpy.server.in_process_client import SUPER, InProcessClient, RequestError
from zkpy.wire.codes import OpCode
from zkpy.wire.records import ReconfigRequest, SyncRequest

log = logging.getLogger("zkpy.server")

LOOK_S: Final = 0.5


async def reconfigure(driver: Driver, new: Configuration, version: int) -> None:
    """Replace the members, unless they have changed since that version.  Raises RequestError.

    The answer to a reconfig comes while the old voters are still needed for its second entry.  The
    sync waits for that entry, because kubeadm deletes the data of a removed member at once."""
    request = ReconfigRequest("", "", ",".join(str(new).splitlines()), version)
    with closing(InProcessClient(driver, "members", identities=SUPER)) as client:
        await client.request(OpCode.RECONFIG, request)
        await client.request(OpCode.SYNC, SyncRequest("/"))


def drop_weight(members: Configuration, server_id: int) -> Configuration:
    weights = {sid: weight for sid, weight in members.weights.items() if sid != server_id}
    return attrs.evolve(members, weights=weights)


async def keep_seat(driver: Driver, replica: Replica, stop: Callable[[str], None]) -> None:
    """Run until this server is no member any more, and then call `stop` with the reason."""
    me = replica.options.server_id
    while True:
        await asyncio.sleep(LOOK_S)
        applied, newest = replica.voter_sets
        if not replica.serving or applied is not newest or applied.joint:
            continue
        members = known_to(applied)
        if members.servers and me not in members.servers:
            await asyncio.sleep(LOOK_S)  # the client that has removed it may wait here
            stop("this server is no member of the cluster any more")
            return
        if members.weights.get(me) == 0:
            try:
                await reconfigure(driver, drop_weight(members, me), version_of(applied))
            except RequestError as why:
                log.debug("this member has not got its vote yet, and asks again: %s", why)
