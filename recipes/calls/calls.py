"""`Calls`: the services that a program calls, and what happens after a failure.

    with ServiceConsumer(client, "/services", "orders") as orders:
        orders.wait(timeout=10)
        calls = Calls(orders, strategy=FailOver(retries=1))

A transport asks it for each request (`start`), and sends those for other hosts unchanged.
"""

import random
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from zkpy.recipes.calls.budget import Budget
from zkpy.recipes.calls.call import Call, Service
from zkpy.recipes.calls.client import Client
from zkpy.recipes.calls.observer import Observer
from zkpy.recipes.calls.options import current
from zkpy.recipes.calls.strategy import FailOver, Strategy
from zkpy.recipes.calls.target import PORTS
from zkpy.recipes.registry import ServiceConsumer
from zkpy.recipes.shared.callbacks import refuse_async

FAILURES: Final = (502, 503, 504)
"""The statuses by which an instance, or a proxy in front of it, says that it cannot do its work.
500 is not among them, because it shows that the program runs."""


class Calls:
    """The services that a program calls by name, and what happens when a call fails.  Any number of
    threads, tasks and HTTP clients may share one object.  A call never waits for the registry."""

    def __init__(
        self,
        *services: ServiceConsumer,
        hosts: Mapping[str, ServiceConsumer] | None = None,
        strategy: Strategy | None = None,
        failures: Collection[int] = FAILURES,
        retry_share: float = 0.2,
        observers: Sequence[Observer] = (),
        tls_by_address: bool = False,
        dice: random.Random | None = None,
    ) -> None:
        """The host in a URL is the name of one of `services`, or a key of `hosts`.  `strategy`
        applies to calls for which `options` names none.  `failures` are the statuses that count as
        failures.  The budget for retries is one a second, plus the share `retry_share` of all
        calls.  With `tls_by_address`, a certificate must carry the instance's address instead of
        the service's name."""
        for each in observers:
            refuse_async(each.on_call, each.on_attempt, each.on_attempt_end, each.on_call_end)
        self._services: dict[str, Service] = {}
        for name, consumer in [*((each.name, each) for each in services), *(hosts or {}).items()]:
            host = host_of(name)
            if host in self._services and self._services[host].consumer is not consumer:
                raise ValueError(
                    f"two services have the name {host!r}: give one another name in `hosts`"
                )
            self._services[host] = Service(
                consumer,
                strategy or FailOver(),
                frozenset(failures),
                Budget(retry_share),
                tuple(observers),
                tls_by_address,
                dice or random.SystemRandom(),
            )

    def start(
        self,
        scheme: str,
        host: str,
        port: int | None,
        method: str,
        path: str,
        *,
        headers: Collection[str],
        is_replayable: bool,
        client: Client,
        request: object = None,
    ) -> Call | None:
        """The call for a request; None if its URL does not name a service. A URL with a port of its
        own names a host."""
        service = self._services.get(host.lower())
        if service is None or port not in (None, PORTS.get(scheme)):
            return None
        return Call(
            service,
            scheme,
            host,
            method,
            path,
            options=current(),
            headers=headers,
            is_replayable=is_replayable,
            client=client,
            request=request,
        )


def host_of(name: str) -> str:
    """The name as clients write it. Raises ValueError if it cannot be part of a URL."""
    if "/" in name or ":" in name:
        raise ValueError(f"{name!r} cannot be the host of a URL: give it a name in `hosts`")
    return name.lower()
