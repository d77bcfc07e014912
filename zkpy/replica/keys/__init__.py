"""Requests to keyspaces, as one member takes them: `Replica.keys`.

requests.py        writes, reads and questions about leases, from the call to the answer
validation.py      refuses malformed requests before anything is sent
work_limit.py      refuses requests that would keep a member busy for too long
response_limit.py  refuses requests whose answers would not fit into the memory
authorization.py   authorizes a request by the state in which it takes effect
intervals.py       finds the watched ranges that contain a key
watches.py         what has changed, for each watch
roles.py           the way of a request to the leader
leader_role.py     what the leader does with such a request
lease_expiry.py    the leader ends the leases whose clients are silent
audit.py           the audit log's lines for such leases
compaction.py      the leader keeps histories short
space_alarm.py     the leader raises etcd's alarm at the bound on stored data
"""
