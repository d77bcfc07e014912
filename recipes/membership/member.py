"""`ClusterMember`: keeps one process a member through broken connections and sessions."""

import asyncio
import json
import logging
import os
import uuid
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Self

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError, ZookeeperError

from zkpy.recipes.membership.departures import Departures
from zkpy.recipes.membership.node import (
    DEPARTED,
    MEMBERS,
    REPLACED,
    check_name,
    encode_member,
    replaced_by,
)
from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.nodes import SequentialNode
from zkpy.recipes.shared.running import LEAVE_S, Running, patience
from zkpy.recipes.shared.wait import Found, TimeUp, Wait, no_try

log = logging.getLogger(__name__)


class ClusterMember(Running):
    """Announces one member of a cluster, from `join` to `leave` or for the length of a `with`
    block.  After `leave`, the object may join again, as a new incarnation."""

    def __init__(
        self, client: KazooClient, path: str, name: str, metadata: Mapping[str, Any] | None = None
    ) -> None:
        """`name` is unique in the cluster; a restarted process uses its old name. `metadata` must
        be values that JSON can hold."""
        self.client, self.path, self.name = client, path.rstrip("/"), check_name(name)
        self.incarnation = uuid.uuid4().hex
        self._wanted = encode_member(name, self.incarnation, metadata or {})
        self._unused_in: int | None = os.getpid()
        """The one process that may join with this incarnation; None once it has."""
        self._there: bytes | None = None
        """The data of this session's znode; None if it is not known to exist."""
        self._breaks, self._has_left = 0, False
        self._node = self._new_node()
        self._replacing = ""
        """The last znode for which the older ones of this name were overwritten."""
        self._departures = Departures(client, f"{self.path}/{DEPARTED}")
        self._loop = Loop(client, f"member {name}", self._step, begin=self._begin)

    @property
    def present(self) -> bool:
        """Whether others see this member with its latest metadata, as far as this object knows."""
        is_known = self._there == self._wanted and self._breaks == self._loop.breaks
        return self._loop.follows and is_known

    def join(self, timeout: float | None = None) -> None:
        """Join, and wait until this member is present.  After `timeout` seconds the call raises
        TimeUp, but the object keeps trying until `leave`.  If its task is cancelled, it leaves."""
        self._loop.start()
        try:
            self.wait(timeout)
        except asyncio.CancelledError:
            self.leave(0)
            raise

    def update(self, metadata: Mapping[str, Any]) -> None:
        """Replace the metadata.  Call `wait` to wait until observers can see the change."""
        self._wanted = encode_member(self.name, self.incarnation, metadata)
        self._loop.wake()

    def wait(self, timeout: float | None = None) -> None:
        """Wait until this member is present. Raises TimeUp, and CancelledError after `leave`."""
        self._loop.wait(lambda: self.present, timeout)

    def leave(self, timeout: float | None = LEAVE_S) -> None:
        """Leave, and record the departure, so that observers do not suspect this member.  If that
        takes more than `timeout` seconds, no departure is recorded, and the znode is deleted with
        the next connection or when its session ends."""
        try:
            self._loop.stop()
            with Wait(self.client, no_try(timeout)) as wait:
                wait.persist(lambda: self._say_goodbye(wait))
        except (TimeUp, ZookeeperError) as why:
            log.info("%s: cannot record the departure of %s: %r", self.path, self.name, why)
        finally:
            self._there, self._has_left = None, True
            self._node.delete()

    join_async = awaitable(join)
    wait_async = awaitable(wait)
    leave_async = awaitable(leave)

    def __enter__(self) -> Self:
        self.join()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.leave(patience(kind))

    # --- the loop -----------------------------------------------------------------------------

    def _begin(self) -> None:
        if self._unused_in != os.getpid():
            self.incarnation = uuid.uuid4().hex
            self.update(json.loads(self._wanted)["metadata"])
        self._unused_in, self._there, self._has_left = None, None, False
        self._node = self._new_node()

    def _new_node(self) -> SequentialNode:
        def prefix(unique: uuid.UUID) -> str:
            return f"{self.name}~{unique.hex}~"

        return SequentialNode(self.client, f"{self.path}/{MEMBERS}", prefix, self._wanted)

    def _step(self, wait: Wait) -> None:
        wanted, breaks = self._wanted, self._loop.breaks
        try:
            while self._node.session_has_ended or not self._node.create(wait):
                self._replace_node()
        finally:
            if self._has_left:
                # A `leave` that was cancelled has not waited for this step.
                self._node.delete()
        # The watch also reports the znode's end.
        reading = self.client.get_async(self._node.path, watch=self._loop.wake)
        if self._replacing != self._node.name:
            log.info("%s: %s has joined", self.path, self.name)
            self._replace_incarnations(wait)
        if self._put(wait, wanted, wait.found(reading)):
            with self._loop.change():
                self._there, self._breaks = wanted, breaks
        else:
            self._replace_node()
            self._loop.wake()
        if wanted is not self._wanted:
            self._loop.wake()

    def _replace_incarnations(self, wait: Wait) -> None:
        parent = self._node.parent
        try:
            for each in replaced_by(self._node.name, wait.children(parent) or []):
                with suppress(NoNodeError):
                    wait.result(self.client.set_async(f"{parent}/{each}", REPLACED))
        except NoAuthError:
            log.warning("%s: an ACL keeps %s from replacing its old znodes", parent, self.name)
        self._replacing = self._node.name

    def _replace_node(self) -> None:
        if self._node.session_has_ended:
            log.warning("%s: %s joins again: its session has ended", self.path, self.name)
        elif self._node.name:
            log.warning("%s: %s joins again: its znode was deleted", self.path, self.name)
        self._node.delete()
        self._node = self._new_node()

    def _put(self, wait: Wait, wanted: bytes, found: Found | None) -> bool:
        """Write the data if they differ; False if the znode has gone."""
        if found is None:
            return False
        try:
            if found[0] != wanted:
                wait.result(self.client.set_async(self._node.path, wanted))
        except NoNodeError:
            return False
        return True

    def _say_goodbye(self, wait: Wait) -> None:
        if self._node.may_exist and self._node.create(wait):
            with suppress(NoNodeError):
                self._departures.leave(wait, self._node.path, self.incarnation)
                self._node = self._new_node()  # Nothing is left to delete.
