"""Edits of a registration.  Each gets the registration as it is stored, or None if there is none,
and returns it as it is to be."""

from collections.abc import Callable

import attrs

from zkpy.consul.catalog.definitions import CHECKS_MAX, Check, Service
from zkpy.consul.errors import bad_request

Edit = Callable[[Service | None], Service | None]


def keep(before: Service | None) -> Service | None:
    return before


def remove(before: Service | None) -> None:
    return None


def renew(before: Service, asked: Service, *, replaces: bool) -> Service:
    """A service is registered again.  Its checks keep their status, because many clients register
    again and again.  Checks that the request does not name stay, unless it `replaces` them."""
    checks = {} if replaces else {check.id: check for check in before.checks}
    for check in asked.checks:
        known = before.check(check.id)
        if known is not None and known.kind == check.kind:
            check = attrs.evolve(check, status=known.status, output=known.output)
        checks[check.id] = check
    return attrs.evolve(
        asked,
        checks=tuple(checks.values()),
        maintenance=before.maintenance,
        registered_ms=before.registered_ms,
        is_id_shared=asked.is_id_shared or before.is_id_shared,
    )


def describe(
    before: Service | None, asked: Service, checks: list[Check], *, replaces: bool
) -> Service | None:
    """`catalog/register` adds checks to a machine or service, and may replace its description."""
    if before is None:
        after = asked
    elif replaces:
        after = attrs.evolve(
            asked,
            checks=before.checks,
            maintenance=before.maintenance,
            registered_ms=before.registered_ms,
            owner=before.owner,
        )
    else:
        after = before
    merged = {check.id: check for check in (*after.checks, *checks)}
    return attrs.evolve(after, checks=tuple(merged.values()))


def with_agents_check(service: Service, check: Check) -> Service:
    """Raises Refusal."""
    if service.check(check.id) is None and len(service.checks) >= CHECKS_MAX:
        raise bad_request(f"a service or a node may have {CHECKS_MAX} checks")
    return service.with_check(check)


def without_check(before: Service | None, id: str) -> Service | None:
    return before and before.without_check(id)


def with_maintenance(before: Service | None, reason: str | None) -> Service | None:
    return before and attrs.evolve(before, maintenance=reason)


def with_shared_id(before: Service | None) -> Service | None:
    return before and attrs.evolve(before, is_id_shared=True)
