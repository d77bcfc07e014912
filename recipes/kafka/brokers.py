"""A broker's registration: the ephemeral /brokers/ids/ID, and its epoch.

    registration = BrokerRegistration(client, Broker.at(1, "h1", 9092))
    registration.start()         # SomebodyElse if another live broker has this id
    registration.epoch           # the czxid; None while it is not registered

The broker epoch grows with each registration of an id, so that a request for an earlier
registration can be told from one for the present registration (KIP-380).  After an expired session,
the broker is registered again, with a new epoch.  While the connection is SUSPENDED, the broker may
be registered or not; `epoch` stays, since a controller cannot know either.  When the session has
ended or timed out, `epoch` is None at once.  If that session turns out to be alive, the same epoch
returns: an outage of the ensemble must not make all brokers register anew.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, NoAuthError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.fields import FormatError, is_number
from zkpy.recipes.kafka.formats import Broker, decode_broker, encode_broker
from zkpy.recipes.kafka.worker import LOSSES, Worker
from zkpy.recipes.kafka.znodes import SomebodyElse, Znode, Znodes
from zkpy.recipes.locks.hold import REASONS
from zkpy.recipes.shared.aio import awaitable, nothing
from zkpy.recipes.shared.running import LEAVE_S
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import check_size

log = logging.getLogger(__name__)


class BrokerRegistration(Worker):
    """Keeps one broker registered, from `start` to `stop`."""

    def __init__(
        self,
        client: KazooClient,
        broker: Broker,
        on_epoch: Callable[[int | None], object] | None = None,
        on_rival: Callable[[int | None], object] | None = None,
    ) -> None:
        """`on_epoch` is called with each new epoch, and with None when the epoch ends.  `on_rival`
        is called with the session of another broker that has the same id, and with None when that
        broker has left.  Neither function may block, and their errors are logged."""
        super().__init__(client, f"broker {broker.broker_id}")
        now_ms = int(time.time() * 1000)
        self.broker = attrs.evolve(broker, timestamp_ms=broker.timestamp_ms or now_ms)
        check_size(encode_broker(self.broker))
        self.epoch: int | None = None
        """The epoch of the registration, or None while the broker is not registered."""
        self.rival: int | None = None
        """The session of another broker that is registered with this id."""
        self._on_epoch = self._loop.callbacks.scheduled(on_epoch or nothing)
        self._on_rival = self._loop.callbacks.scheduled(on_rival or nothing)
        self._sessions: dict[int, None] = {}
        """This broker's sessions, the present one last."""

    @property
    def path(self) -> str:
        return paths.broker(self.broker.broker_id)

    def start(self, timeout_s: float | None = None, *, patient: bool = False) -> None:
        """Register the broker, and keep it registered.  Raises SomebodyElse, and starts nothing, if
        another session has the id.

        With `patient`, the call waits until the other registration has ended.  This is for a broker
        that was restarted before its last session has expired.  After `timeout_s` seconds the call
        raises TimeoutError, but the object keeps trying until `stop`."""
        rival: int | None = None

        def is_decided() -> bool:
            nonlocal rival
            if not patient:
                rival = self.rival
            return self.epoch is not None or rival is not None

        super().start()
        try:
            with suppress(CancelledError):  # Another thread has called `stop`.
                self._loop.wait(is_decided, timeout_s)
        except asyncio.CancelledError:
            self.stop(0)
            raise
        if rival is not None:
            super().stop()
            raise SomebodyElse(self.path, rival)

    # In one step, mypy would give it the type in `Worker`, which lacks the parameters.
    _start_async = awaitable(start)
    start_async = _start_async

    def _begin(self) -> None:
        super()._begin()
        self._set_rival(None)

    def stop(self, timeout_s: float | None = LEAVE_S) -> None:
        """Stop, and delete the registration.

        If that takes longer than `timeout_s`, the registration is deleted in the background.  A
        `start` that still waits in another thread returns, too."""
        self.leave(self._deregister, timeout_s)

    def _disown(self) -> None:
        self._set_epoch(None, self.losses)

    def _deregister(self, zk: Znodes) -> None:
        self._disown()
        zk.remove_own(self.path)

    def own(self) -> dict[str, bytes]:
        return {self.path: encode_broker(self.broker)}

    def wait(self, timeout_s: float | None = None, after: int = -1) -> bool:
        """Wait until the broker is registered with an epoch above `after`.  Returns False after the
        timeout or a stop."""
        return self.wait_until(lambda: (self.epoch or -1) > after, timeout_s)

    wait_async = awaitable(wait)

    def note_session(self, session: int) -> None:
        """Name an earlier session of this broker, for example of an earlier process.  If its
        registration still exists, it is replaced."""
        self._sessions.pop(session, None)
        self._sessions[session] = None

    def step(self) -> None:
        session, losses = self.zk.session, self.losses
        if session is None:
            return
        self.note_session(session)
        earlier = [each for each in self._sessions if each != session]
        try:
            found = self.zk.create_ephemeral(self.path, encode_broker(self.broker), earlier)
            self._take(found, losses)
        except SomebodyElse as why:
            self._set_rival(why.session)
            if self.zk.read(self.path, self.wake) is None:
                self.wake()

    def _take(self, found: Znode, losses: int) -> None:
        """Note the registration, and watch it: if another client deletes it, it is created
        again."""
        self._set_rival(None)
        if self.zk.read(self.path, self.wake) is None:
            self.wake()
        else:
            self._set_epoch(found.czxid, losses)

    def on_state(self, state: State) -> None:
        if state in LOSSES:
            if self.epoch is not None:
                log.warning("%s: lost the epoch %d: %s", self.name, self.epoch, REASONS[state])
            self._set_epoch(None, self.losses)

    def _set_rival(self, session: int | None) -> None:
        with self._loop.change():
            if session == self.rival:
                return
            if session is not None:
                log.warning("%s: cannot register: %s", self.name, SomebodyElse(self.path, session))
            self.rival = session
            self._tell_at_once(self._on_rival, session)

    def _set_epoch(self, epoch: int | None, losses: int) -> None:
        """Set the epoch, unless its session has ended meanwhile, or this is stopping."""
        with self._loop.change():
            late = losses != self.losses or (epoch is not None and self.is_stopping())
            if late or epoch == self.epoch:
                return
            if epoch is not None:
                if self.epoch is not None:
                    log.warning(
                        "%s: lost the epoch %d: its znode was deleted", self.name, self.epoch
                    )
                log.info("%s: registered, epoch %d", self.name, epoch)
            self.epoch = epoch
            self._tell_at_once(self._on_epoch, epoch)


def list_brokers(zk: Znodes, watch: Callable[..., None] | None = None) -> dict[int, Broker]:
    """Return the live brokers by id, without those whose registration cannot be read."""
    found = {each: broker_at(each, node.data) for each, node in read_brokers(zk, watch).items()}
    return {broker_id: its for broker_id, its in found.items() if its is not None}


def broker_at(broker_id: int, data: bytes, stat: object = None) -> Broker | None:
    try:
        return decode_broker(broker_id, data)
    except FormatError as why:
        log.error("%s", why)
        return None


def is_kafkas(broker_id: int, data: bytes, stat: object = None) -> bool:
    """Whether one of Kafka's own brokers wrote the registration.

    Kafka's JSON has the same fields in the order of a hash table, so encoding them again gives
    other bytes.  Kafka writes nothing that cannot be decoded."""
    try:
        return encode_broker(decode_broker(broker_id, data)) != data
    except FormatError:
        return False


def read_brokers(zk: Znodes, watch: Callable[..., None] | None = None) -> dict[int, Znode]:
    """The registrations of all live brokers by id, without those that an ACL hides."""
    ids = broker_ids(zk, watch)
    try:
        found = zk.read_all(map(paths.broker, ids))
    except NoAuthError:
        found = {}
        for path in map(paths.broker, ids):
            try:
                found[path] = zk.read(path)
            except NoAuthError as why:
                log.warning("%s cannot be read, and is left out: %r", path, why)
    read = {each: found.get(paths.broker(each)) for each in ids}
    return {broker_id: node for broker_id, node in read.items() if node is not None}


def broker_ids(zk: Znodes, watch: Callable[..., None] | None) -> list[int]:
    return sorted(int(name) for name in zk.children(paths.BROKER_IDS, watch) if is_number(name))
