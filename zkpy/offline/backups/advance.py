"""Prepares the state of a backup so that a restore does not turn time back.

Clients have seen zxids, revisions and indexes that the backup does not know.  The lost servers
cannot tell how far they had counted, so the new numbers come from the clock: one epoch for each
second since `ORIGIN_S`, and `REVISIONS_A_SECOND` revisions.  No ensemble elects or writes that
quickly on average.  So the new numbers are above all earlier ones, also those after an earlier
restore of the same backup or of a later one.

A lock in the backup may have been released and given to another client since.  If it came back, two
clients could hold it.  So everything that can hold a lock ends: the sessions of ZooKeeper's and
Consul's clients, and the leases that own a key of etcd's locks and elections.
"""

import secrets
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.errors import ConfigError
from zkpy.etcd import users
from zkpy.offline.backups.etcd_snapshot import keyspace_of
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH
from zkpy.state.keys.table import ALL
from zkpy.state.registration_paths import RECORDS
from zkpy.wire.records import OPEN_ACL
from zkpy.wire.txn import LEADER, NO_NUMBER, CloseSessionTxn, CreateTxn, DeleteTxn, Txn, TxnHeader

ORIGIN_S: Final = 1_735_689_600
"""The beginning of 2025."""
REVISIONS_A_SECOND: Final = 100_000
"""At this rate, revisions have at most 14 digits until 2056.  Lua prints longer numbers rounded."""
CLOCK_SLACK_S: Final = 600
"""How much the clocks of two machines may differ."""
EPOCH_MAX: Final = 0x7F000000
"""A restore raises no epoch beyond this one, so that there are epochs left for elections."""


def advance(
    state: ReplicatedState,
    now_ms: int,
    *,
    promised_epoch: int = 0,
    bump_epoch: int = 0,
    bump_revision: int = 0,
    keep_revision: bool = False,
    keep_sessions: bool = False,
) -> None:
    """Change the state of a backup in place.

    With `keep_revision`, etcd's keys, history and leases stay exactly as they are.  With
    `keep_sessions`, the sessions of ZooKeeper's clients stay.  With `bump_epoch`, the epoch grows
    by that number and does not come from the clock.  etcd's revision grows by at least
    `bump_revision`."""
    if now_ms < ORIGIN_S * 1000:
        raise ConfigError("this machine's clock shows a time before 2025: set it, and try again")
    if now_ms > (ORIGIN_S + EPOCH_MAX) * 1000:  # later restores could not get above this one
        raise ConfigError("this machine's clock shows a time after 2091: set it, and try again")
    epoch = max(zxids.epoch_of(state.zxid), promised_epoch)
    wanted = epoch + bump_epoch if bump_epoch else _ahead_of(epoch, 1, now_ms)
    state.zxid = zxids.make(max(min(wanted, EPOCH_MAX), epoch + 1), 0)
    if not keep_sessions:
        _end_sessions(state, now_ms)
    _raise_indexes_of_services(state, now_ms)

    old = {space: state.keys.spaces.get(space) or Keyspace() for space in (ETCD, ETCD_AUTH, CONSUL)}
    state.restore_keys({})
    if not keep_revision:
        _advance_etcd(old[ETCD], now_ms, bump_revision)
    state.restore_keys(
        {
            ETCD: old[ETCD],
            ETCD_AUTH: _renew_users(old[ETCD_AUTH], now_ms),
            CONSUL: _advance_consul(old[CONSUL], now_ms),
        }
    )


def _ahead_of(number: int, per_second: int, now_ms: int) -> int:
    """Return a number above all that a counter can have reached since it showed `number`."""
    by_clock = (now_ms - ORIGIN_S * 1000) * per_second // 1000
    slack = CLOCK_SLACK_S * per_second
    if number > by_clock + slack:  # it did not come from this rule
        return number + by_clock
    if number >= by_clock:  # this clock is behind the one of the previous restore
        return by_clock + 2 * slack
    return by_clock


def _next_revision(keys: Keyspace, now_ms: int) -> int:
    return _ahead_of(keys.revision, REVISIONS_A_SECOND, now_ms)


# --- znodes


def _apply(state: ReplicatedState, txn: Txn, now_ms: int, session: int = 0) -> None:
    state.apply(state.zxid + 1, TxnHeader(session, 0, LEADER, 0, NO_NUMBER, now_ms), txn)


def _end_sessions(state: ReplicatedState, now_ms: int) -> None:
    for session in [*state.lifetimes.ephemerals]:
        if session not in state.sessions:  # a backup has their ephemerals, but not the sessions
            state.open_session(session, 0, b"")
    for session in [*state.sessions]:
        _apply(state, CloseSessionTxn(), now_ms, session)


def _raise_indexes_of_services(state: ReplicatedState, now_ms: int) -> None:
    """The index of a service is at least the pzxid of its znode below `RECORDS`, or of the nearest
    znode above that.  A child that comes and goes raises the pzxid, and changes nothing else."""
    nearest = RECORDS
    while nearest not in state.tree.nodes:
        nearest = paths.parent(nearest)
    for parent in [nearest, *[f"{RECORDS}/{name}" for name in state.tree.children_of(RECORDS)]]:
        child = paths.prefix_of(parent) + secrets.token_hex(16)
        counter = zn.child_counter(state.tree.nodes[parent])
        _apply(state, CreateTxn(child, b"", OPEN_ACL, 0, counter), now_ms)
        _apply(state, DeleteTxn(child), now_ms)


# --- keys


def _advance_etcd(keys: Keyspace, now_ms: int, at_least: int) -> None:
    """The keys keep their own revisions.  A watcher is told that its revision is compacted."""
    for lease in [lease for lease in keys.leases if _holds_lock(keys, lease)]:
        keys.begin()
        keys.revoke(lease)
        keys.end()
    keys.revision = max(_next_revision(keys, now_ms), keys.revision + at_least)
    keys.compact(keys.revision)


def _holds_lock(keys: Keyspace, lease: int) -> bool:
    """The key of a lock or an election ends with the id of its lease, if etcd's server or its Go
    client has made it."""
    ending = b"/%x" % lease
    return any(key.endswith(ending) for key in keys.leases[lease].keys)


def _renew_users(keys: Keyspace, now_ms: int) -> Keyspace:
    """Keep users and roles.  Alarms and tokens end, so clients log in again."""
    values = users.lasting_entries(keys.table)
    if values.get(users.ENABLED) == b"1":
        values[users.SECRET] = secrets.token_bytes(32)
    return keyspace_of(values, _next_revision(keys, now_ms))


def _advance_consul(keys: Keyspace, now_ms: int) -> Keyspace:
    """Every key counts as changed, because a blocking query waits for the index of its own key."""
    for lease in [*keys.leases]:
        keys.begin()
        consul_rules.end_session(keys, lease, now_ms)
    fresh = Keyspace()
    fresh.revision = fresh.compacted = index = _next_revision(keys, now_ms)
    fresh.load_rows([consul_rules.renumbered(row, index) for row in keys.read(b"", None, ALL)])
    return fresh
