"""The controller: the elected broker that chooses the leader of each partition.

    controller = Controller(client, broker_id=1)
    controller.start()                       # takes part in elections until `stop`
    controller.epoch                         # None unless it is the controller

This module holds the election; `active.py` does the work of an elected controller.

**Election**, as in Kafka since 2.x: one transaction creates the ephemeral /controller and raises
/controller_epoch, if it has the expected version.  **Fencing**: every write of a controller is a
transaction that checks that version, so a deposed controller's write fails, however late it comes.
Here the transaction also checks that /controller exists, so that nothing is written between the end
of a controller's session and the next election.

While the connection is SUSPENDED, the controller's data may be outdated; the server then refuses
decisions that are based on old versions.  After the end of its session, or a refused check, it is
not the controller any more: it forgets its data, and takes part in the next election.  A controller
that cannot work resigns, and stays out of the election for a pause, so that another one can win.

Orders to brokers (leaders, replicas to stop and to delete) belong to Kafka's protocol between
brokers, not to ZooKeeper's: `tell` gets these orders, `report_deleted` takes the answers.  Without
`tell`, each replica counts as deleted as soon as the order is given.
"""

import logging
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import (
    BadVersionError,
    CancelledError,
    ConnectionClosedError,
    NoAuthError,
    NodeExistsError,
    NotReadOnlyCallError,
)
from kazoo.retry import InterruptedError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import broker_ids, is_kafkas
from zkpy.recipes.kafka.controller.active import (
    ActiveController,
    Asked,
    ControllerMoved,
    NotController,
    Term,
)
from zkpy.recipes.kafka.controller.courier import Tell
from zkpy.recipes.kafka.controller.setbacks import LONGEST_PAUSE_S
from zkpy.recipes.kafka.fields import dump_number
from zkpy.recipes.kafka.formats import decode_controller, decode_epoch, encode_controller
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import prepare
from zkpy.recipes.kafka.worker import Worker
from zkpy.recipes.kafka.znodes import Znode, Znodes
from zkpy.recipes.locks.hold import REASONS
from zkpy.recipes.shared.children import Followed
from zkpy.recipes.shared.running import LEAVE_S
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import UNKNOWN_OUTCOME, first_error, raise_first

log = logging.getLogger(__name__)

FIRST_EPOCH: Final = 0
PATIENCE_S: Final = 5.0
"""How long a controller stays in office while all its work fails.  The time doubles with each
resignation, since the other candidates may fail alike."""
CALM_S, LONGEST_CALM_S = 0.0003, 0.3
"""The wait after a topic's znode was written, for each of its partitions and at most.  The end of
each move rewrites that znode, so the controller lets the ends of further moves gather."""
INTERRUPTIONS: Final = (
    *UNKNOWN_OUTCOME,
    CancelledError,
    ConnectionClosedError,
    InterruptedError,
    NotReadOnlyCallError,
)
"""The errors that only a stop or the connection causes."""


class Controller(Worker):
    """Takes part in elections, and does a controller's work while it is elected."""

    def __init__(
        self,
        client: KazooClient,
        broker_id: int,
        *,
        tell: Tell | None = None,
        unclean: bool = False,
    ) -> None:
        """`tell` is called in this object's own thread with a list of orders for brokers.  If it
        raises, it gets these orders again.  With `unclean`, a replica that is not in sync may
        become the leader, unless the topic has a setting of its own.

        Without `tell`, a controller cannot give orders to Kafka's own brokers, so it leaves the
        election to them while one of them is registered."""
        super().__init__(client, f"controller {broker_id}")
        self.broker_id = broker_id
        self.active: ActiveController | None = None
        self._tell = None if tell is None else self._loop.callbacks.awaited(tell)
        self._unclean = unclean
        self._prepared = False
        self._brokers = Followed(client, self.wake, paths.broker, is_kafkas, skips=(NoAuthError,))
        """For each registration, whether one of Kafka's own brokers wrote it."""
        self._kafkas: list[int] = []
        """Kafka's own brokers, to which it leaves the election."""
        self._tried: Term | None = None
        """The last term that it tried to win; the answer may have been lost."""
        self._node = b""
        """The data of /controller for that term."""
        self._is_resigning = False
        """Whether the delete of a resignation has failed, and has to be repeated."""
        self._defeats = 0
        """How often it had to resign since it last worked without an error."""
        self._defeat: BaseException | None = None
        self._stands_at = 0.0
        """The time until which it stays out of the election after the last defeat."""
        self._lock = threading.Lock()
        self._noted: dict[str, None] = {}
        """Paths to read again, in the order in which their watches fired."""
        self._asked: list[tuple[Callable[[ActiveController], Any], Future[Any]]] = []

    @property
    def epoch(self) -> int | None:
        """The epoch of this controller while it is elected, and otherwise None.  It is also None
        while no connection confirms the session, so it ends before the session can expire."""
        active = self.active
        if active is None or self.is_stopping() or not self._loop.session.confirms:
            return None
        return active.term.epoch if active.term.session == self.zk.session else None

    @property
    def failure(self) -> BaseException | None:
        """The latest error that holds up a partition or an order, or that made this controller
        resign.  None while all is well."""
        active = self.active
        return super().failure or (active.setbacks.error if active else self._defeat)

    # Requests to the controller.  Each returns a Future, which fails with NotController.  Without a
    # connection it waits for one, since only the server knows the controller.

    def shut_down(
        self, broker: int, broker_epoch: int | None = None
    ) -> Future[list[TopicPartition]]:
        """Move leadership away from a broker that is about to stop.  The result lists the
        partitions that the broker still leads.

        The future fails with StaleBroker if the broker has registered again since
        `broker_epoch`."""
        return self._ask(lambda active: active.shut_down(broker, broker_epoch))

    def elect_unclean(self, partitions: Iterable[TopicPartition]) -> Future[None]:
        """Elect a replica that is not in sync, in those of the partitions that have no leader now.
        Records may be lost.  The permission does not hold for a later failure.

        The future fails with ValueError if an error holds up one of the partitions."""
        wanted = list(partitions)
        return self._ask(lambda active: active.elect_unclean(wanted))

    def report_deleted(
        self, where: TopicPartition, broker: int, *, failed: bool = False
    ) -> Future[None]:
        """Report a broker's answer to an order to delete a replica.  Each order needs one
        report.  With `failed`, the order is given again after a pause."""
        return self._ask(lambda active: active.replica_deleted(where, broker, failed))

    def resign(self) -> Future[None]:
        """Resign as controller; this broker may win the next election."""
        return self._ask(lambda active: active.give_up())

    def _ask(self, what: Callable[[ActiveController], Any]) -> Future[Any]:
        answer: Future[Any] = Future()
        # A task that awaits it may be cancelled, but the answer must still find a place.
        answer.set_running_or_notify_cancel()
        with self._lock:
            self._asked.append((what, answer))
        self.wake()
        if self.is_stopping():
            self._refuse(self._take_news()[1])
        return answer

    def own(self) -> dict[str, bytes]:
        return {paths.CONTROLLER: self._node} if self._node else {}

    def _forget(self) -> None:
        self._brokers.forget()

    def on_stop(self) -> None:
        self._refuse(self._take_news()[1])  # the loop does not answer any more

    # The loop.

    def note(self, path: str) -> None:
        """A watch's callback: read `path` again in the next step."""
        with self._lock:
            self._noted[path] = None
        self.wake()

    def step(self) -> float | None:
        session = self.zk.session
        if session is None:
            return None
        if self.active is not None and self.active.term.session != session:
            self._leave("its session has ended")
        pause_s = self._stands_at - time.monotonic()
        try:
            if self._is_resigning:
                self._finish_resignation()
            if self.active is None and pause_s > 0:
                self._vacate(self.zk)
                return pause_s
            if self.active is None:
                self._join_election(session)
            if self.active is not None:
                self._work(self.active)
        except ControllerMoved as why:
            self._leave(str(why))
            self.wake()
        except Exception as why:
            if self.active is not None and self.active.has_resigned:
                self._is_resigning = True
            if self.active is None or isinstance(why, INTERRUPTIONS):
                self._leave("a step failed, so its data may be incomplete")
                raise
            self._admit_defeat(why, min(self.PAUSE_S * (self._defeats + 1), LONGEST_PAUSE_S))
        finally:
            if self.active is None:
                self._refuse(self._take_news()[1])
        active = self.active
        return active.setbacks.pause_s if active else None

    def stop(self, timeout_s: float | None = LEAVE_S) -> None:
        """Stop being a candidate, and resign if this broker is the controller.  If that takes
        longer than `timeout_s`, it resigns in the background."""
        self.leave(self._vacate, timeout_s)

    def _disown(self) -> None:
        self.active = None

    def _vacate(self, zk: Znodes) -> None:
        """Delete /controller if it is ours.  The sync shows an election that was won although the
        answer was lost."""
        self.active = None
        if self._tried is None:
            return
        zk.sync(paths.CONTROLLER)
        found = zk.read(paths.CONTROLLER)
        if found is not None and decode_controller(found.data) == self.broker_id:
            zk.remove_own(paths.CONTROLLER)
        self._tried = None

    def _finish_resignation(self) -> None:
        """Otherwise the next election would find our /controller, and resume the old term."""
        try:
            self._vacate(self.zk)
        except NoAuthError as why:
            log.warning("%s: an ACL forbids its resignation: %r", self.name, why)
        self._is_resigning = False

    def _work(self, active: ActiveController) -> None:
        if active.rewritten and paths.BROKER_IDS not in self._noted:
            self._loop.settle(min(CALM_S * active.rewritten, LONGEST_CALM_S))
        noted, asked = self._take_news()
        try:
            active.work(noted, asked)
        finally:
            self._refuse(asked)
        if active.is_stuck(PATIENCE_S * 2**self._defeats):
            self._admit_defeat(active.setbacks.error, self.PAUSE_S)
        elif active.setbacks.error is None:
            self._defeats, self._defeat = 0, None

    def _admit_defeat(self, why: BaseException | None, pause_s: float) -> None:
        """End the term; the next step deletes /controller."""
        if repr(why) != repr(self._defeat):
            log.error("%s: resigning, since it cannot work: %r", self.name, why, exc_info=why)
        self._defeats, self._defeat = self._defeats + 1, why
        self._stands_at = time.monotonic() + pause_s
        self.active = None
        self.wake()

    def _refuse(self, asked: Asked) -> None:
        """Refuse the requests that have no answer yet."""
        for _, answer in asked:
            if not answer.done():
                answer.set_exception(
                    NotController(f"broker {self.broker_id} is not the controller")
                )

    def _take_news(self) -> tuple[list[str], Asked]:
        with self._lock:
            noted, self._noted = list(self._noted), {}
            asked, self._asked = self._asked, []
        return noted, asked

    def _leave(self, why: str) -> None:
        active, self.active = self.active, None
        if active is None or active.has_resigned or self.is_stopping():
            log.info("%s: not the controller any more: %s", self.name, why)
        else:
            log.warning("%s: lost the term of epoch %d: %s", self.name, active.term.epoch, why)

    def on_state(self, state: State) -> None:
        if state is State.TIMED_OUT and self.active is not None:
            log.warning("%s: may have lost its term: %s", self.name, REASONS[state])

    def _join_election(self, session: int) -> None:
        """Try to be elected; if there is a controller, a watch reports its end."""
        if not self._prepared:
            try:
                prepare(self.zk)
            except NoAuthError as why:
                log.warning("%s: an ACL protects one of Kafka's own znodes: %r", self.name, why)
            self._prepared = True
        if self._gives_way():
            # After a step that failed, /controller may be ours, and would keep all others out.
            self._vacate(self.zk)
            return
        found = self.zk.read(paths.CONTROLLER, self.wake)
        term = self._find_term(found) if found else self._try(session)
        if term is not None:
            log.info("%s: elected, epoch %d", self.name, term.epoch)
            with self._lock:
                self._noted.clear()
            self.active = ActiveController(self.zk, term, self.note, self._tell, self._unclean)
            self.active.take()

    def _gives_way(self) -> bool:
        """Whether there are brokers of Kafka itself, and no `tell` to give them orders."""
        kafkas = []
        if self._tell is None:
            found = self.zk.follow(self._brokers, broker_ids(self.zk, self.wake))
            kafkas = [each for each in found if found[each]]
        if kafkas and kafkas != self._kafkas:
            log.warning(
                "%s: leaving the election to Kafka's own brokers %s, since it cannot send them"
                " orders; pass `tell` to control them",
                self.name,
                kafkas,
            )
        self._kafkas = kafkas
        return bool(kafkas)

    def _find_term(self, found: Znode) -> Term | None:
        """Our term, if /controller is ours: we tried for this epoch, and our session owns the
        znode.

        Only the znode shows the session: a new one may have begun between two of our requests,
        without notice."""
        tried = self._tried
        ours = decode_controller(found.data) == self.broker_id
        if tried is None or not ours or found.owner != self.zk.session:
            return None
        epoch = self.zk.read(paths.CONTROLLER_EPOCH)
        same = epoch is not None and decode_epoch(epoch.data) == tried.epoch
        return attrs.evolve(tried, session=found.owner) if same else None

    def _try(self, session: int) -> Term | None:
        epoch = self._read_epoch()
        term = Term(self.broker_id, decode_epoch(epoch.data) + 1, epoch.version + 1, session)
        self._tried = term
        self._node = encode_controller(self.broker_id, int(time.time() * 1000))
        transaction = self.zk.transaction()
        transaction.create(paths.CONTROLLER, self._node, ephemeral=True)
        transaction.set_data(paths.CONTROLLER_EPOCH, dump_number(term.epoch), epoch.version)
        why = first_error(self.zk.commit(transaction))
        if why is not None and not isinstance(why, NodeExistsError | BadVersionError):
            raise why
        found = self.zk.read(paths.CONTROLLER)
        won = self._find_term(found) if found is not None and why is None else None
        if won is None:
            raise ControllerMoved("another broker was elected")
        return won

    def _read_epoch(self) -> Znode:
        while (found := self.zk.read(paths.CONTROLLER_EPOCH)) is None:
            transaction = self.zk.transaction()
            transaction.create(paths.CONTROLLER_EPOCH, dump_number(FIRST_EPOCH))
            raise_first(self.zk.commit(transaction), but=(NodeExistsError,))
        return found
