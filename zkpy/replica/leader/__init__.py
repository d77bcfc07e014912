"""The backend of the leader.

backend.py       proposes writes, and tracks which server has which session
prepare.py       a write -> transaction, against tree and pending changes
pending_changes.py what is prepared but not yet applied
consul_znodes.py the znodes of Consul's API, which the ACL of their parent does not give away
quotas.py        writes that exceed a quota
data_bound.py    writes that exceed the bound on stored data
work_limit.py    multis that go through too much stored data
session_ends.py  the end of a session with many ephemerals, in steps
moves.py         records in the log that a session has moved to another server
auto_reconfig.py changes of members that no client asks for, such as the vote of a new member
expiry.py        which sessions are due
"""
