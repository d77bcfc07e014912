"""Reads and writes Apache ZooKeeper's data, for `zkpy migrate`, `import` and `export`.

records.py    the records in its files, in jute
snapshot.py   snapshot files: bytes in, bytes out
log.py        log files, also of a server that still writes them
tree.py       the tree in these files, and how a log is replayed on it
directory.py  the files of a data directory that count
convert.py    the tree into the replicated state, and back
translate.py  transactions of the log into those of the state
shutdown.py   whether ZooKeeper has ended, and which server has its last writes
"""
