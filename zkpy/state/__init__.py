"""Everything replicated: the tree, sessions, lifetimes, quotas, digest, snapshots.  No IO.

apply.py      the whole state, and the only way to change it: a transaction
tree.py       znodes by their paths
table.py      the dictionary that holds them, and can be copied while it is in use
znode.py      one znode, as the bytes that clients read
listing.py    the names below a znode with many children
paths.py      which paths are legal
ancestors.py  a set of paths that finds its members above a path
acl.py        who may do what
grants.py     the index of a long ACL
networks.py   addresses in ACLs of the scheme ip
x500.py       names in ACLs of the scheme x509
lifetimes.py  ephemerals, containers and TTL znodes
sessions.py   open sessions
quota.py      limits on branches, and their usage
size.py       an estimate of the memory that the data takes
digest.py     a number that is equal on all members at the same zxid
snapshot.py   the whole state as bytes, and back

registration_paths.py  where the registrations of Consul's clients are in the tree
"""
