"""The origin of an ensemble: the backup from which it was restored, as part of its cluster id.

    cluster id   6 bytes that differ for each founding, "orig", 6 bytes of the backup's hash

Any other cluster id has no origin.  Members store and announce their cluster ids anyway, so a
restored member can tell the ensemble of its own backup from all others, even after a crash.
"""

import hashlib
from typing import Final

NO_ORIGIN: Final = b""
_TAG: Final = b"orig"
_BYTES: Final = 6


def origin_of(cluster_id: bytes) -> bytes:
    if cluster_id[_BYTES:-_BYTES] == _TAG:
        return cluster_id[-_BYTES:]
    return NO_ORIGIN


def origin_for(backup: bytes) -> bytes:
    """The origin of all ensembles that are restored from the backup with this description."""
    return hashlib.sha256(backup).digest()[:_BYTES]


def id_with(origin: bytes, unique: bytes) -> bytes:
    """A cluster id with that origin, which differs for each value of `unique`."""
    assert len(origin) == _BYTES
    return hashlib.sha256(unique).digest()[:_BYTES] + _TAG + origin
