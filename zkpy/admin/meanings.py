"""What each figure of `mntr` means, by its name in Prometheus: `/metrics` says it.

Times are in milliseconds unless the name says seconds, and sizes in bytes.
Events are counted since the start of the process.
"""

from typing import Final

_TEXT: Final = """
num_alive_connections          open connections, including the one that asks
connection_request_count       accepted handshakes
connection_rejected            connections beyond a limit, and handshakes without a token
connection_token_deficit       tokens missing from a full bucket at a handshake
connection_revalidate_count    clients that reconnected with a session
revalidate_count               sessions that other members asked this leader about
auth_failed_count              refused auth packets and SASL exchanges
outstanding_tls_handshake      TLS handshakes in progress
tls_handshake_exceeded         connections closed because too many TLS handshakes were in progress
unsuccessful_handshake         failed TLS handshakes
connection_drop_count          connections that clients ended without closing their session
connection_dropped             connections that the server ended because the client did not read
cnxn_closed_without_zk_server_running   handshakes refused because there was no quorum
sessionless_connections_expired         connections closed because no handshake came in time
stale_sessions_expired         expired sessions; local ones at their server, others at the leader
global_sessions                sessions of the ensemble
local_sessions                 local sessions of this server
outstanding_requests           writes of this server's clients that are under way
request_throttle_wait_count    pauses in reading from a client because of too many writes
throttled_ops                  requests refused because the disk was nearly full
packets_received               requests, handshakes and four-letter words
packets_sent                   replies and watch events
bytes_received_count           bytes from clients
bytes_sent_count               bytes to clients
response_bytes                 bytes of replies
watch_bytes                    bytes of watch events
last_client_response_size      size of the last reply or event; -1 before the first
min_client_response_size       size of the smallest reply or event
max_client_response_size       size of the largest reply or event
avg_latency                    mean time from the arrival of a client's bytes to the reply
min_latency                    shortest time from the arrival of a client's bytes to the reply
max_latency                    longest time from the arrival of a client's bytes to the reply
readlatency                    latency of reads, sampled
updatelatency                  latency of writes, sampled; to open or close a session is one
znode_count                    znodes
ephemerals_count               ephemeral znodes
approximate_data_size          bytes of all paths and data
stored_bytes                   estimated memory of the data of all protocols, without history
stored_bytes_max               bound at which writes that add data are refused; 0 if there is none
watch_count                    watches of all kinds
node_created_watch_count       connections notified by one event
node_deleted_watch_count       connections notified by one event
node_changed_watch_count       connections notified by one event
node_children_watch_count      connections notified by one event
digest_mismatches_count        times that this server's data differed from the leader's or the log's
fsynctime                      time to write and sync a batch of the log
sync_processor_batch_size      log entries in a batch
snapshottime                   time until a snapshot is durable; requests are served meanwhile
dbinittime                     time to read snapshot and log at the start
startup_txns_loaded            log entries read at the start
compiled                       1: the compiled core runs; 0: the Python sources
disk_low                       1 while the disk is nearly full
disk_slow                      1 while the disk is much slower than the others'
open_file_descriptor_count     open files
max_file_descriptor_count      limit of open files
uptime                         time since the start of the process
quorum_size                    number of voters, without those that have the weight 0
current_epoch                  grows with each new leader
looking_count                  elections with this server; 1 after an undisturbed start
leader_changes_count           times that this server went on to serve under a new leader
leader_doubts_count            times that the leader was silent for failoverTimeout
election_time                  time to elect a leader
unavailable_time               from the loss of the leader, or the start, until this server served
leader_unavailable_time        unavailable_time, if this server became the leader
follower_sync_time             time to synchronise a follower with the leader
observer_sync_time             time to synchronise an observer with the leader
proposal_count                 log entries that this leader proposed
commit_count                   proposed log entries that were committed
learner_proposal_received_count   log entries proposed to this follower or observer
learner_commit_received_count     log entries committed, as this follower or observer heard
diff_count                     members synchronised by missing log entries
snap_count                     members synchronised by a snapshot
inflight_diff_count            members that were being synchronised at once by log entries
inflight_snap_count            members that were being synchronised at once by a snapshot
quorum_ack_latency             from a proposal until a quorum has it on disk, sampled
ack_latency                    from a proposal until this member has it on disk, sampled
learners                       members connected to this leader
synced_followers               synchronised voters
synced_observers               synchronised observers
synced_non_voting_followers    synchronised servers that are not in the configuration
pending_syncs                  clients' sync requests that wait for a quorum
leader_uptime                  time since this server became the leader
last_proposal_size             size of the last log entry; -1 before the first
min_proposal_size              size of the smallest log entry
max_proposal_size              size of the largest log entry
max_learner_lag                log entries that the slowest synchronised member has not acknowledged
learner_lag                    committed log entries that the disk of this server still lacks
quota_count_limit_per_namespace   znodes allowed below the first element of a path
quota_count_usage_per_namespace   znodes below the first element of a path, with a quota
quota_bytes_limit_per_namespace   bytes allowed below the first element of a path
quota_bytes_usage_per_namespace   bytes below the first element of a path, with a quota
quota_exceeded_error_per_namespace   writes refused because of a quota
zkpy_serving                   1 while this server is part of a quorum and serves clients
zkpy_is_leader                 1 on the leader, and on a server that is alone
zkpy_requests_total            requests of each protocol
zkpy_request_errors_total      failed requests, without ordinary answers such as a missing key
zkpy_request_duration_seconds  time until the answer, without requests that wait on purpose
zkpy_sync_duration_seconds     time to write and sync a batch of the log
zkpy_certificate_expiry_seconds         when a certificate of this server expires, since 1970
zkpy_consul_requests_total              answered requests of Consul's clients
zkpy_consul_request_duration_seconds    time until the answer, without blocking queries
zkpy_health_checks                      health checks of the services in Consul's catalog
grpc_server_started_total               calls of etcd's clients, by gRPC or JSON
grpc_server_handled_total               calls of etcd's clients that have ended
grpc_server_handling_seconds            duration of calls, without watches, locks and elections
etcd_disk_wal_fsync_duration_seconds    time to write and sync a batch of the log
etcd_network_client_grpc_received_bytes_total   bytes from etcd's clients over gRPC
etcd_network_client_grpc_sent_bytes_total       bytes to etcd's clients over gRPC
etcd_network_peer_received_bytes_total  bytes from other members
etcd_network_peer_sent_bytes_total      bytes to other members
etcd_server_has_leader                  1 while this server knows a leader
etcd_server_is_leader                   1 on the leader
etcd_server_leader_changes_seen_total   times that this server went on to serve under a new leader
etcd_server_proposals_committed_total   log entries that this server has written, of all protocols
etcd_server_proposals_applied_total     the same
etcd_server_proposals_failed_total      puts, deletes and transactions that ended as Unavailable
etcd_server_proposals_pending           puts, deletes and transactions that are under way
etcd_server_quota_backend_bytes         maxDataBytes, if it is set
etcd_server_id                          the id of this member, as a label
etcd_server_version                     the release of etcd whose API this is, as a label
etcd_cluster_version                    the same without its last number
etcd_mvcc_db_total_size_in_bytes        size of the data, as the method Status says it
etcd_mvcc_db_total_size_in_use_in_bytes   the same, because no space is wasted
etcd_debugging_mvcc_keys_total          etcd's keys
etcd_debugging_mvcc_current_revision    the present revision
etcd_debugging_mvcc_compact_revision    the revision of the last compaction
etcd_debugging_mvcc_watcher_total       watches of etcd's clients
etcd_debugging_mvcc_watch_stream_total  streams of watches
process_cpu_seconds_total      processor time
process_max_fds                limit of open files
process_open_fds               open files
process_resident_memory_bytes  memory in use
process_virtual_memory_bytes   address space
process_start_time_seconds     start of the process, since 1970
"""

_ROWS: Final = (line.partition(" ") for line in _TEXT.strip().splitlines())
MEANINGS: Final = {name: text.strip() for name, _, text in _ROWS}
