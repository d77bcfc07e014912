"""Work on the data directory of a stopped server.

bootstrap.py      `zkpy init`
recover.py        one member goes on alone after the majority is lost for good
spoiled_log.py    cuts a spoiled end off the log
takeover.py       fills a directory with ZooKeeper's data, and follows its log
migrate.py        waits until ZooKeeper has stopped, and takes over
transfer.py       import from ZooKeeper, and export
restore.py        fills a directory with a backup
etcdutl.py        converts a directory that etcdutl has restored
keys_file.py      the keys in an export

backups/          the formats of backups, and what a restore changes in them
zookeeper_files/  reads and writes Apache ZooKeeper's files

Nothing here needs an event loop.  The commands are in `zkpy.cli`.
"""
