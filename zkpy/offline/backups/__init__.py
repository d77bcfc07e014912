"""Backups: their formats, and what a restore changes in them.

archive.py        zkpy's own backup file, also wrapped as Consul's clients expect it
bolt.py           reads the database files of etcd
etcd_snapshot.py  turns such a file into keys, leases, users and roles
etcd_directory.py recognises a data directory that etcdutl has restored
sources.py        finds out what kind of backup a path is, and reads it
earlier.py        rebuilds an earlier state from a copy of a data directory
advance.py        raises all numbers that clients can have seen, and ends their sessions
"""
