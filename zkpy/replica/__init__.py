"""One member of the ensemble, without IO: state, zab, clients and the work of each role, composed.

core.py               Replica: inputs with `now`, outputs as data
options.py            its settings
commit_processor.py   the one loop that applies committed entries
client_server.py      what Replica and the Reader of a reader process do alike for their clients
role.py               chooses the backend for the role, and passes the clients on
digests.py            the digests that the state must have
backend.py            the interface of the part that depends on the role
learner.py            the backend of followers and observers, and of members without a leader
uplink.py             paces what that backend sends to the leader
read_only.py          the backend of a member that serves reads without a quorum
ttl_clock.py          how much time has passed since a transaction, although wall clocks jump
snapshots.py          snapshots of the state: made for the disk and for learners, and received
snapshot_progress.py  what the operator is told about snapshots between members
membership.py         conversion between voter sets (zab) and configurations (clients)
static_members.py     the members that the servers' files name, and the change that follows
operator_log.py       the lines for the log
status.py             facts and counters for monitoring

sessions/   when a session opens, moves and expires, and whether its client may get a reply
zookeeper/  ZooKeeper's clients: handshakes, requests, reads, watches
keys/       requests on keys, which come from clients of other protocols
leader/     the backend of the leader: it turns writes into transactions
readers/    the replica of a reader process, and what the main process does for it
"""
