"""The web console at `/` of the admin server: what the page shows, made from what the server knows.

No sockets and no tasks here; `zkpy.server.admin.console` has them, and `page/` what the browser
loads.

    csrf.py            which requests are from the page itself
    members.py         the ensemble as one member sees it
    overview.py        the first screen: the verdict, figures, and how they are said
    attention.py       what needs attention, and what to do about it
    tree.py            znodes: read, listed, searched, changed
    subtree.py         a znode with all below it: counted and deleted
    acl.py             the ACL of a znode, replaced
    znode_purposes.py  locks, elections, services ... recognised by their znodes
    configurations.py  published configurations: history, subscribers, new revisions
    sessions.py        sessions, and what each one holds
    key_requests.py    the requests about etcd and Consul
    stores.py          what the browsers of their keys have in common
    etcd.py            etcd's keys, locks and leases
    consul.py          Consul's keys, sessions and services

The tree is read and changed as a client outside would (`Client`), so ACLs, versions and quotas hold
without a rule of their own here.  Only the names of children come straight from the tables: a reply
with 100,000 names would hold up other clients.
"""
