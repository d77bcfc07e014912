"""Ordered tables of keys with history, beside the tree of znodes.

    row         a key with its value and numbers, packed
    table       rows in the order of their keys
    work        long requests, a part in each pass of the core
    scanner     reads and sorts in such parts
    history     changes, and reads of old revisions
    lease       leases, and the rows that belong to them
    keyspace    a table with revisions, history and leases
    plans       transactions step by step, and in drafts
    leftovers   frees long transactions in parts
    etcd        what etcd's requests do to a keyspace
    consul      what Consul's do
    keyspaces   all keyspaces of a state, and the transactions that change them

A keyspace comes into being with its first transaction.  Where none is used, there is nothing.
"""
