"""The broadcast core: one log of opaque payloads, agreed by a quorum.

docs/explanations/zab.md explains the protocol.  `zab.Zab` is the only door to the package, and the
replica drives it. Each input carries `now` in monotonic milliseconds; all effects are data. One
pass of the driver is

    inputs    link_up, link_down, receive, hear_bytes, receive_vote, saved, handle_timer; before the
              first one after a standstill of the process, stood_still
    snap      for event in zab.take_snap(): a SNAP coming in, see below
    commits   for entry in zab.take_committed(): apply it (all kinds; TXN enters the tree,
              CONFIG is mirrored, EPOCH only advances the zxid)
    messages  for sid, data in zab.take_replica_messages(): what replicas sent by `send`
    pings     for sid, ping in zab.take_pings(): replicas fill them in, see `fill_pings_by`
    proposals zab.propose(EntryKind.TXN, data) while zab.serving and zab.role is LEADING
    effects   ready = zab.ready(state.zxid, state.digest, now), after everything
              committed was applied; `take_batch` hands out the disk's part earlier

*Boot.* Read snapshot and log, load the state from the snapshot, make `Window(snapshot_zxid,
snapshot_chain, entries, committed)` and `Zab(me, identity, log, options, rng, now,
suspect=...)`. The first `take_committed()` replays the entries that are known to be committed; the
tail behind them waits for a leader.

*Roles.* `role`, `leader`, `epoch` and `serving` are plain attributes, valid after each input.
`serving` of a leader: a quorum has established it, and it may propose; of a learner: it is up to
date and may serve clients. When `(role, leader, epoch)` changes, throw away all unfinished work.
`paused` says that another member may have taken over, because this process stood still, or its
leader or quorum is silent: answer no client meanwhile (rule C13).

*Links.* A learner's shell keeps a link to `zab.dial` (its leader, or None) and redials.
Report a link that was dialed only if `zab.dial == sid` at that moment, and an accepted one
only if not; otherwise close it silently. There is at most one link per server id, the newest wins,
and each `link_up` is followed by exactly one `link_down`, also after a `peer_closes`.

*Commit and durability.* `take_committed` returns entries that are committed, in order, each once;
the disk here may still lack them. No message that depends on a write is ever queued: messages are
derived from the entries that are durable, so `saved` releases them.

*SNAP, going out.* `ready.snapshots` names learners that need a snapshot of the state at
`digest_zxid` (as passed to `ready`); begin it at once. Then, slice by slice: while
`zab.snapshot_room(sid) > 0`, call `zab.snapshot_chunk(sid, data)`; at the end
`zab.snapshot_end(sid, digest)`. When `zab.snapshot_room(sid)` is None, drop that snapshot.

*SNAP, coming in.* Decode the events of `take_snap()` into a state beside the old one, and once that
is verified call `zab.snap_loaded(now)` (or `on_digest_mismatch`). At ADOPT, swap the new state in,
before the next `take_committed`. At ABORT, drop it: the old state stays in force.

The protocol   leader and learner (the three phases), looker and election, sync (DIFF, TRUNC or
               SNAP), quorum and standing (which members count), role (what roles have in common)
Lasting state  member (what outlives a role), window (the log in memory), staging (an incoming SNAP)
Queues         outbox (for other members), inbox (for the replica), disk_queue (for the disk)
Leader's parts progress (each learner), batches and stream (when and what it sends), rounds (pings),
               founding, hand_over
First start    bootstrap (who may begin an ensemble), origin (the backup of a restored one),
               admission (which members belong together), reports (what the others say about
               themselves), other_ensembles (other tokens and cluster ids)
Trouble        silence and doubts (when a silent leader is left), retries, stuck_election,
               disk_watch
Metrics        counts, leader_metrics
"""
