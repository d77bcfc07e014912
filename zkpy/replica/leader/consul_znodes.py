"""Keeps ZooKeeper's clients from undoing what Consul's port protects.

In ZooKeeper, the ACL of the parent decides on a create or a delete.  The znodes of Consul's API lie
below parents that are open to all, so for these znodes a second ACL must agree:

- To delete a rule for keys, a registration or its instance, a client also needs the right to delete
  or to administrate by the znode's own ACL.
- To create the znode that stands for a heartbeat, it needs the right to write the registration.

The key that signs health checks keeps its ACL, even for the superuser.  A setAcl still succeeds,
since an error would end a recursive one halfway.
"""

from typing import Final
from urllib.parse import quote

from zkpy.state import registration_paths
from zkpy.state.acl import allowed
from zkpy.state.registration_paths import NAME_MAX, RECORDS
from zkpy.wire.codes import Perm
from zkpy.wire.records import ACL

_KEY_TOP: Final = "/zkpy/calls/"
_TOPS: Final = ("/zkpy/kv/", RECORDS + "/", _KEY_TOP)


def is_consuls(path: str) -> bool:
    """Whether the znode holds rules, a registration, or the members' key."""
    return f"{path}/".startswith(_TOPS)


def keeps_acl(path: str, acl: tuple[ACL, ...]) -> bool:
    """Whether the znode, which has this ACL, hides the members' key."""
    return f"{path}/".startswith(_KEY_TOP) and not allowed(acl, Perm.READ, ())


def records_for(path: str) -> list[str]:
    """The places of the registrations whose instance this znode could be.  The leader need not know
    `consulPath`, and the name of a service may have slashes, so each ancestor may be that path."""
    parent, _, node = path.rpartition("/")
    if len(node) > 4 * NAME_MAX:
        return []
    keys = {quote(spelling, safe=""): None for spelling in (node, node.replace("%2F", "/"))}
    names = quote(parent[-NAME_MAX - 1 :], safe="")
    found: list[str] = []
    slash = names.find("%2F")
    while slash >= 0:
        found += [f"{RECORDS}/{names[slash + 3 :]}/{key}" for key in keys]
        slash = names.find("%2F", slash + 3)
    return found


def record_of_heartbeat(path: str) -> str:
    """The registration that a znode is the heartbeat of; "" for any other znode."""
    is_heartbeat = registration_paths.is_of_service(path) and not registration_paths.is_record(path)
    if is_heartbeat:
        return registration_paths.record_of(path)
    return ""
