"""`Courier`: passes orders to the program's `tell`, and finds the orders for which it raises."""

import time
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Final

import attrs

from zkpy.recipes.kafka.controller.orders import Replica
from zkpy.recipes.kafka.controller.steps import LeaderAndIsr, Order
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.shared.listeners import CALLBACK_ERRORS

Tell = Callable[[Sequence[Order]], object]
SEARCH_S: Final = 1.0
"""How long a broker's failed orders are tried one by one.  Each call may wait for a timeout."""


class Courier:
    def __init__(self, tell: Tell) -> None:
        self._tell = tell
        self.is_failing = False
        """Whether the last delivery got no order through."""
        self.delivered: dict[int, TopicPartition] = {}
        """For each broker, the last partition whose state it has got."""

    def deliver(self, orders: Sequence[Order]) -> dict[Replica, BaseException]:
        """Try all orders at once, then those of each broker, then those of each replica.  Returns
        the errors by replica, first those that were not tried alone: they go first next time."""
        self.is_failing = True
        if (why := self._try(orders)) is None:
            return {}
        brokers = split(orders)
        failed: dict[Replica, BaseException] = {}
        for broker, its in brokers.items():
            its_why = self._try(list(chain(*its.values()))) if len(brokers) > 1 else why
            if its_why is not None:
                found = self._search(its, its_why)
                failed |= {Replica(where, broker): error for where, error in found.items()}
        return failed

    def _search(
        self, orders: dict[TopicPartition, list[Order]], why: BaseException
    ) -> dict[TopicPartition, BaseException]:
        untried, failed = dict.fromkeys(orders, why), {}
        end = time.monotonic() + SEARCH_S
        for where, its in orders.items():
            if len(orders) == 1 or time.monotonic() > end:
                break
            del untried[where]
            if (error := self._try(its)) is not None:
                failed[where] = error
        return untried | failed

    def _try(self, orders: Sequence[Order]) -> BaseException | None:
        try:
            self._tell(list(orders))
        except CALLBACK_ERRORS as why:
            return why
        self.is_failing = False
        for each in orders:
            if isinstance(each, LeaderAndIsr):
                self.delivered |= dict.fromkeys(each.brokers, each.where)
        return None


def split(orders: Sequence[Order]) -> dict[int, dict[TopicPartition, list[Order]]]:
    """The orders by broker and partition, each for one broker."""
    found: dict[int, dict[TopicPartition, list[Order]]] = {}
    for order in orders:
        singles: dict[int, Order]
        if isinstance(order, LeaderAndIsr):
            singles = {each: attrs.evolve(order, brokers=(each,)) for each in order.brokers}
        else:
            singles = {order.broker: order}
        for broker, single in singles.items():
            found.setdefault(broker, {}).setdefault(order.where, []).append(single)
    return found
