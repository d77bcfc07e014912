"""What this server writes.

log_disk.py      makes log batches durable
overlap.py       times them, and says when writes stop waiting for others
threads.py       threads for blocking writes: log batches, snapshots
housekeeping.py  writes snapshots and the log's next file, removes old ones
retention.py     chooses the old files to keep for an undo
space.py         watches the room on the disk, and waits for it
usage.py         sizes and snapshots, for the commands
"""
