"""Work on the data directory of a stopped server.

data.py            opens the directory, also for a server that starts
start_plan.py      decides how a server starts: the table of all cases
start.py           reads the facts for that, and carries the plan out
markers.py         files that commands leave for the next start
member_directory.py  the directory `member`, which etcd's scripts look for
bootstrap.py       `zkpy init`
memory_limit.py    the memory that the process may use, and the limits that follow from it
mounts.py          disks that belong below a directory and are not mounted
startup_checks.py  refuses a disk that is missing, damaged or full
recover.py         one member goes on alone after the majority is lost for good
spoiled_log.py     cuts a spoiled end off the log
takeover.py        fills a directory with ZooKeeper's data, and follows its log
migrate.py         waits until ZooKeeper has stopped, and takes over
transfer.py        import from ZooKeeper, and export
restore.py         fills a directory with a backup
keys_file.py       the keys in an export

backups/          the formats of backups, and what a restore changes in them
zookeeper_files/  reads and writes Apache ZooKeeper's files

Nothing here needs an event loop.  The commands are in `zkpy.cli`.
"""
