"""Dubbo's own znodes: providers registered by interface, and what its consumers ask of a provider.

    /dubbo/INTERFACE/providers/URL     ephemeral; the URL, encoded, is the znode's name
    /dubbo/metadata/APP/REVISION       the services of an application, as JSON
    /dubbo/mapping/INTERFACE           the applications that offer an interface, separated by commas

Dubbo 3 finds the instances of an application as Curator does, then reads from the metadata which
services they offer.  `dubbo_instance` writes these znodes, for a server in Python that Dubbo's
consumers call:

    instance = ServiceInstance("greeting", "10.0.0.5", 20880)
    instance = dubbo_instance(client, instance, {"com.example.Greeting": {"weight": "50"}})
    ServiceRegistration(client, "/services", instance).register()
"""

import functools
import hashlib
import json
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote_plus, urlsplit

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

from zkpy.formats.instances import CLASS, DUBBO, MOST_PORT
from zkpy.recipes.registry.instance import FormatError, ServiceInstance
from zkpy.recipes.registry.payload import ENDPOINTS, with_metadata
from zkpy.recipes.shared.wait import Wait, check_size

ROOT: Final = "/dubbo"
PROTOCOL: Final = "dubbo"
PROVIDERS: Final = "providers"
SERVICE: Final = re.compile(r"(?:(?P<group>[^/:]+)/)?(?P<name>[\w.$]+)(?::(?P<version>[^/:]+))?")
REVISION: Final = "dubbo.metadata.revision"
STORAGE: Final = "dubbo.metadata.storage-type"
REMOTE: Final = "remote"


# --- providers registered by interface ----------------------------------------------------------


def provider_of(node: str) -> ServiceInstance:
    """The instance of a child of `providers`. Its metadata are the URL's parameters.

    Raises FormatError."""
    try:
        url = urlsplit(unquote_plus(node, errors="strict"))
        parameters = dict(each.split("=", 1) for each in url.query.split("&") if "=" in each)
        name = parameters.get("interface") or url.path.strip("/")
        if not url.scheme or not url.hostname:
            raise ValueError("no protocol or no host")
        registered = parameters.get("timestamp", "")
        return ServiceInstance(
            name,
            url.hostname,
            url.port,
            node,
            payload=with_metadata({CLASS: DUBBO}, node, name, parameters),
            registered_at=int(registered) if re.fullmatch("[0-9]{1,18}", registered) else 0,
            uri=f"{url.scheme}://{{address}}:{{port}}{url.path}",
        )
    except ValueError as why:
        raise FormatError(f"{node}: not the URL of a provider: {why}") from why


# --- providers in Python ------------------------------------------------------------------------


def dubbo_instance(
    client: KazooClient,
    instance: ServiceInstance,
    services: Mapping[str, Mapping[str, str]],
    *,
    protocol: str = PROTOCOL,
    root: str = ROOT,
    timeout: float | None = None,
) -> ServiceInstance:
    """Publish the instance's services, and return the instance in the form that Dubbo's consumers
    read.

    `services` maps the name of each service to its parameters, such as weight, zone and timeout.  A
    name has Dubbo's form, such as `com.example.Greeting` or `group/com.example.Greeting:1.0.0`.
    The instance's name is that of the application.  Register the returned instance.  Raises
    ValueError or TimeUp."""
    if not instance.address or not instance.port or not 0 < instance.port <= MOST_PORT:
        raise ValueError(f"{instance.id}: Dubbo's consumers need an address and a port")
    if "/" in instance.name or "," in instance.name:
        raise ValueError(f"{instance.name!r} cannot be the name of a Dubbo application")
    if not services:
        raise ValueError(f"{instance.id}: name the services that it offers")
    described = [describe(each, services[each], protocol, instance.port) for each in services]
    revision, text = metadata_text(instance.name, described)
    check_size(text)
    with Wait(client, timeout) as wait:
        path = f"{root}/metadata/{instance.name}/{revision}"
        wait.persist(lambda: _publish(wait, path, text))
        for each in described:
            mapping = f"{root}/mapping/{each['name']}"
            wait.persist(functools.partial(_add, wait, mapping, instance.name))
    endpoints = json.dumps([{"port": instance.port, "protocol": protocol}], separators=(",", ":"))
    metadata = {**instance.metadata, ENDPOINTS: endpoints, REVISION: revision, STORAGE: REMOTE}
    payload = with_metadata({CLASS: DUBBO}, instance.id, instance.name, metadata)
    return attrs.evolve(instance, payload=payload, uri=None)


def describe(
    service: str, parameters: Mapping[str, str], protocol: str, port: int
) -> dict[str, Any]:
    """A service in the form of Dubbo's metadata. Raises ValueError."""
    found = SERVICE.fullmatch(service)
    if found is None:
        raise ValueError(f"{service!r} is not a service of Dubbo: write group/interface:version")
    named = {key: value for key, value in found.groupdict().items() if value}
    known = {"interface": named["name"], "side": "provider", **parameters}
    known |= {key: value for key, value in named.items() if key != "name"}
    return {
        **named,
        "params": {key: str(value) for key, value in sorted(known.items())},
        "path": named["name"],
        "port": port,
        "protocol": protocol,
    }


def metadata_text(application: str, services: list[dict[str, Any]]) -> tuple[str, bytes]:
    """The revision, which is the same for the same services, and the znode's data."""
    by_key = {key_of(each): each for each in services}
    offered = json.dumps([application, by_key], sort_keys=True)
    revision = hashlib.md5(offered.encode(), usedforsecurity=False).hexdigest()
    text = {"app": application, "revision": revision, "services": by_key}
    return revision, json.dumps(text, separators=(",", ":")).encode()


def key_of(service: Mapping[str, Any]) -> str:
    """group/interface:version:protocol"""
    group = f"{service['group']}/" if "group" in service else ""
    version = f":{service['version']}" if "version" in service else ""
    return f"{group}{service['name']}{version}:{service['protocol']}"


def _publish(wait: Wait, path: str, data: bytes) -> None:
    """The name is a digest of the data, so an existing znode has the same data."""
    with suppress(NodeExistsError):
        wait.result(wait.client.create_async(path, data, makepath=True))


def _add(wait: Wait, path: str, application: str) -> None:
    """Add an application to those that offer an interface."""
    client = wait.client
    while True:
        found = wait.read(path)
        names = [each.strip() for each in found[0].decode().split(",")] if found else []
        if application in names:
            return
        text = ",".join([*filter(None, names), application]).encode()
        check_size(text)
        # If another application is faster, the list is read again.
        with suppress(NodeExistsError, NoNodeError, BadVersionError):
            if found is None:
                wait.result(client.create_async(path, text, makepath=True))
            else:
                wait.result(client.set_async(path, text, found[1].version))
            return
