"""The size of the stored data: an estimate of the memory that it takes.

The estimate follows from the data alone, so all members agree on it if all or none have a catalog.
It takes constant time.
The constants are what CPython needs beside the bytes themselves, measured on a 64-bit machine.

The history of keys is not part of the size.  It gets what the data leaves of the bound, and is
compacted when it needs more (`zkpy.replica.keys.compaction`).
"""

from typing import Final

from zkpy.state.apply import ReplicatedState

ZNODE_BYTES: Final = 320
EPHEMERAL_BYTES: Final = 100
"""An ephemeral, container or TTL znode takes this much more than another znode."""
SESSION_BYTES: Final = 400
KEY_BYTES: Final = 56
LEASE_BYTES: Final = 600
WARNING_SHARE: Final = 0.8
"""From this share of the bound on, the log and the console warn."""


def stored_bytes(state: ReplicatedState) -> int:
    """Return the size of all znodes, ACLs, sessions, keys and leases, and of the catalog."""
    lifetimes = state.lifetimes
    size = state.data_bytes + state.node_count * ZNODE_BYTES + state.tree.acl_bytes
    size += (lifetimes.ephemeral_count + lifetimes.mortal_count) * EPHEMERAL_BYTES
    size += len(state.sessions) * SESSION_BYTES + state.catalog_bytes
    for keys in state.keys.spaces.values():
        size += keys.row_bytes + keys.table.count * KEY_BYTES + len(keys.leases) * LEASE_BYTES
    return size


def show_bytes(size: int) -> str:
    return f"{size / (1 << 20):,.1f} MiB"
