"""`Telemetry` reports metrics and traces of calls, with OpenTelemetry's API and conventions.

    calls = Calls(orders, observers=[Telemetry()])

The instrumentation of httpx would add the same again, so it is off during an attempt. Those of
requests and aiohttp see the call from outside: docs/guides/programs/calls.md says how to exclude
services there.
"""

from contextvars import Token
from typing import Final

import attrs
from opentelemetry import context, propagate, trace
from opentelemetry.context import _SUPPRESS_HTTP_INSTRUMENTATION_KEY as OFF_FOR_HTTP
from opentelemetry.context import _SUPPRESS_INSTRUMENTATION_KEY as OFF
from opentelemetry.context import Context
from opentelemetry.metrics import Counter, MeterProvider, get_meter
from opentelemetry.trace import Span, SpanKind, StatusCode, TracerProvider, get_tracer

from zkpy.recipes.calls.call import Attempt, Call
from zkpy.recipes.calls.observer import Observer
from zkpy.recipes.calls.target import NotHttpError, Target

BUCKETS: Final = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10)
"""In seconds, as the conventions advise."""
METHODS: Final = frozenset("CONNECT DELETE GET HEAD OPTIONS PATCH POST PUT QUERY TRACE".split())
"""Others are one in metrics, so that their number is bounded."""
SERVICE: Final = "server.service.name"
SERVICE_BEFORE: Final = "service.peer.name"
"""What the conventions called it before: dashboards and alerts may ask for it."""
METHOD: Final = "http.request.method"
ERROR: Final = "error.type"
Attributes = dict[str, str | int]


def named(service: str) -> Attributes:
    """The attributes that name a service."""
    return {SERVICE: service, SERVICE_BEFORE: service}


@attrs.frozen
class Place:
    """Where an attempt goes."""

    service: str
    target: Target | None = None

    @property
    def attributes(self) -> Attributes:
        found = named(self.service)
        if self.target is not None:
            found |= {"server.address": self.target.host, "server.port": self.target.port}
        return found


@attrs.frozen
class Open:
    """An attempt under way."""

    span: Span
    token: Token[Context]
    place: Place


class Telemetry(Observer):
    """Reports metrics and traces of calls to OpenTelemetry.  Any number of `Calls` may share one
    object.

    Each attempt is a span, with the instance (`zkpy.calls.instance`) and why it was chosen
    (`zkpy.calls.reason`: balanced, trial, all failed).  It is also one value of
    `http.client.request.duration`, with the attributes `server.service.name`, `service.peer.name`
    (its earlier name), `server.address`, `server.port`, the method, the status and `error.type`.

    `zkpy.calls.retries` counts the attempts after the first one of a call, `zkpy.calls.ejections`
    the failures that took an instance out, and `zkpy.calls.no_instance` the attempts that found no
    instance."""

    def __init__(
        self,
        tracer_provider: TracerProvider | None = None,
        meter_provider: MeterProvider | None = None,
    ) -> None:
        """Without arguments, it uses the program's global providers."""
        self._tracer = get_tracer(__name__, tracer_provider=tracer_provider)
        meter = get_meter(__name__, meter_provider=meter_provider)
        self._duration = meter.create_histogram(
            "http.client.request.duration",
            "s",
            "Duration of HTTP client requests.",
            explicit_bucket_boundaries_advisory=BUCKETS,
        )
        self._retries = meter.create_counter(
            "zkpy.calls.retries", "{retry}", "Attempts after the first one of a call."
        )
        self._ejections = meter.create_counter(
            "zkpy.calls.ejections", "{ejection}", "Failures that took an instance out for a while."
        )
        self._no_instance = meter.create_counter(
            "zkpy.calls.no_instance", "{attempt}", "Attempts that found no instance to call."
        )
        self._shown: set[Place] = set()
        self._roots: dict[Call, Span] = {}
        self._open: dict[Attempt, Open] = {}

    def on_call(self, call: Call) -> None:
        if context.get_value(OFF):
            return
        self._show(Place(call.service), self._retries, self._no_instance)
        if not trace.get_current_span().get_span_context().is_valid:
            # Without it, each attempt would start a trace of its own.
            name = f"{method_of(call)} {call.service}"
            self._roots[call] = self._tracer.start_span(name, attributes=named(call.service))

    def on_attempt(self, attempt: Attempt) -> None:
        # An exporter may find its collector through the registry. Traces of that would never end.
        if context.get_value(OFF):
            return
        call, place = attempt.call, place_of(attempt)
        self._show(place, self._ejections)
        root = self._roots.get(call)
        outside = None if root is None else trace.set_span_in_context(root)
        span = self._tracer.start_span(
            method_of(call), outside, SpanKind.CLIENT, place.attributes | details_of(attempt, place)
        )
        inside = context.set_value(OFF_FOR_HTTP, True, trace.set_span_in_context(span, outside))
        propagate.inject(attempt.headers, inside)
        self._open[attempt] = Open(span, context.attach(inside), place)

    def on_attempt_end(self, attempt: Attempt) -> None:
        ended = self._open.pop(attempt, None)
        if ended is None:
            return
        # The context still has the span, which the value's exemplar names.
        self._measure(attempt, ended.place)
        context.detach(ended.token)
        if attempt.status is not None:
            ended.span.set_attribute("http.response.status_code", attempt.status)
        if attempt.error is not None:
            ended.span.record_exception(attempt.error)
        end(ended.span, attempt)

    def on_call_end(self, call: Call) -> None:
        root = self._roots.pop(call, None)
        if root is not None:
            end(root, call.attempts[-1])

    def _show(self, place: Place, *counters: Counter) -> None:
        """Begin these with 0. Prometheus sees a counter grow only if it has seen it before."""
        if place not in self._shown:
            self._shown.add(place)
            for counter in counters:
                counter.add(0, place.attributes)

    def _measure(self, attempt: Attempt, place: Place) -> None:
        service = named(attempt.call.service)
        if attempt.number > 1:
            self._retries.add(1, service)
        if attempt.choice is None:
            self._no_instance.add(1, service)
            return
        if attempt.ejected:
            self._ejections.add(1, place.attributes)
        found = place.attributes | {METHOD: known_method(attempt.call)}
        if attempt.status is not None:
            found["http.response.status_code"] = attempt.status
        if error := error_of(attempt):
            found[ERROR] = error
        self._duration.record(attempt.duration, found)


def end(span: Span, last: Attempt) -> None:
    if error := error_of(last):
        span.set_attribute(ERROR, error)
        span.set_status(StatusCode.ERROR, str(last.error or ""))
    span.end()


def known_method(call: Call) -> str:
    return call.method if call.method in METHODS else "_OTHER"


def method_of(call: Call) -> str:
    """The method in the name of a span."""
    return call.method if call.method in METHODS else "HTTP"


def place_of(attempt: Attempt) -> Place:
    service = attempt.call.service
    try:
        return Place(service, None if attempt.choice is None else attempt.target)
    except NotHttpError:
        return Place(service)


def details_of(attempt: Attempt, place: Place) -> Attributes:
    """What the span of an attempt says beyond its place."""
    call = attempt.call
    found: Attributes = {METHOD: known_method(call)}
    if call.method not in METHODS:
        found["http.request.method_original"] = call.method
    if attempt.number > 1:
        found["http.request.resend_count"] = attempt.number - 1
    if place.target is not None:
        found["url.full"] = f"{place.target.url}{call.path}"
    if attempt.choice is not None:
        found["zkpy.calls.instance"] = attempt.instance.id
        found["zkpy.calls.reason"] = attempt.choice.reason.value
    return found


def error_of(attempt: Attempt) -> str:
    """The kind of error, as the conventions name it; empty if there is none."""
    if attempt.error is not None:
        return type(attempt.error).__qualname__
    return str(attempt.status) if attempt.status is not None and attempt.status >= 400 else ""


__all__ = ["Telemetry"]
