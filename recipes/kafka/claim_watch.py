"""`ClaimWatch`: tells a consumer that another client has deleted one of its owner znodes.

It works in kazoo's threads, since the consumer's own thread may be in a long callback.
"""

from collections.abc import Callable, Iterable
from typing import Any

from kazoo.client import KazooClient
from kazoo.protocol.states import EventType, WatchedEvent

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.paths import TopicPartition


class ClaimWatch:
    def __init__(
        self,
        client: KazooClient,
        group: str,
        on_gone: Callable[[TopicPartition], None],
        wake: Callable[[], None],
    ) -> None:
        """`wake` asks for another call of `watch`."""
        self._client, self._group, self._on_gone, self._wake = client, group, on_gone, wake
        self._tickets: dict[TopicPartition, object] = {}
        """One object for each watch, so that a late event does not count for a later claim."""

    def watch(self, partitions: Iterable[TopicPartition], session: int) -> None:
        """Check and watch the claims that have no watch yet.  This does not wait for answers."""
        for where in partitions:
            if where not in self._tickets:
                self._ask(where, session)

    def forget(self, partitions: Iterable[TopicPartition]) -> None:
        for where in partitions:
            self._tickets.pop(where, None)

    def _ask(self, where: TopicPartition, session: int) -> None:
        ticket = self._tickets[where] = object()

        def end(*, is_gone: bool) -> None:
            if self._tickets.get(where) is ticket:
                self.forget([where])
                if is_gone:
                    self._on_gone(where)
                self._wake()

        def on_event(event: WatchedEvent) -> None:
            end(is_gone=event.type == EventType.DELETED)

        def on_answer(answer: Any) -> None:
            if answer.successful() and (not answer.value or answer.value.ephemeralOwner != session):
                end(is_gone=True)

        self._client.exists_async(paths.owner(self._group, where), on_event).rawlink(on_answer)
