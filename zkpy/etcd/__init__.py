"""etcd's v3 API: what an ensemble answers to etcd's clients.

grpc.py         calls over HTTP/2: messages in and out, and a status at the end
json_codec.py   the same messages as JSON
methods.py      which function answers which method
calls.py        a call, as the methods see it
deadlines.py    ends the calls whose `grpc-timeout` has passed
meter.py        counts and times each call
audit.py        the audit log's lines for a call
api.py          passes requests on to the core, and its answers back
kv.py           the methods that read and write keys
watches.py      the stream of watches
leases.py       the methods on leases
locks.py        locks and elections that the server waits for
cluster.py      members, status and hashes
leadership.py   the handover of the lead to another member
alarms.py       the alarm about space
backup.py       the snapshot that etcdctl saves
database_file.py writes keys as a database file of etcd
bolt_format.py  the records in such a file
auth.py         the methods that manage users and roles
users.py        users and roles as they are stored
tokens.py       what a client gets for its password
permissions.py  who may send which request

There is no I/O here. `zkpy.server.etcd` has the port, and `zkpy.replica.keys` has the keys.
"""
