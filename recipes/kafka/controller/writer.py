"""`Writer`: the transactions of a controller.

Every transaction is fenced with the controller's epoch, and raises ControllerMoved once there is
another controller.  No transaction is repeated: the caller gets the error, and reads again.
"""

from collections.abc import Sequence
from typing import Any, Final

import attrs
from kazoo.client import TransactionRequest
from kazoo.exceptions import (
    BadVersionError,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
)

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.controller.steps import DropTopic, PutState, Writes, add_write, path_of
from zkpy.recipes.kafka.topics import MOST_BYTES, TopicError
from zkpy.recipes.kafka.znodes import MOST_OPERATIONS, UNKNOWN_OUTCOME, Znodes, chunks
from zkpy.recipes.shared.wait import first_error

CHECKS: Final = 2
"""The number of checks at the head of each transaction."""
ANY_VERSION: Final = -1
RACES: Final = (BadVersionError, NoNodeError, NodeExistsError, NotEmptyError, *UNKNOWN_OUTCOME)
"""Errors after which the known data may be outdated: read again, and decide again."""


class ControllerMoved(Exception):
    """Another broker is the controller, or will be."""


@attrs.frozen
class Failure:
    """Why a transaction is not certainly committed, and the znode that this concerns."""

    path: str
    why: Exception


@attrs.frozen
class Sent:
    answer: Any
    concerns: Sequence[str]
    """For each operation behind the checks, the znode that its error concerns."""


@attrs.frozen
class Writer:
    zk: Znodes
    epoch_version: int

    def write_all(self, steps: Sequence[Writes]) -> list[Failure | None]:
        """Write all steps at once.  Returns None for each step that is committed."""
        denied = self._make_room(steps)
        sent = [denied.get(path_of(step[0])) or self._write(step) for step in steps]
        return [self._outcome(each) if isinstance(each, Sent) else each for each in sent]

    def delete(self, names: Sequence[str], concerns: str) -> Failure | None:
        return self._delete(self._fenced(), names, concerns)

    def _delete(
        self, transaction: TransactionRequest, names: Sequence[str], concerns: str
    ) -> Failure | None:
        for name in names:
            transaction.delete(name)
        count = len(transaction.operations) - CHECKS
        return self._outcome(Sent(transaction.commit_async(), [concerns] * count))

    def _fenced(self) -> TransactionRequest:
        transaction = self.zk.transaction()
        transaction.check(paths.CONTROLLER_EPOCH, self.epoch_version)
        transaction.check(paths.CONTROLLER, 0)
        return transaction

    def _outcome(self, sent: Sent) -> Failure | None:
        try:
            results = list(self.zk.call(lambda: sent.answer))
        except (*UNKNOWN_OUTCOME, NoAuthError) as lost:
            return Failure(sent.concerns[-1], lost)
        why = first_error(results)
        if why is None:
            return None
        place = results.index(why) - CHECKS
        if place >= 0:
            return Failure(sent.concerns[place], why)
        if isinstance(why, BadVersionError | NoNodeError):
            raise ControllerMoved("the server refused a write: there is another controller")
        raise why

    def _make_room(self, steps: Sequence[Writes]) -> dict[str, Failure]:
        """Create the parents of new states.  Returns the failures, by the path of the state."""
        new = [w.where for step in steps for w in step if isinstance(w, PutState) and w.is_new]
        parents = {each: (paths.partitions(each.topic), paths.partition(each)) for each in new}
        sent = []
        for path in dict.fromkeys(path for both in parents.values() for path in both):
            transaction = self._fenced()
            transaction.create(path, b"")
            sent.append(Sent(transaction.commit_async(), [path]))
        failures = filter(None, map(self._outcome, sent))
        errors = {each.path: each.why for each in failures if not isinstance(each.why, RACES)}
        return {
            paths.state(where): Failure(paths.state(where), errors[path])
            for where, both in parents.items()
            for path in both
            if path in errors
        }

    def _write(self, step: Writes) -> Sent | Failure | None:
        if isinstance(step[0], DropTopic):
            return self._drop_topic(step[0])
        transaction, concerns = self._fenced(), []
        for write in step:
            before = len(transaction.operations)
            try:
                add_write(transaction, write)
            except ValueError as why:  # A topic of a later version can be read, but not written.
                return Failure(path_of(write), why)
            concerns += [path_of(write)] * (len(transaction.operations) - before)
        # A server closes the connection after a larger request, and so fails all other steps.
        if (size := len(getattr(transaction.operations[-1], "data", b""))) > MOST_BYTES:
            return Failure(concerns[-1], TopicError(f"{size} bytes, at most {MOST_BYTES} fit"))
        return Sent(transaction.commit_async(), concerns)

    def _drop_topic(self, drop: DropTopic) -> Failure | None:
        """Delete a topic: first the znodes below it; at last, in one transaction, the topic itself,
        its configuration and the request.

        If the controller dies on the way, the request remains for the next one.  If the answer to
        the last transaction is lost, a client may create the topic again before the controller
        knows of the deletion: so each transaction checks that the request still exists.
        """
        topic, request = paths.topic(drop.name), paths.delete_topic(drop.name)
        config = paths.config("topics", drop.name)
        try:
            found = self.zk.read_all([topic, config])
            below = self._below(topic)
        except NoAuthError as why:
            return Failure(request, why)
        if (node := found[topic]) is None or node.czxid != drop.czxid:
            return Failure(request, NoNodeError(topic))
        last = [topic, request] if found[config] is None else [topic, config, request]
        for part in (*chunks(below, MOST_OPERATIONS), last):
            transaction = self._fenced()
            transaction.check(topic, drop.version)
            transaction.check(request, ANY_VERSION)
            if failure := self._delete(transaction, part, request):
                return failure
        return None

    def _below(self, path: str) -> list[str]:
        """All descendants, children before their parents."""
        found: list[str] = []
        level = [path]
        while level:
            asked = {each: self.zk.client.get_children_async(each) for each in level}
            level = [f"{path}/{name}" for path in asked for name in self._names(path, asked[path])]
            found += level
        return found[::-1]

    def _names(self, path: str, answer: Any) -> list[str]:
        try:
            return list(self.zk.call(lambda: answer))
        except RACES:
            return self.zk.children(path)
