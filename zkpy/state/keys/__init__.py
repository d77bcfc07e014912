"""Ordered tables of keys with history, beside the tree of znodes.

row.py           a key with its value and numbers, packed into bytes
table.py         SortedRows: rows in the order of their keys
history.py       the changes of a keyspace, and reads of old revisions
lease.py         a lease, with the rows that belong to it
keyspace.py      a table with revisions, history and leases
etcd_rules.py    what etcd's requests do to a keyspace
consul_rules.py  what Consul's requests do to a keyspace
refusals.py      the reasons for which a request is refused
keyspaces.py     all keyspaces of a state, and the transactions that change them
snapshot.py      keyspaces in a snapshot

A keyspace comes into being with its first transaction.
"""
