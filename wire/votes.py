"""The bytes of a vote (`wire.peer.Notification`).

    vote   >4sBBB16sqQQQqqqq magic "zkE1", version, role, standing, cluster id, sender,
           its incarnation, its sequence number, echo of the receiver's incarnation, round,
           leader, a copy of the zxid that no member reads, epoch;
           >q?? zxid, doubts, is told;
           >Q hash of the cluster's token, since version 5;
           32 bytes of HMAC-SHA-256 over all that precedes (zeros if there is no key)

A vote goes to members of unknown version.  So it may only grow behind its last field, where older
members ignore the rest.
"""

import hmac
import struct
from collections.abc import Sequence
from typing import Final

from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import PROTOCOL_VERSION, Notification, Role, Standing, check_version

_HEAD: Final = struct.Struct(">4sBBB16sqQQQqqqq")
_TAIL: Final = struct.Struct(">q??")
_TOKEN: Final = struct.Struct(">Q")
_MAGIC: Final = b"zkE1"
_MAC_BYTES: Final = 32
NOTIFICATION_BYTES: Final = _HEAD.size + _TAIL.size + _TOKEN.size + _MAC_BYTES
_TOKEN_VERSION: Final = 5
NOTIFICATION_BYTES_MAX: Final = 512
"""Limit for later versions."""
_ROLES: Final = frozenset(int(role) for role in Role)
_STANDINGS: Final = frozenset(int(standing) for standing in Standing)


def encode_notification(notification: Notification, key: bytes | None = None) -> bytes:
    n = notification
    data = _HEAD.pack(
        *(_MAGIC, PROTOCOL_VERSION, n.role, n.standing, n.cluster_id, n.sid, n.incarnation),
        *(n.sequence, n.echo, n.round, n.leader, n.zxid, n.epoch),
    )
    data += _TAIL.pack(n.zxid, n.doubts, n.has_permit) + _TOKEN.pack(n.token)
    return data + (hmac.digest(key, data, "sha256") if key else bytes(_MAC_BYTES))


def decode_notification(data: bytes, keys: Sequence[bytes] = ()) -> Notification:
    """Decode a vote; with keys, one of them must have signed it. RemoteProtocolError if it is
    bad."""
    if not _HEAD.size + _MAC_BYTES <= len(data) <= NOTIFICATION_BYTES_MAX:
        raise RemoteProtocolError(f"datagram of {len(data)} bytes")
    magic, version, role, standing, *fields = _HEAD.unpack_from(data)
    if magic != _MAGIC:
        raise RemoteProtocolError("datagram of another protocol")
    check_version(version)
    has_token = version >= _TOKEN_VERSION
    size = NOTIFICATION_BYTES - (0 if has_token else _TOKEN.size)
    if len(data) < size or (len(data) > size and version <= PROTOCOL_VERSION):
        raise RemoteProtocolError(f"datagram of {len(data)} bytes")
    if role not in _ROLES or standing not in _STANDINGS:
        raise RemoteProtocolError("datagram with an unknown role or standing")
    if keys and not is_signed(data, keys):
        raise RemoteProtocolError(
            "datagram without a valid signature: compare electionKeyFile on all members"
        )
    n = Notification(role, standing, *fields)
    n.zxid, n.doubts, n.has_permit = _TAIL.unpack_from(data, _HEAD.size)
    if has_token:
        (n.token,) = _TOKEN.unpack_from(data, _HEAD.size + _TAIL.size)
    return n


def is_signed(data: bytes, keys: Sequence[bytes]) -> bool:
    """Whether one of the keys has signed this vote."""
    head, mac = data[:-_MAC_BYTES], data[-_MAC_BYTES:]
    return any(hmac.compare_digest(hmac.digest(key, head, "sha256"), mac) for key in keys)
