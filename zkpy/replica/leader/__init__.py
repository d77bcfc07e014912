"""The backend of the leader.

backend.py          proposes writes, and joins the parts below
prepare.py          a write -> transaction, against tree and pending changes
pending_changes.py  what is prepared but not yet applied
consul_znodes.py    the znodes of Consul's API, which the ACL of their parent does not give away
quotas.py           writes that exceed a quota
data_bound.py       writes that exceed the bound on stored data
work_limit.py       multis that go through too much stored data
answers.py          answers that need no log entry
syncs.py            syncs that wait for a quorum
containers.py       finds empty containers and expired TTL znodes
reconfigs.py        changes of members
auto_reconfig.py    changes of members that no client asks for
"""
