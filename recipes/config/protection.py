"""`Protection`: gives the znodes below a configuration ACLs that follow from its own.

    a copy in the history   the same ACL
    PATH/history            the same, and clients that may write PATH may create and delete
    PATH/subscribers        the same, and clients that may read PATH may create and delete

`shared/acls.py` says why a copy may be harder to read than the configuration.
"""

import contextlib
import logging
import re
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NodeExistsError, NoNodeError
from kazoo.security import ACL, ANYONE_ID_UNSAFE, Permissions

from zkpy.formats.configurations import HISTORY, SUBSCRIBERS
from zkpy.recipes.shared.acls import fill_in_digests
from zkpy.recipes.shared.wait import Wait

log = logging.getLogger(__name__)

_NEEDED_TO_CREATE: Final = {HISTORY: Permissions.WRITE, SUBSCRIBERS: Permissions.READ}
_REPORT_NAME: Final = re.compile(r"[0-9a-f]{32}")


class Protection:
    """The ACL of a configuration's znode, as one client has read it."""

    def __init__(self, client: KazooClient, path: str, acl: list[ACL]) -> None:
        self._client, self._path = client, path
        self.acl = fill_in_digests(client, acl)
        self._hidden_users = [entry.id.id[:-2] for entry in self.acl if _is_hidden(entry)]

    def allows_anyone(self, perms: int) -> bool:
        return _covers(self.acl, [ACL(perms, ANYONE_ID_UNSAFE)])

    def create_folder(self, wait: Wait, name: str) -> None:
        # An incomplete ACL would lock the other users out for good, and a folder holds no values.
        acl = None if self._hidden_users else self._acl_of_folder(name)
        with contextlib.suppress(NodeExistsError):
            wait.result(self._client.create_async(f"{self._path}/{name}", acl=acl))

    def extend(self, wait: Wait, copies: list[str]) -> None:
        """Correct the ACLs of the folders, and close the named copies in the history if they are
        more open than the configuration: its ACL may be newer than they are."""
        if self.allows_anyone(Permissions.ALL):
            return
        wanted = {name: self._acl_of_folder(name) for name in _NEEDED_TO_CREATE}
        wanted |= {f"{HISTORY}/{name}": self.acl for name in copies}
        reads = {name: self._client.get_acls_async(f"{self._path}/{name}") for name in wanted}
        wrong = [name for name in wanted if self._is_wrong(wait, name, reads[name], wanted[name])]
        if SUBSCRIBERS in wrong and not self._holds_only_reports(wait):
            wrong.remove(SUBSCRIBERS)
        if isinstance(reads[SUBSCRIBERS].exception, NoNodeError):
            # A subscriber may lack the right to create the folder, and warns if it is missing.
            with contextlib.suppress(NoAuthError):
                self.create_folder(wait, SUBSCRIBERS)
        if self._hidden_users:
            log.warning(
                "%s: the new copy in the history cannot get the rights of %s, and older copies keep"
                " their ACLs, because this client needs the permission ADMIN to see the whole ACL",
                self._path,
                ", ".join(self._hidden_users),
            )
            return
        writes = {
            name: self._client.set_acls_async(f"{self._path}/{name}", wanted[name])
            for name in wrong
        }
        for name, write in writes.items():
            try:
                with contextlib.suppress(NoNodeError):
                    wait.result(write)
            except NoAuthError:
                log.warning("%s: this client may not correct the ACL of %s", self._path, name)

    def _is_wrong(self, wait: Wait, name: str, read: Any, wanted: list[ACL]) -> bool:
        try:
            found = fill_in_digests(self._client, wait.result(read)[0])
        except (NoAuthError, NoNodeError):
            return False
        if name in _NEEDED_TO_CREATE and not _covers(found, wanted):
            return True  # A new user of the configuration must be able to publish, or to report.
        return not _covers(wanted, found)

    def _holds_only_reports(self, wait: Wait) -> bool:
        """Up to 0.3.0, a program could keep data of its own in PATH/subscribers."""
        folder = f"{self._path}/{SUBSCRIBERS}"
        try:
            names, stat = wait.result(self._client.get_children_async(folder, include_data=True))
        except (NoAuthError, NoNodeError):
            return False
        return not stat.dataLength and all(map(_REPORT_NAME.fullmatch, names))

    def _acl_of_folder(self, name: str) -> list[ACL]:
        acl = []
        for perms, identity in self.acl:
            if perms & _NEEDED_TO_CREATE[name]:
                perms |= Permissions.CREATE | Permissions.DELETE
            acl.append(ACL(perms, identity))
        return acl


def _is_hidden(entry: ACL) -> bool:
    return bool(entry.id.scheme == "digest" and entry.id.id.endswith(":x"))


def _covers(acl: list[ACL], other: list[ACL]) -> bool:
    """Whether `acl` allows all that `other` allows."""
    for missing, identity in other:
        for entry in acl:
            if entry.id in (identity, ANYONE_ID_UNSAFE):
                missing &= ~entry.perms
        if missing:
            return False
    return True
