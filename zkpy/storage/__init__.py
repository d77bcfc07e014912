"""The files of a server: log, snapshots, identity record.  Knows only zxids and bytes.

disk.py       carries out what the core asks for; opens the directory at boot
datadir.py    where each file lies, and the locks
identity.py   the identity record
txnlog.py     writes the log
log_reader.py reads the log at boot
log_cut.py    truncates the log
segments.py   names and removes the log's files
record.py     the byte format of the log
snapshots.py  their files
inspect.py    reads logs and snapshots for the commands, beside a running server
reach.py      finds the earliest point that the files can rebuild
fs.py         the calls of the operating system that the others use
shrinking.py  frees large removed files in pieces
uring.py      writes and syncs without a Python thread
"""

from zkpy.storage.disk import Storage, StorageOptions
from zkpy.storage.fs import File, FileSystem, Lock, OsFileSystem

__all__ = ["File", "FileSystem", "Lock", "OsFileSystem", "Storage", "StorageOptions"]
