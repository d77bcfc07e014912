"""The life of a session.  The first three modules explain its expiry.

tracker.py         the leader decides when a session opens, moves and ends
leases.py          what the leader knows of the clients of other members
reply_gate.py      whether a client may get a reply now
probes.py          how a member learns that its leader still leads, and has heard it
expiry_queue.py    which deadline is due
moves.py           records in the log that a session has moved to another member
stepwise_close.py  closes a session with many ephemerals in several transactions
failover.py        which connections outlast a change of leader
local.py           sessions that only one member knows
old_members.py     links with members of 0.4.0, which have no session leases
"""
