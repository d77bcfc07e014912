"""Decides whether a backup has data that an anonymous caller could not read by the protocols.

One secret is in every ensemble that has Consul's port: the key that signs health checks.  While no
check is signed, an anonymous backup simply has another key in its place.
"""

import re
import secrets
from typing import Final

from zkpy.config import Config
from zkpy.config.reach import CONSUL, ETCD, ZOOKEEPER, Entrance, entrances_of, why_out_of_reach
from zkpy.consul.catalog import check_signatures
from zkpy.etcd.users import lasting_entries
from zkpy.state import acl as acls
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import keyspaces
from zkpy.state.registration_paths import RECORDS
from zkpy.state.tree import DataTree
from zkpy.wire.codes import Perm

_SIGNED: Final = re.compile(rb'"seal":"[^"]')
"""Matches the record of a service with a signed check."""


def find_protection(
    config: Config, state: ReplicatedState, *, on_loopback: bool, via: Entrance | None = None
) -> str:
    """Say what keeps an anonymous caller from some of the data; "" if nothing does.  `via` is the
    caller's port, if that is not the admin server."""
    if config.access.required_schemes:
        return "clients have to authenticate"
    for protocol in _protocols_with_data(state):
        # A member without the port cannot know what the other members demand at theirs.
        if why_out_of_reach(config, protocol, on_loopback=on_loopback, via=via):
            if any(port.needs_certificate for port in entrances_of(config, protocol)):
                return f"{protocol}'s port demands a certificate that this port does not demand"
            return f"this server has no port where any {protocol} client could connect from there"
    if lasting_entries(state.keys.get(keyspaces.ETCD_AUTH).table):
        return "etcd's clients have users or roles"
    if any(_hides_something(path, acl) for path, acl in state.tree.acls.items()):
        return "ACLs protect znodes"
    if any(_SIGNED.search(state.tree.nodes[path]) for path in state.tree.walk(RECORDS)):
        return "health checks are signed with a secret key"
    return ""


def _protocols_with_data(state: ReplicatedState) -> list[str]:
    spaces = {ETCD: state.keys.get(keyspaces.ETCD), CONSUL: state.keys.get(keyspaces.CONSUL)}
    used = [
        name for name, keys in spaces.items() if keys.table.count or keys.history or keys.leases
    ]
    return [ZOOKEEPER, *used]


def _hides_something(path: str, acl: acls.AclList) -> bool:
    """Whether a stranger may not read the znode, or the hashes of passwords in its ACL."""
    if path in (check_signatures.ABOVE, check_signatures.PATH) and acl == check_signatures.NOBODY:
        return False
    return not acls.allowed(acl, Perm.READ, ()) or acls.pack_visible(acl, ()) != acls.pack(acl)


def replace_secrets(tree: DataTree) -> dict[str, bytes]:
    """Return path -> znode for each znode that an anonymous backup has in place of the real one."""
    key = check_signatures.find_key(tree)
    if not key:
        return {}
    path = check_signatures.PATH
    return {path: zn.with_data_alone(tree.nodes[path], secrets.token_bytes(len(key)))}
