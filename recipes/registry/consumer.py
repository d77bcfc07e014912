"""`ServiceConsumer`: calls instances of one service.

    with ServiceConsumer(client, "/services", "orders", me={"zone": "x"}) as orders:
        orders.wait(timeout=10)
        answer = orders.call(lambda instance: get(instance.url), retries=2)

An instance gets a call if it is in service, if the service's rules allow it, and if it has not
failed too often. The balancer chooses among these.
"""

import contextlib
import time
from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping
from typing import Any, Final, Self, TypeVar

from kazoo.client import KazooClient

from zkpy.recipes.config import ConfigSubscriber
from zkpy.recipes.membership.view import SHARE
from zkpy.recipes.registry.balancers import Balancer, Choice, RandomChoice
from zkpy.recipes.registry.chooser import Chooser
from zkpy.recipes.registry.discovery import WINDOW_S, ServiceView
from zkpy.recipes.registry.dubbo.providers import ROOT
from zkpy.recipes.registry.dubbo.rules import DubboRules
from zkpy.recipes.registry.ejection import Ejection
from zkpy.recipes.registry.instance import ServiceInstance
from zkpy.recipes.registry.rules import ServiceRules
from zkpy.recipes.registry.selection import Selection
from zkpy.recipes.registry.view import Event, Kind
from zkpy.recipes.shared.aio import awaitable, run
from zkpy.recipes.shared.callbacks import awaited
from zkpy.recipes.shared.running import Running

T = TypeVar("T")
RULES: Final = "/zkpy/rules"
"""The path of the rules of all services."""


class NoInstanceError(Exception):
    """No instance can be called."""


class NotAdmittedError(Exception):
    """The rules of the service do not allow this consumer to call it."""


class ServiceConsumer(Running):
    """Chooses an instance of one service for each call, by the service's rules and a balancer.  Any
    number of threads may share a consumer."""

    def __init__(
        self,
        client: KazooClient,
        base: str,
        name: str,
        *,
        me: Mapping[str, str] | None = None,
        balancer: Balancer | None = None,
        ejection: Ejection | None = None,
        failures: tuple[type[Exception], ...] = (OSError,),
        rules: str = RULES,
        dubbo: str | None = None,
        window: float = WINDOW_S,
        share: float = SHARE,
    ) -> None:
        """`me` has the attributes of this consumer that rules can test, such as `host`,
        `application` and `zone`.  Its entry `interface` says which service of a Dubbo application
        to call.

        `failures` are the errors that count against an instance.  Any other error counts as an
        answer.  With `dubbo="/dubbo"`, the consumer also obeys the routes and overrides below that
        root of Dubbo's znodes, for which it needs PyYAML. ServiceView explains `window` and
        `share`."""
        self.name, self.me = name, dict(me or {})
        self.view = ServiceView(
            client,
            base,
            name,
            window=window,
            share=share,
            dubbo=dubbo or ROOT,
            interface=self.me.get("interface"),
        )
        self.config = ConfigSubscriber(client, f"{rules.rstrip('/')}/{name}", ServiceRules)
        """The subscriber to the rules, which tells their revision and whether one was refused."""
        self._dubbo = None if dubbo is None else DubboRules(client, dubbo)
        self._chooser = Chooser(
            RandomChoice() if balancer is None else balancer,
            Ejection() if ejection is None else ejection,
        )
        self.view.add_listener(self._on_event)
        self._failures = failures
        self._no_rules = ServiceRules()
        self._selection: Selection | None = None

    @property
    def rules(self) -> ServiceRules:
        """The rules in force, or the last good ones; empty if none were published."""
        return self.config.value if self.config.revision else self._no_rules

    def wait(self, timeout: float | None = None) -> None:
        """Wait until the rules are known and an instance is in service.

        Raises TimeUp, and CancelledError after `stop`."""
        deadline = None if timeout is None else time.monotonic() + timeout
        self.config.wait_read(timeout)
        left = None if deadline is None else deadline - time.monotonic()
        if self._dubbo is not None:
            self._dubbo.wait(left)
            left = None if deadline is None else deadline - time.monotonic()
        self.view.wait(lambda found: any(e.is_in_service for e in found.values()), left)

    def start(self) -> None:
        """Begin to follow the instances and the rules of the service."""
        self.config.start()
        try:
            if self._dubbo is not None:
                self._dubbo.start()
            self.view.start()
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Stop following the service."""
        # A task may be cancelled while it waits for any of them.
        with contextlib.ExitStack() as stops:
            stops.callback(self.config.stop)
            if self._dubbo is not None:
                stops.callback(self._dubbo.stop)
            self.view.stop()

    wait_async = awaitable(wait)
    start_async = awaitable(start)
    stop_async = awaitable(stop)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.stop()

    # --- calls --------------------------------------------------------------------------------

    def call(
        self,
        function: Callable[[ServiceInstance], T],
        *,
        retries: int = 0,
        key: str = "",
        **attributes: str,
    ) -> T:
        """Call `function` with the chosen instance, and return its result.

        After a failure, it is called with another instance, up to `retries` times; use this for
        calls that may be repeated.  If all attempts fail, the call raises the last failure.  It
        also raises any other error of `function`, NoInstanceError and NotAdmittedError.  For a
        function that returns a coroutine, use `call_async`."""
        function = awaited(function)
        tried: list[str] = []
        failure: Exception | None = None
        while True:
            try:
                skipped = self.find_skipped(attributes, tried, retries + 1 - len(tried))
                instance = self.begin(attributes, key=key, tried=skipped or tried).instance
            except NoInstanceError as why:
                raise failure or why from None
            tried.append(instance.id)
            try:
                with self._judge(instance):
                    return function(instance)
            except self._failures as why:
                if len(tried) > retries:
                    raise
                failure = why

    async def call_async(
        self,
        function: Callable[[ServiceInstance], Coroutine[Any, Any, T]],
        *,
        retries: int = 0,
        key: str = "",
        **attributes: str,
    ) -> T:
        """Like `call`, for a function whose result is awaited."""
        blocking: Callable[[ServiceInstance], T] = awaited(function)
        return await run(lambda: self.call(blocking, retries=retries, key=key, **attributes))

    @contextlib.contextmanager
    def use(self, *, key: str = "", **attributes: str) -> Iterator[ServiceInstance]:
        """Choose an instance for one call, which the body of the `with` block makes.  If the body
        raises one of `failures`, the instance has failed.

        Raises NoInstanceError or NotAdmittedError."""
        instance = self.begin(attributes, key=key).instance
        with self._judge(instance):
            yield instance

    def candidates(self, **attributes: str) -> list[ServiceInstance]:
        """Return the instances that a call with these attributes could go to if none had failed.
        Raises NotAdmittedError."""
        best = next(self._select().tiers(attributes), None)
        return [] if best is None else list(best.instances)

    def is_out(self, id: str) -> bool:
        """Whether the instance with this id gets no calls at present because it has failed too
        often."""
        return self._chooser.is_out(id)

    # --- for clients whose calls are no functions ---------------------------------------------

    def begin(
        self, attributes: Mapping[str, str], *, key: str = "", tried: Collection[str] = ()
    ) -> Choice:
        """Choose an instance whose id is not in `tried`, and count a call to it as in progress
        until `end`.

        The method never waits for the server.  Raises NoInstanceError or NotAdmittedError."""
        selection = self._select()
        choice = self._chooser.begin(selection.tiers(attributes), tried, key)
        if choice is None:
            raise NoInstanceError(f"{self.name}: {selection.explain(attributes)}")
        return choice

    def end(self, id: str, answered: bool | None) -> bool:
        """End a call that `begin` started, and return whether this call's failure has ejected the
        instance.  `answered` is None if the call says nothing about the instance."""
        return self._chooser.end(id, answered, self.view.instances)

    def has_others(self, attributes: Mapping[str, str], tried: Collection[str]) -> bool:
        """Whether a call with these attributes could go to an instance that is not in `tried`."""
        tiers = self._select().tiers(attributes)
        return any(id not in tried for tier in tiers for id in tier.ids)

    def find_skipped(
        self, attributes: Mapping[str, str], tried: Collection[str], attempts: int
    ) -> Collection[str]:
        """Return the ids that a retry should pass to `begin` in place of `tried`, or none.

        A call with only `attempts` left may need them all for the working instances that its routes
        like less.  It then skips all instances that the routes like as well as a tried one."""
        if not tried:
            return ()
        return self._chooser.find_skipped(self._select().tiers(attributes), tried, attempts)

    # --- steps --------------------------------------------------------------------------------

    def _on_event(self, event: Event) -> None:
        """An instance that is registered anew, or changes, is alive, whatever it was before.
        Nothing is kept of one that has gone, even if no call follows."""
        if event.instance is None:
            return
        self._chooser.forget(event.instance, is_gone=event.kind is Kind.REMOVED)
        known = self._selection
        if event.kind is Kind.REMOVED and known is not None and event.instance.id in known.view:
            self._selection = None
            if self._dubbo is not None:
                self._dubbo.forget_instances()

    def _select(self) -> Selection:
        """Raises NoInstanceError or NotAdmittedError."""
        if not self.config.was_read or not (self._dubbo is None or self._dubbo.was_read):
            raise NoInstanceError(f"{self.name}: its rules have not been read yet")
        view: Mapping[str, ServiceInstance] = self.view.instances
        known, rules, routes = self._selection, self.rules, None
        if self._dubbo is not None:
            view, routes = self._dubbo.override(view, self.me), self._dubbo.routes
        if known is None or not known.is_made_of(view, rules, routes, self.me):
            self._selection = known = Selection(view, rules, routes, self.me)
        if not known.admits_me:
            raise NotAdmittedError(f"{self.name}: its rules do not admit {self.me}")
        return known

    @contextlib.contextmanager
    def _judge(self, instance: ServiceInstance) -> Iterator[None]:
        """End the call with the block, whose error shows whether the instance has answered."""
        answered: bool | None = None
        try:
            yield
            answered = True
        except Exception as why:
            answered = not isinstance(why, self._failures)
            raise
        finally:
            self.end(instance.id, answered)
