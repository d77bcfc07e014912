"""Rules that operators publish for a service, and their effect on a call (pure).

    ServiceRules(
        weights={"orders-1": 10},                     # by id, instead of the instance's own
        disabled=["orders-2"],                        # ids
        providers=Access(allow=["10.0.0.0/8"]),       # instances that get calls
        consumers=Access(deny=["test-shop"]),         # consumers that may call
        routes=[Route("tag=gray => version=2"), Route("=> zone=$zone")],
    )

A route says which calls go to which instances: `calls => instances`
(`recipes.registry.conditions`). The left side tests attributes of the call and the consumer, the
right side those of an instance: `id`, `host`, `port`, `address` (host:port), and its metadata. An
empty left side stands for all calls, an empty right side for no instance.

Routes are applied in order. A route that leaves no instance is ignored, unless it has `force` or an
empty right side.
"""

import functools
import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import attrs

from zkpy.recipes.registry.conditions import Attributes, has_form, parse_route
from zkpy.recipes.registry.instance import ServiceInstance

HOST: Final = "host"
APPLICATION: Final = "application"
"""The attributes of a consumer that `Access` tests."""


# --- the rules ------------------------------------------------------------------------------------


def _is_route(instance: object, field: "attrs.Attribute[str]", value: str) -> None:
    parse_route(value)


def _are_entries(instance: object, field: object, value: Sequence[str]) -> None:
    for each in value:
        if "/" in each:
            ipaddress.ip_network(each)
        elif not each.strip():
            raise ValueError("an entry is empty")


def _are_weights(instance: object, field: object, value: Mapping[str, int]) -> None:
    for name, weight in value.items():
        if weight < 0:
            raise ValueError(f"the weight of {name} is negative")


def names(values: Iterable[str]) -> tuple[str, ...]:
    if isinstance(values, str):
        raise TypeError(f"{values!r} must be a list of names, not a string")
    return tuple(values)


@attrs.frozen
class Route:
    """A rule `calls => instances`.  With `force`, it also applies if it leaves no instance."""

    rule: str = attrs.field(validator=_is_route)
    force: bool = False


@attrs.frozen
class Access:
    """Lists of allowed and denied addresses, networks (10.0.0.0/8) and names.  `*` stands for any
    text, as in routes.

    An instance or consumer is kept out if it matches an entry of `deny`, or if `allow` has entries
    and it matches none of them."""

    allow: tuple[str, ...] = attrs.field(default=(), converter=names, validator=_are_entries)
    deny: tuple[str, ...] = attrs.field(default=(), converter=names, validator=_are_entries)

    def admits(self, address: str | None, name: str | None) -> bool:
        """Whether the lists admit an instance or a consumer with this address and name."""
        if any(is_entry_of(each, address, name) for each in self.deny):
            return False
        return not self.allow or any(is_entry_of(each, address, name) for each in self.allow)


def is_entry_of(entry: str, address: str | None, name: str | None) -> bool:
    """An entry in the form of an address or a network is compared with the address alone: a program
    chooses its own name."""
    if "*" in entry:
        is_address = set(entry) <= set("0123456789.*") and entry != "*"
        found = [address] if is_address else [address, name]
        return any(has_form(entry, each or "") for each in found)
    network = network_of(entry)
    if network is None:
        return entry in (address, name)
    own = None if address is None else network_of(address)
    return own is not None and own.version == network.version and own.network_address in network


@functools.lru_cache(maxsize=256)
def network_of(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network | None:
    """The network; an address is a network of one; None for any other text."""
    try:
        return ipaddress.ip_network(text)
    except ValueError:
        return None


@attrs.frozen
class ServiceRules:
    """The rules of one service.  Publish them with a ConfigPublisher of `zkpy.recipes.config`."""

    weights: dict[str, int] = attrs.field(factory=dict, validator=_are_weights)
    """The weight of each instance by its id.  An instance with the weight 0 gets no new calls."""
    disabled: tuple[str, ...] = attrs.field(default=(), converter=names)
    """The ids of instances that get no calls."""
    providers: Access = Access()
    """Which instances may get calls, by address and id."""
    consumers: Access = Access()
    """Which consumers may call, by their attributes `host` and `application`."""
    routes: tuple[Route, ...] = attrs.field(default=(), converter=tuple[Route, ...])
    """The routes that narrow down the instances for a call, in order."""

    def admit_consumer(self, consumer: Attributes) -> bool:
        return self.consumers.admits(consumer.get(HOST), consumer.get(APPLICATION))

    def admit(self, instance: ServiceInstance) -> bool:
        if instance.id in self.disabled:
            return False
        return self.providers.admits(instance.address, instance.id)

    def route(
        self,
        instances: Sequence[ServiceInstance],
        call: Attributes,
        known: Mapping[str, Attributes] | None = None,
    ) -> list[ServiceInstance]:
        """`known`: the instances' attributes by id, for callers that keep them."""
        left = list(instances)
        for each in self.routes:
            left = follow(each, left, call, known)
        return left


def follow(
    route: Route,
    instances: list[ServiceInstance],
    call: Attributes,
    known: Mapping[str, Attributes] | None = None,
) -> list[ServiceInstance]:
    when, then = parse_route(route.rule)
    if not all(each.holds(call, call) for each in when):
        return instances
    if not then:
        return []
    attributes = known or {each.id: attributes_of(each) for each in instances}
    found = [i for i in instances if all(each.holds(attributes[i.id], call) for each in then)]
    return found if found or route.force else instances


def attributes_of(instance: ServiceInstance) -> dict[str, str]:
    """The attributes that a route tests. The instance's own take precedence over its metadata."""
    port = instance.ssl_port if instance.port is None else instance.port
    own = {"id": instance.id, "host": instance.address, "address": instance.endpoint}
    known = {**own, "port": None if port is None else str(port)}
    return {**instance.metadata, **{key: value for key, value in known.items() if value}}
