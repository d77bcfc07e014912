"""The reports of subscribers that have a name: `Reporter` writes one, and `read_reports` reads all.

A subscriber that may only read the configuration cannot copy its ACL (see `protection.py`), yet
publishers must be able to read its report.  So any client that knows a report's random name can
read it, and a report quotes no value of a protected configuration.
"""

import logging
import uuid
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NoAuthError, NoNodeError, QuotaExceededError
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, Permissions

from zkpy.formats.configurations import SUBSCRIBERS, Report, decode_report, encode
from zkpy.recipes.config.protection import Protection
from zkpy.recipes.config.redaction import hide_values
from zkpy.recipes.shared.acls import digest_logins
from zkpy.recipes.shared.nodes import Removal
from zkpy.recipes.shared.wait import Wait, session_of

log = logging.getLogger(__name__)

NAME_MAX: Final = 200
PROBLEM_MAX: Final = 1000
"""The most characters of a refusal's reason in a report."""


class Reporter:
    """Keeps one subscriber's report on the server.  The steps of its loop call `send`."""

    def __init__(self, client: KazooClient, path: str, name: str) -> None:
        if not (isinstance(name, str) and 0 < len(name) <= NAME_MAX and name.isprintable()):
            raise ValueError(f"a subscriber's name must have 1 to {NAME_MAX} printable characters")
        self._client, self._path, self.name = client, path, name
        self._folder = f"{path}/{SUBSCRIBERS}"
        self._node = ""
        self._session: int | None = None
        """The session in which the znode `_node` may exist."""
        self._has_warned = False

    def send(self, wait: Wait, report: Report, refused_values: Any) -> None:
        """Write the report.  If the server refuses it, the next revision brings another try."""
        try:
            if report.problem:
                problem = self._make_public(wait, report.problem, refused_values)
                report = attrs.evolve(report, problem=problem)
            self._write(wait, encode(report))
        except NoNodeError:
            log.debug("%s was deleted before %s could report", self._path, self.name)
        except (NoAuthError, QuotaExceededError) as why:
            if not self._has_warned:
                log.warning("%s cannot report its revision in %s: %r", self.name, self._folder, why)
            self._has_warned = True

    def withdraw(self) -> Removal:
        """Delete the report, in the background."""
        node, self._node, self._session = self._node, "", None
        return Removal(self._client, self._folder, node)

    def _make_public(self, wait: Wait, problem: str, values: Any) -> str:
        if not self._read_protection(wait).allows_anyone(Permissions.READ):
            problem = hide_values(problem, values)
        return problem[:PROBLEM_MAX].encode(errors="replace").decode()

    def _write(self, wait: Wait, data: bytes) -> None:
        session = session_of(self._client)
        if session is None:
            raise ConnectionLoss  # kazoo would queue the request, and send it in the next session.
        if session == self._session:
            path = f"{self._folder}/{self._node}"
            try:
                wait.result(self._client.set_async(path, data))
            except (NoNodeError, NoAuthError):  # `setAcl -R PATH` makes a report read-only.
                wait.delete(path)
            else:
                return
        else:
            self._node, self._session = uuid.uuid4().hex, session
        try:
            self._create(wait, data)
        except NoNodeError:
            self._read_protection(wait).create_folder(wait, SUBSCRIBERS)
            self._create(wait, data)

    def _create(self, wait: Wait, data: bytes) -> None:
        acl = OPEN_ACL_UNSAFE
        if digest_logins(self._client):
            acl = READ_ACL_UNSAFE + CREATOR_ALL_ACL
        path = f"{self._folder}/{self._node}"
        wait.result(self._client.create_async(path, data, acl=acl, ephemeral=True))

    def _read_protection(self, wait: Wait) -> Protection:
        acl, _ = wait.result(self._client.get_acls_async(self._path))
        return Protection(self._client, self._path, acl)


def read_reports(
    wait: Wait, path: str, settled: dict[str, Report] | None = None
) -> dict[str, Report]:
    """Return the reports by the names of their znodes.  The `settled` ones are not read again."""
    folder, settled = f"{path}/{SUBSCRIBERS}", settled or {}
    nodes = wait.after_sync(folder, lambda: wait.children(folder)) or []
    reports = {node: settled[node] for node in nodes if node in settled}
    unread = [node for node in nodes if node not in settled]
    reads = {node: wait.client.get_async(f"{folder}/{node}") for node in unread}
    for node, read in reads.items():
        found = wait.found(read)
        if found is not None and (report := decode_report(found[0])):
            reports[node] = report
    return reports
