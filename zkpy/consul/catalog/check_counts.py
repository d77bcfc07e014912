"""How many health checks have each status.  Only the services that have changed are read again."""

from collections import Counter

from zkpy.consul.catalog.definitions import STATUSES
from zkpy.consul.catalog.model import Entry
from zkpy.consul.catalog.queries import View
from zkpy.consul.steps import Steps


class CheckCounts:
    """The checks of nodes are left out: each one would count once for each service of its node."""

    def __init__(self) -> None:
        self._by_service: dict[str, Counter[str]] = {}
        self._totals = Counter[str]()
        self._changed: dict[str, None] = {}

    def note(self, service: str) -> None:
        self._changed[service.lower()] = None

    def load(self, view: View) -> Steps[None]:
        """Count all checks anew, because changes may have been missed."""
        names = yield from view.catalog.names(view.tree)
        for name in dict.fromkeys([*self._by_service, *map(str.lower, names)]):
            _, entries = yield from view.read(name)
            self._replace(name, entries)

    def count(self, view: View) -> dict[str, int]:
        while self._changed:
            name, _ = self._changed.popitem()
            self._replace(name, view.entries(name) if name else [])
        return {status: self._totals[status] for status in STATUSES}

    def _replace(self, service: str, entries: list[Entry]) -> None:
        checks = (check for entry in entries for check in entry.checks if not check.is_nodes)
        counts = Counter(check.status for check in checks)
        self._totals += counts
        self._totals -= self._by_service.pop(service, Counter())
        if counts:
            self._by_service[service] = counts
