"""The lines of the audit log for etcd's leases and Consul's sessions that the leader has ended.

No client has asked for such a change, so every member logs it, as it does for ephemeral znodes.
"""

from zkpy.base.audit_lines import SUCCESS, Pair, audit_line, key_text
from zkpy.state.keys.consul_rules import SESSIONS
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.row import LEASE, key_of, number_of


def describe_expiry(space: int, keys: Keyspace, revision: int) -> list[str]:
    """The lines for the leader's transaction that the keyspace has just applied: one for each lease
    that it has ended, and one for each key of that lease.  `revision` is the one before."""
    lines: list[str] = []
    for lease, _ in keys.ended:
        held = _keys_of(keys, lease, revision)
        head: list[Pair]
        if space == ETCD:
            head = [("protocol", "etcd"), ("operation", "leaseExpiry"), ("lease", f"{lease:x}")]
        elif space == CONSUL and held:
            # The first byte of a stored key says whether it is a session or a key of the API.
            session = next(key[1:] for key in held if key.startswith(SESSIONS))
            held = [key[1:] for key in held if not key.startswith(SESSIONS)]
            head = [("protocol", "consul"), ("operation", "sessionExpiry")]
            head.append(("session", key_text(session)))
        else:
            continue
        lines.append(audit_line([*head, ("result", SUCCESS)]))
        lines += [audit_line([*head, ("key", key_text(key)), ("result", SUCCESS)]) for key in held]
    return lines


def _keys_of(keys: Keyspace, lease: int, revision: int) -> list[bytes]:
    """The keys that the lease had at this revision, and that have changed since."""
    found: list[bytes] = []
    for change in keys.history[keys.since(revision + 1) :]:
        if change.before is not None and number_of(change.before, LEASE) == lease:
            found.append(key_of(change.before))
    return found
