"""Parameters of Dubbo's services, such as `zone` and `weight`, for the instances that offer them.

Dubbo 3 registers an application's instances without them.  They are in the metadata of the
application's revision, which never change:

    /dubbo/metadata/APP/REVISION    {"app": ..., "services": {KEY: {"name": ..., "params": {...}}}}

Dubbo writes this znode if the application has `metadata-type: remote`.  By default only its
providers have the metadata, and the instances are shown without parameters.
"""

import json
import logging
from collections.abc import Mapping
from typing import Final

import attrs
from kazoo.exceptions import NoAuthError, NoNodeError

from zkpy.formats.instances import DISABLED
from zkpy.recipes.config import InvalidConfigError, Schema
from zkpy.recipes.registry.dubbo.providers import REMOTE, REVISION, STORAGE
from zkpy.recipes.registry.instance import ServiceInstance
from zkpy.recipes.shared.wait import Wait

log = logging.getLogger(__name__)


@attrs.frozen
class _Service:
    name: str
    params: dict[str, str] = attrs.field(factory=dict)


@attrs.frozen
class _Metadata:
    services: dict[str, _Service]


_METADATA: Final = Schema(_Metadata)
UNREADABLE: Final = (NoNodeError, NoAuthError, InvalidConfigError, ValueError, RecursionError)


class Parameters:
    """Reads the metadata of each revision once, while instances have it."""

    def __init__(self, root: str, interface: str | None = None) -> None:
        """`interface`: show the parameters of this one, if the application offers several."""
        self._root, self._interface = root.rstrip("/"), interface
        self._known: dict[str, Mapping[str, str]] = {}
        """By the path of the metadata."""

    def show(
        self, wait: Wait, instances: Mapping[str, ServiceInstance | None]
    ) -> dict[str, ServiceInstance | None]:
        """The instances with their parameters."""
        there = {id: each for id, each in instances.items() if each is not None}
        paths = {id: self._path(each) for id, each in there.items()}
        used = set(paths.values())
        self._known = {path: each for path, each in self._known.items() if path in used}
        new = {path: there[id] for id, path in paths.items() if path and path not in self._known}
        asked = [(path, wait.client.get_async(path)) for path in new]
        for path, answer in asked:
            self._known[path] = self._read(wait, path, answer, new[path].metadata.get(STORAGE))
        shown = {
            id: attrs.evolve(there[id], parameters=self._known[path])
            for id, path in paths.items()
            if path
        }
        return {**instances, **shown}

    def _path(self, instance: ServiceInstance) -> str:
        """Empty if there are no metadata: Dubbo's revision is 0 without services."""
        revision = instance.metadata.get(REVISION, "0")
        is_name = revision.isascii() and revision.isalnum() and revision != "0"
        return f"{self._root}/metadata/{instance.name}/{revision}" if is_name else ""

    def _read(self, wait: Wait, path: str, answer: object, storage: str | None) -> dict[str, str]:
        try:
            return parameters_of(wait.result(answer)[0] or b"", self._interface)
        except UNREADABLE as why:
            is_usual = storage != REMOTE and isinstance(why, NoNodeError)
            log.log(
                logging.INFO if is_usual else logging.WARNING,
                "%s cannot be read, so its instances are shown without parameters such as zone and"
                " weight: %r; providers write it if they have metadata-type=remote",
                path,
                why,
            )
            return {"interface": self._interface} if self._interface else {}


def parameters_of(data: bytes, interface: str | None = None) -> dict[str, str]:
    """The parameters on which all services agree, or all with that interface.  An instance without
    the interface is disabled for its callers.  Raises ValueError, InvalidConfigError."""
    services = _METADATA.read(json.loads(data)).services.values()
    found = [each.params for each in services if interface in (None, each.name)]
    if not found:
        return {DISABLED: "true"} if interface else {}
    agreed = set.intersection(*(set(each.items()) for each in found))
    return {key: value for key, value in found[0].items() if (key, value) in agreed}
