"""`ServiceView`: follows the instances of one service; `find`, `list_services`: read them once.

    with ServiceView(client, "/services", "orders") as orders:
        orders.wait(bool, timeout=10)
        orders.available            # the instances in service

Both ways also find the providers of an interface below /dubbo, and show the parameters of Dubbo's
services.
"""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from zkpy.recipes.membership.departures import Departures
from zkpy.recipes.membership.view import SHARE
from zkpy.recipes.registry.dubbo.parameters import Parameters
from zkpy.recipes.registry.dubbo.providers import PROVIDERS, ROOT, provider_of
from zkpy.recipes.registry.instance import (
    FormatError,
    ServiceInstance,
    check_name,
    decode,
    departures_of,
)
from zkpy.recipes.registry.view import Event, Instances
from zkpy.recipes.shared.liveview import LiveView, now_ms
from zkpy.recipes.shared.wait import Wait

log = logging.getLogger(__name__)

WINDOW_S: Final = 10.0


@attrs.frozen
class Node:
    instance: ServiceInstance | None
    problem: str
    """The reason if `instance` is None."""
    czxid: int
    mzxid: int


Read = Callable[[str, bytes, Any], Node]
"""Makes a Node of name, data and Stat."""


class ServiceView(LiveView[Event, Node, ServiceInstance]):
    """One process's view of one service. Listeners run in its own thread, and may block.

    `async for` yields `instances` once they are known, and again after each change, until
    `stop`."""

    def __init__(
        self,
        client: KazooClient,
        base: str,
        name: str,
        *,
        window: float = WINDOW_S,
        share: float = SHARE,
        dubbo: str = ROOT,
        interface: str | None = None,
    ) -> None:
        """If at least two instances, and more than the fraction `share` of all, disappear within
        `window` seconds, the view suspects a network failure and keeps all of them.  `share=1.0`
        switches that protection off.

        `dubbo` is the root of Dubbo's znodes. `interface` selects one service of a Dubbo
        application, whose parameters the instances then show. Without it, they show the parameters
        that all their services share."""
        path = f"{base.rstrip('/')}/{check_name(name)}"
        self._view = Instances(round(window * 1000), share)
        self.unreadable: dict[str, str] = {}
        """For each znode that does not describe an instance, the error by the znode's name."""
        self._read_after = -1
        """The number of breaks before the last read."""
        self._departures = Departures(client, departures_of(path))
        self._parameters = Parameters(dubbo, interface)
        super().__init__(
            client, path, self._view, name=f"service {path}", nodes=path, read=read_node
        )
        self._providers = self._follow(f"{path}/{PROVIDERS}", read_provider)

    # --- what is known ----------------------------------------------------------------------

    @property
    def instances(self) -> dict[str, ServiceInstance]:
        """All instances by id, including the instances that are out of service."""
        self._loop.warn_of_fork()
        return self._shown

    @property
    def available(self) -> list[ServiceInstance]:
        """The instances in service, ordered by id."""
        return in_service(self.instances)

    @property
    def stale(self) -> bool:
        """Whether the view may be out of date. After a lost connection, it stays stale until the
        instances have been read again."""
        return super().stale or self._read_after != self._loop.breaks

    # --- the loop -----------------------------------------------------------------------------

    def _step(self, wait: Wait) -> float | None:
        self._loop.sync(wait, self.path)
        breaks = self._loop.breaks
        nodes, hidden = self._nodes.read(wait), self._nodes.skipped
        if is_interface(nodes):
            nodes, hidden = self._providers.read(wait), self._providers.skipped
        present = self._parameters.show(wait, {name: e.instance for name, e in nodes.items()})
        born = {name: node.czxid for name, node in nodes.items()}
        self._note_unreadable({name: e.problem for name, e in nodes.items() if e.problem})
        # Read departures after the instances: a missing instance has recorded its departure before.
        gone = self._view.misses(present)
        departed = self._read_departures(wait) if gone else frozenset()
        if breaks == self._loop.breaks:
            self._read_after = breaks
            had_kept = bool(self._view.kept)
            self._deal(lambda: self._view.observe(now_ms(), present, born, departed, hidden))
            if self._view.kept and not had_kept:
                log.warning(
                    "%s: many instances have gone at once, so the view keeps them", self.path
                )
        return self._pause()

    def _read_departures(self, wait: Wait) -> frozenset[str]:
        try:
            return self._departures.read(wait)
        except NoAuthError:
            log.warning(
                "%s may not be read, so instances that deregister count as lost",
                self._departures.path,
            )
            return frozenset()

    def _show(self) -> dict[str, ServiceInstance]:
        return self._view.by_id

    def _note_unreadable(self, found: dict[str, str]) -> None:
        for name in sorted(found):
            if self.unreadable.get(name) != found[name]:
                log.warning("%s/%s", self.path, found[name])
        self.unreadable = found


def in_service(instances: Mapping[str, ServiceInstance]) -> list[ServiceInstance]:
    """The instances that may get calls, ordered by id."""
    return [instances[name] for name in sorted(instances) if instances[name].is_in_service]


def read_node(name: str, data: bytes, stat: Any, is_provider: bool = False) -> Node:
    """A provider's name says all: the znode's data are the address of its writer."""
    try:
        instance = provider_of(name) if is_provider else decode(data, name)
        return Node(instance, "", stat.czxid, stat.mzxid)
    except FormatError as why:
        return Node(None, str(why), stat.czxid, stat.mzxid)


read_provider = partial(read_node, is_provider=True)


def is_interface(nodes: Mapping[str, Node | None]) -> bool:
    """Whether these are the znodes of an interface in Dubbo, whose instances are one level down."""
    node = nodes.get(PROVIDERS)
    return node is not None and node.instance is None


# --- once ---------------------------------------------------------------------------------------


@attrs.frozen
class Found:
    """A service at the time of the request."""

    instances: dict[str, ServiceInstance]
    """All readable instances, by id."""
    changed: tuple[str, ...]
    """The ids of instances that were registered or changed since the given zxid."""
    zxid: int
    """Pass this as `since` the next time."""


def list_services(client: KazooClient, base: str, *, timeout: float | None = None) -> list[str]:
    """Return the names of all services, including those without instances.  Raises TimeUp."""
    with Wait(client, timeout) as wait:
        return sorted(wait.persist(lambda: wait.children(base.rstrip("/") or "/") or []))


def find(
    client: KazooClient,
    base: str,
    name: str,
    *,
    since: int = 0,
    timeout: float | None = None,
    dubbo: str = ROOT,
    interface: str | None = None,
) -> Found:
    """Read a service once. `since` is the `zxid` of an earlier answer, and `changed` then has the
    later changes. A change at the same moment may be reported twice, but is never missed.

    ServiceView explains `dubbo` and `interface`. Raises TimeUp."""
    path = f"{base.rstrip('/')}/{check_name(name)}"
    with Wait(client, timeout) as wait:
        return wait.persist(lambda: _find(wait, path, since, Parameters(dubbo, interface)))


def _find(wait: Wait, path: str, since: int, parameters: Parameters) -> Found:
    wait.sync(path)
    # Taken before the read, so that all later changes have a larger zxid.
    zxid = int(wait.client.last_zxid)
    nodes = _nodes(wait, path, read_node)
    if is_interface(nodes):
        nodes = _nodes(wait, f"{path}/{PROVIDERS}", read_provider)
    there = {each: node for each, node in nodes.items() if node is not None and node.instance}
    shown = parameters.show(wait, {each: node.instance for each, node in there.items()})
    instances = {each: instance for each, instance in shown.items() if instance}
    changed = tuple(each for each, node in there.items() if node.mzxid > since)
    return Found(instances, changed, zxid)


def _nodes(wait: Wait, path: str, read: Read) -> dict[str, Node | None]:
    names = sorted(wait.children(path) or [])
    asked = [(each, wait.client.get_async(f"{path}/{each}")) for each in names]
    nodes: dict[str, Node | None] = {}
    for name, answer in asked:
        try:
            found = wait.found(answer)
        except NoAuthError as why:
            log.warning("%s/%s cannot be read, and is left out: %r", path, name, why)
        else:
            nodes[name] = found and read(name, *found)
    return nodes
