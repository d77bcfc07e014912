"""A state with data of all three protocols, made by transactions."""

from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest
from zkpy.wire.records import ACL, OPEN_ACL
from zkpy.wire.txn import CreateSessionTxn, CreateTxn, TxnHeader

NOW_MS = 1_790_000_000_000
SESSION = 0x100_0000_0000_0007
PASSWORD = b"sixteen letters!"
SECRET_ACL = (ACL(31, "digest", "ann:x"),)
PLAIN_LEASE, LOCK_LEASE = 0x51, 0xAB
CONSUL_SESSION = "11111111-2222-3333-4444-555555555555"


def apply(state, txn, session=0):
    state.apply(state.zxid + 1, TxnHeader(session, 0, 1, 0, 1, NOW_MS), txn)


def create(state, path, data=b"", acl=OPEN_ACL, owner=0):
    counter = zn.child_counter(state.tree.nodes[path.rpartition("/")[0] or "/"])
    apply(state, CreateTxn(path, data, acl, owner, counter + 1))


def write(state, space, request):
    apply(state, keyspaces.write(space, request))


def consul(state, verb, **fields):
    write(state, CONSUL, ConsulRequest(operations=[Operation(verb=verb, **fields)]))


def filled():
    state = ReplicatedState.founded()
    state.zxid = 3 << 32
    apply(state, CreateSessionTxn(4000, PASSWORD), SESSION)
    create(state, "/kept", b"data", SECRET_ACL)
    create(state, "/lock", owner=SESSION)
    for path in ("/zkpy", "/zkpy/catalog", "/zkpy/catalog/orders"):
        create(state, path)
    for lease in (PLAIN_LEASE, LOCK_LEASE):
        write(state, ETCD, LeaseGrantRequest(ID=lease, TTL=60))
    write(state, ETCD, PutRequest(key=b"plain", value=b"1"))
    write(state, ETCD, PutRequest(key=b"event", value=b"2", lease=PLAIN_LEASE))
    write(state, ETCD, PutRequest(key=b"mutex/ab", lease=LOCK_LEASE))
    for key, value in {
        b"enabled": b"1",
        b"secret": b"old",
        b"users/root": b"",
        b"alarms/1": b"",
    }.items():
        write(state, ETCD_AUTH, PutRequest(key=key, value=value))
    consul(state, Verb.SET, key=b"setting", value=b"on", flags=7)
    consul(state, Verb.CREATE_SESSION, session=CONSUL_SESSION)
    consul(state, Verb.LOCK, key=b"leader", value=b"me", session=CONSUL_SESSION)
    return state
