"""The lines of the audit log for the changes of etcd's and Consul's data that no request names.

They are the keys that end with a lease or a session, and the leader's own expiries and compactions.
Every member logs them, as it does for ephemeral znodes.
"""

from zkpy.base.audit_lines import SUCCESS, Pair, audit_line, key_text
from zkpy.state.keys.consul_rules import SESSIONS
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.row import LEASE, key_of, number_of


def describe_effects(
    space: int, keys: Keyspace, revision: int, compacted: int, by_leader: bool
) -> list[str]:
    """The lines for the transaction that the keyspace has just applied.  `revision` and `compacted`
    are those before it.  A client's request has its own line, so only its keys get one here."""
    lines: list[list[Pair]] = []
    if by_leader and space == ETCD and keys.compacted != compacted:
        lines.append(
            [
                ("protocol", "etcd"),
                ("operation", "autoCompaction"),
                ("revision", str(keys.compacted)),
            ]
        )
    if by_leader:
        cause = "Expiry"
    else:
        cause = "End"
    for lease, _ in keys.ended:
        owned = _keys_of(keys, lease, revision)
        # The first byte of one of Consul's rows says whether it is a session or a key of the API.
        sessions = [key[1:] for key in owned if key.startswith(SESSIONS)]
        head: list[Pair]
        if space == ETCD:
            head = [("protocol", "etcd"), ("operation", f"lease{cause}"), ("lease", f"{lease:x}")]
        elif space == CONSUL and sessions:
            owned = [key[1:] for key in owned if not key.startswith(SESSIONS)]
            head = [("protocol", "consul"), ("operation", f"session{cause}")]
            head.append(("session", key_text(sessions[0])))
        else:
            continue
        if by_leader:
            lines.append(head)
        lines += [[*head, ("key", key_text(key))] for key in owned]
    return [audit_line([*pairs, ("result", SUCCESS)]) for pairs in lines]


def _keys_of(keys: Keyspace, lease: int, revision: int) -> list[bytes]:
    """The keys that the lease had at this revision, and that have changed since."""
    found: list[bytes] = []
    for change in keys.history[keys.since(revision + 1) :]:
        if change.before is not None and number_of(change.before, LEASE) == lease:
            found.append(key_of(change.before))
    return found
