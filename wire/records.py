"""The records of ZooKeeper's client protocol: requests, replies, events.

A record is declared by its fields, whose order is the layout.  `jute.py` says what their types
mean, and `operations.py` which operation has which records.  `hot_records.py` has the few records
that nearly all requests consist of.

Source: zookeeper.jute of ZooKeeper 3.9.
"""

import struct
from dataclasses import dataclass, field
from typing import Final

from zkpy.wire.hot_records import ACL as ACL
from zkpy.wire.hot_records import OPEN_ACL as OPEN_ACL
from zkpy.wire.hot_records import ConnectRequest as ConnectRequest
from zkpy.wire.hot_records import ConnectResponse as ConnectResponse
from zkpy.wire.hot_records import CreateRequest as CreateRequest
from zkpy.wire.hot_records import DeleteRequest as DeleteRequest
from zkpy.wire.hot_records import ExistsRequest as ExistsRequest
from zkpy.wire.hot_records import GetChildren2Request as GetChildren2Request
from zkpy.wire.hot_records import GetChildrenRequest as GetChildrenRequest
from zkpy.wire.hot_records import GetDataRequest as GetDataRequest
from zkpy.wire.hot_records import MultiHeader as MultiHeader
from zkpy.wire.hot_records import OpenSession as OpenSession
from zkpy.wire.hot_records import SetDataRequest as SetDataRequest
from zkpy.wire.jute import Record, buffer, int32, int64, ustring, vector

STAT: Final = struct.Struct(">qqqqiiiqiiq")
"""The layout of a packed `Stat`: 68 bytes."""


@dataclass(slots=True)
class Stat(Record):
    """The metadata of a znode. Times in ms since 1970, zxids as in zkpy.base.zxid."""

    czxid: int64
    mzxid: int64
    ctime: int64
    mtime: int64
    version: int32
    cversion: int32
    aversion: int32
    ephemeral_owner: int64
    data_length: int32
    num_children: int32
    pzxid: int64


# --- requests


@dataclass(slots=True)
class CreateTTLRequest(Record):
    path: ustring
    data: buffer
    acl: vector[ACL]
    flags: int32
    ttl_ms: int64


@dataclass(slots=True)
class GetACLRequest(Record):
    path: ustring


@dataclass(slots=True)
class SetACLRequest(Record):
    """`version` is compared with the znode's aversion."""

    path: ustring
    acl: vector[ACL]
    version: int32


@dataclass(slots=True)
class SyncRequest(Record):
    path: ustring


@dataclass(slots=True)
class CheckVersionRequest(Record):
    path: ustring
    version: int32


@dataclass(slots=True)
class ReconfigRequest(Record):
    """Changes the members: two lists, or all members; null lists read as ""."""

    joining_servers: ustring
    leaving_servers: ustring
    new_members: ustring
    config_id: int64


@dataclass(slots=True)
class CheckWatchesRequest(Record):
    """`type` is a WatcherType."""

    path: ustring
    type: int32


@dataclass(slots=True)
class RemoveWatchesRequest(Record):
    """`type` is a WatcherType."""

    path: ustring
    type: int32


@dataclass(slots=True)
class DeleteContainerRequest(Record):
    path: ustring


@dataclass(slots=True)
class AuthPacket(Record):
    type: int32
    scheme: ustring
    auth: buffer = field(repr=False)


@dataclass(slots=True)
class SetWatches(Record):
    relative_zxid: int64
    data_watches: vector[ustring]
    exist_watches: vector[ustring]
    child_watches: vector[ustring]


@dataclass(slots=True)
class SetWatches2(Record):
    relative_zxid: int64
    data_watches: vector[ustring]
    exist_watches: vector[ustring]
    child_watches: vector[ustring]
    persistent_watches: vector[ustring]
    persistent_recursive_watches: vector[ustring]


@dataclass(slots=True)
class SaslRequest(Record):
    token: buffer


@dataclass(slots=True)
class GetEphemeralsRequest(Record):
    prefix_path: ustring


@dataclass(slots=True)
class GetAllChildrenNumberRequest(Record):
    path: ustring


@dataclass(slots=True)
class AddWatchRequest(Record):
    """`mode` is a WatchMode."""

    path: ustring
    mode: int32


# --- replies


@dataclass(slots=True)
class CreateResponse(Record):
    path: ustring


@dataclass(slots=True)
class Create2Response(Record):
    path: ustring
    stat: Stat


@dataclass(slots=True)
class ExistsResponse(Record):
    stat: Stat


@dataclass(slots=True)
class GetDataResponse(Record):
    data: buffer
    stat: Stat


@dataclass(slots=True)
class SetDataResponse(Record):
    stat: Stat


@dataclass(slots=True)
class GetACLResponse(Record):
    acl: vector[ACL]
    stat: Stat


@dataclass(slots=True)
class SetACLResponse(Record):
    stat: Stat


@dataclass(slots=True)
class GetChildrenResponse(Record):
    children: vector[ustring]


@dataclass(slots=True)
class GetChildren2Response(Record):
    children: vector[ustring]
    stat: Stat


@dataclass(slots=True)
class SyncResponse(Record):
    path: ustring


@dataclass(slots=True)
class ReconfigResponse(Record):
    data: buffer
    stat: Stat


@dataclass(slots=True)
class SaslResponse(Record):
    token: buffer


@dataclass(slots=True)
class GetEphemeralsResponse(Record):
    ephemerals: vector[ustring]


@dataclass(slots=True)
class GetAllChildrenNumberResponse(Record):
    total_number: int32


@dataclass(slots=True)
class ErrorResponse(Record):
    error: int32


@dataclass(slots=True)
class ClientInfo(Record):
    auth_scheme: ustring
    user: ustring


@dataclass(slots=True)
class WhoAmIResponse(Record):
    client_info: vector[ClientInfo]


@dataclass(slots=True)
class WatcherEvent(Record):
    """`type` is an EventType, `state` a KeeperState; on the wire always SYNC_CONNECTED."""

    type: int32
    state: int32
    path: ustring
