"""`DubboRules`: the rules that Dubbo's console publishes, for consumers in Python.

    /dubbo/config/dubbo/KEY.condition-router    `routes.py`
    /dubbo/config/dubbo/KEY.tag-router
    /dubbo/config/dubbo/KEY.configurators       `overrides.py`

KEY is an application, or `interface:version:group`.  The data are YAML.  A rule that cannot be read
is logged with the reason, and the last good one stays in force.
"""

import logging
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any, Final

import attrs
from kazoo.client import KazooClient

from zkpy.recipes.config import InvalidConfigError
from zkpy.recipes.registry.conditions import Attributes, Sides, variant_of
from zkpy.recipes.registry.dubbo.matches import application_of, given, service_of
from zkpy.recipes.registry.dubbo.overrides import OBEYED, OverrideRule, Side, read_overrides
from zkpy.recipes.registry.dubbo.routes import (
    FORCE_TAG,
    TAG,
    ConditionRule,
    ForkRule,
    TagRule,
    read_conditions,
    read_tags,
)
from zkpy.recipes.registry.instance import ServiceInstance
from zkpy.recipes.registry.rules import APPLICATION
from zkpy.recipes.shared.children import Children
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.wait import Wait

log = logging.getLogger(__name__)

RouteRule = TagRule | ConditionRule | ForkRule
Rule = RouteRule | OverrideRule
READERS: Final[dict[str, Callable[[Mapping[str, Any]], Rule]]] = {
    "tag-router": read_tags,
    "condition-router": read_conditions,
    "configurators": read_overrides,
}
UNSUPPORTED: Final = ("affinity-router", "script-router", "MESHAPPRULE")


def import_yaml() -> Any:
    try:
        import yaml  # type: ignore[import-untyped, import-not-found, unused-ignore]
    except ImportError as why:
        needed = "Dubbo's rules need the package PyYAML (pip install PyYAML)"
        raise ImportError(needed) from why
    return yaml


def read_rule(kind: str, data: bytes) -> Rule | None:
    """None if there is no rule.  Raises ValueError."""
    if kind in UNSUPPORTED:
        raise ValueError("rules of this kind are not supported")
    yaml = import_yaml()
    try:
        plain = yaml.safe_load(data)
    except (yaml.YAMLError, RecursionError) as why:
        raise ValueError(f"not YAML: {why}") from why
    if plain is None:
        return None
    if not isinstance(plain, dict):
        raise ValueError("not a mapping")
    try:
        return READERS[kind](given(plain))
    except InvalidConfigError as why:
        raise ValueError(str(why)) from why


# --- all rules ----------------------------------------------------------------------------------


@attrs.frozen(eq=False)
class DubboRoutes:
    """The routes at one time."""

    _routes: Mapping[str, RouteRule]
    """By the names of their znodes."""
    _of_providers: Sequence[Sides] = ()
    """The conditions for the instances that `narrow` was given."""

    def narrow(self, instances: Sequence[ServiceInstance]) -> "DubboRoutes":
        """A copy whose `variant_of` also knows the routes of the instances' services and
        applications."""
        keys = {*map(name_of_service, instances), *map(application_of, instances)}
        return DubboRoutes(self._routes, [each for key in keys for each in self._list_sides(key)])

    def variant_of(self, call: Attributes) -> Hashable:
        """A value that is equal for calls which go to the same instances."""
        own = call.get(APPLICATION, "")
        sides = [*self._of_providers, *self._list_sides(own)]
        return own, call.get(TAG), call.get(FORCE_TAG), variant_of(sides, call)

    def _list_sides(self, key: str) -> list[Sides]:
        rule = self._routes.get(f"{key}.condition-router")
        return rule.list_sides() if isinstance(rule, ConditionRule | ForkRule) else []

    def route(
        self, instances: Sequence[ServiceInstance], call: Attributes
    ) -> list[ServiceInstance]:
        """The instances that may get the call: first by tag, then by the rules of each service,
        of each application, and of the caller."""
        left = self._follow("tag-router", application_of, instances, call, TagRule())
        left = self._follow("condition-router", name_of_service, left, call)
        left = self._follow("condition-router", application_of, left, call)
        own = call.get(APPLICATION, "")
        is_done = own in map(application_of, instances)
        return left if is_done else self._follow("condition-router", lambda _: own, left, call)

    def _follow(
        self,
        kind: str,
        key_of: Callable[[ServiceInstance], str],
        instances: Sequence[ServiceInstance],
        call: Attributes,
        default: RouteRule | None = None,
    ) -> list[ServiceInstance]:
        """Apply each rule to the instances that have its key."""
        by_key: dict[str, list[ServiceInstance]] = {}
        for each in instances:
            by_key.setdefault(key_of(each), []).append(each)
        left: list[ServiceInstance] = []
        for key, its in by_key.items():
            rule = self._routes.get(f"{key}.{kind}", default)
            left += its if rule is None else rule.route(its, call)
        return left


class DubboRules:
    """Reads all rules below `root`, and follows their changes."""

    def __init__(self, client: KazooClient, root: str) -> None:
        # Report a missing package here, not in the thread.
        import_yaml()
        self.path = f"{root.rstrip('/')}/config/dubbo"
        self.was_read = False
        self._rules: dict[str, Rule] = {}
        """By the names of their znodes."""
        self.routes = DubboRoutes({})
        self._overrides: dict[str, OverrideRule] = {}
        self._shown: tuple[object, object, Mapping[str, ServiceInstance]] = (None, None, {})
        """The last answer of `override`, after what it was made of."""
        self._loop = Loop(
            client,
            f"rules {self.path}",
            self._step,
            lambda: self._nodes.forget(),
            begin=self._begin,
        )
        self._nodes = Children(self._loop, self.path, self._read)

    def start(self) -> None:
        self._loop.start()

    def _begin(self) -> None:
        self.was_read = False

    def stop(self) -> None:
        self._loop.stop()
        self._nodes.close()

    def wait(self, timeout: float | None = None) -> None:
        """Wait until the rules were read. Raises TimeUp, and CancelledError after `stop`."""
        self._loop.wait(lambda: self.was_read, timeout)

    def forget_instances(self) -> None:
        """Drop the last answer of `override`, in which an instance is outdated."""
        self._shown = None, None, {}

    def override(
        self, instances: Mapping[str, ServiceInstance], consumer: Attributes
    ) -> Mapping[str, ServiceInstance]:
        """The instances with the parameters that overrides give them, for this consumer: the same
        object until the instances or the overrides change."""
        overrides = self._overrides
        if not overrides:
            return instances
        before, made_by, shown = self._shown
        if before is not instances or made_by is not overrides:
            shown = {id: self._overridden(each, consumer) for id, each in instances.items()}
            self._shown = instances, overrides, shown
        return shown

    def _overridden(self, instance: ServiceInstance, consumer: Attributes) -> ServiceInstance:
        """The provider's overrides come first, and those of an application before the service's."""
        found: dict[str, str] = {}
        service, own = name_of_service(instance), consumer.get(APPLICATION)
        for side, application in (Side.PROVIDER, application_of(instance)), (Side.CONSUMER, own):
            for key in (application, service):
                rule = self._overrides.get(f"{key}.configurators")
                found |= rule.changes(side, instance, consumer) if rule else {}
        changed = {**instance.parameters, **found}
        return attrs.evolve(instance, parameters=changed) if found else instance

    def _step(self, wait: Wait) -> None:
        self._loop.sync(wait, self.path)
        found = self._nodes.read(wait)
        with self._loop.change():
            self._rules = rules = {name: rule for name, rule in found.items() if rule is not None}
            self._overrides = {k: e for k, e in rules.items() if isinstance(e, OverrideRule)}
            routes = {k: e for k, e in rules.items() if not isinstance(e, OverrideRule)}
            self.routes = DubboRoutes(routes)
            self.was_read = True

    def _read(self, name: str, data: bytes, stat: Any) -> Rule | None:
        kind = name.rpartition(".")[2]
        if kind not in (*READERS, *UNSUPPORTED):
            return None
        try:
            rule = read_rule(kind, data)
        except ValueError as why:
            log.error(
                "%s/%s is refused, the last good rule stays in force: %s", self.path, name, why
            )
            return self._rules.get(name)
        if isinstance(rule, OverrideRule) and rule.unheeded:
            log.warning(
                "%s/%s: consumers in Python do not obey %s, but only %s",
                self.path,
                name,
                ", ".join(rule.unheeded),
                ", ".join(OBEYED),
            )
        return rule


def name_of_service(instance: ServiceInstance) -> str:
    """The instance's service in the names of rules."""
    return ":".join(service_of(instance))
