"""The lines of the audit log for the requests of Consul's clients.

A line names keys, sessions, services and nodes, and never a value or a token.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import attrs

from zkpy.base.audit_lines import FAILURE, SUCCESS, UNKNOWN, Pair, audit_line, key_text
from zkpy.base.web import Response
from zkpy.consul import kv
from zkpy.consul.catalog.definitions import Fields, read_json
from zkpy.consul.errors import Refusal
from zkpy.consul.routes import Route, Rule
from zkpy.replica.zookeeper.audit import show_users
from zkpy.server.consul.callers import Call
from zkpy.wire.consul import ConsulResponse, Operation, Verb

HEARTBEATS: Final = tuple(f"registrations.{name}" for name in ("succeed", "warn", "fail", "update"))
"""Most heartbeats change nothing.  If one changes a status, the check's znode gets a line."""
_NAMES: Final = ("Node", "Name", "ID", "ServiceID", "CheckID")
"""The fields of a registration that say what it is about."""


def is_registration(route: Route) -> bool:
    return route.rule is Rule.WRITE_SERVICES and route.name not in HEARTBEATS


@attrs.frozen
class ConsulAudit:
    _write: Callable[[str], None]

    async def change_keys(
        self, call: Call | None, operations: Sequence[Operation], work: Awaitable[ConsulResponse]
    ) -> ConsulResponse:
        """Await the work, and write a line for each operation that changes something.  `call` is
        None if the server itself ends a session."""
        result = UNKNOWN
        try:
            response = await work
            result = FAILURE if response.errors else SUCCESS
            return response
        except Refusal as refusal:
            result = _result_of(refusal.status)
            raise
        finally:
            for each in operations:
                if each.verb not in kv.READS:
                    self._tell(call, [*_describe_operation(each)], result)

    async def register(self, call: Call, work: Response | Awaitable[Response]) -> Response:
        """Await the work, and write one line."""
        result = UNKNOWN
        try:
            response = work if isinstance(work, Response) else await work
            result = _result_of(response.status)
            return response
        except Refusal as refusal:
            result = _result_of(refusal.status)
            raise
        finally:
            self._tell(call, [*_describe_registration(call)], result)

    def _tell(self, call: Call | None, what: list[Pair], result: str) -> None:
        who = [("user", show_users(call.identities)), ("ip", call.request.host)] if call else []
        self._write(audit_line([("protocol", "consul"), *who, *what, ("result", result)]))


def _result_of(status: int) -> str:
    """After an error of the server, such as a lost leader, the change may have been made."""
    return SUCCESS if status == 200 else FAILURE if status < 500 else UNKNOWN


def _describe_operation(operation: Operation) -> Iterator[Pair]:
    yield "operation", Verb(operation.verb).name.lower().replace("_", "-")
    if operation.key or operation.verb == Verb.DELETE_TREE:
        yield "key", key_text(operation.key)
    if operation.session:
        yield "session", operation.session


def _describe_registration(call: Call) -> Iterator[Pair]:
    yield "operation", call.route.path.removeprefix("/v1/").rstrip("/")
    if call.rest:
        yield "id", call.rest
    if "enable" in call.query.parameters:
        yield "enable", call.query.first("enable")
    with suppress(Refusal):  # the request has no body, or has failed because of its body
        fields = Fields(read_json(call.request.body), "the registration")
        for name in _NAMES:  # a route ignores the fields of other routes, whatever their type
            if isinstance(value := fields.get(name), str) and value:
                yield name.lower(), value
        if fields.get("Service"):
            yield "service", Fields(fields.get("Service"), "Service").text("Service")
