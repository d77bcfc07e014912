"""What every start of a server does with its data directory, before any event loop runs.

`root` is the directory that the settings name.  `data_dir` and `place` are where the files lie:
under `zkpy etcd`, that is inside the directory `member` of `root`.

The decision does no I/O:

start_plan.py        decides how a server starts: the table of all cases
facts.py             what the decision knows
outcomes.py          what it can decide
restored.py          the cases with a restored backup
peers.py             what the answers of other servers mean
tokens.py            the token that keeps two clusters apart
marker_changes.py    the marker files that a plan writes and removes

The other modules use the disk:

procedure.py         reads the facts, and carries the plan out
data.py              opens the directory
markers.py           files that commands leave for the next start
member_directory.py  what `zkpy etcd` finds in the directory `member`
flat_layout.py       moves data from beside `member` into it
memory_limit.py      the memory that the process may use, and the limits that follow from it
moved_ports.py       keeps the ports that a reconfig has given
mounts.py            disks that belong below a directory and are not mounted
startup_checks.py    refuses a disk that is missing, damaged or full
spoiled_end.py       finds a spoiled end of the log
"""
