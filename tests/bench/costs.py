"""For each request of each protocol: the sizes that its cost depends on, and the scenes of
`steps.py` and `products.py` that measure it.

A row has the names of requests, their sizes, and the scenes.  `test_costs.py` notices a request
without a row, and a row with several sizes but no scene.
"""

ZOOKEEPER = [
    ("PING SYNC CHECK_WATCHES CREATE_SESSION SASL", "", ""),
    ("AUTH WHO_AM_I", "identities", ""),
    ("RECONFIG", "members", ""),
    ("ADD_WATCH REMOVE_WATCHES", "path", ""),
    ("SET_WATCHES SET_WATCHES2", "paths, depth", "watched_multi words"),
    ("GET_DATA EXISTS GET_ACL", "ACL entries, identities, waiting reads", "long_acl"),
    ("GET_CHILDREN GET_CHILDREN2", "children, names, waiting reads", "znodes long_names"),
    ("GET_ALL_CHILDREN_NUMBER", "descendants", ""),
    ("GET_EPHEMERALS", "ephemerals", ""),
    ("MULTI_READ", "operations, ACL entries, identities", "long_acl"),
    (
        "CREATE CREATE2 CREATE_CONTAINER CREATE_TTL SET_ACL",
        "ACL entries, identities, depth, quotas, the parent's data, watchers",
        "new_acls many_identities deep_path inner_quotas nested_quotas large_znodes",
    ),
    (
        "SET_DATA CHECK",
        "ACL entries, identities, depth, old data, watchers",
        "long_acl many_identities watchers watchers_of_a_long_acl watched_ancestors large_znodes",
    ),
    (
        "DELETE DELETE_CONTAINER",
        "ACL entries, depth, old data, the names of siblings, watchers",
        "acls_of_many_znodes deep_path long_names places_of_registrations",
    ),
    ("MULTI", "operations, all sizes of each operation", "multis long_acl watched_multi"),
    (
        "CLOSE_SESSION",
        "ephemerals, all sizes of a delete",
        "sessions acls_of_many_znodes watched_ancestors watched_provider",
    ),
]

ETCD = [
    (
        "MemberAdd MemberRemove MemberUpdate MemberList MemberPromote Alarm MoveLeader Status",
        "members",
        "",
    ),
    ("Defragment Hash HashKV Downgrade Check LeaseGrant", "", ""),
    ("Snapshot", "stored data", ""),
    ("Range RangeStream", "keys, bytes of keys and values", "ranges large_values long_keys"),
    ("Put", "watchers, roles, permissions", "key_watchers roles_of_a_user"),
    ("DeleteRange", "keys, watchers", "watched_delete"),
    (
        "Txn",
        "operations, nesting, permissions, all sizes of each operation",
        "transactions refused_transaction nested_transactions permissions_of_a_user",
    ),
    ("Watch Compact", "changes, watched ranges", "overlapping_watches"),
    ("LeaseRevoke LeaseTimeToLive", "keys, bytes of keys", "lease long_keys"),
    ("LeaseKeepAlive", "permissions", ""),
    ("LeaseLeases", "leases", ""),
    ("AuthEnable AuthDisable AuthStatus Authenticate UserAdd UserDelete RoleAdd", "", ""),
    ("UserGet UserChangePassword UserGrantRole UserRevokeRole RoleList", "roles", ""),
    ("UserList RoleDelete", "stored users", ""),
    ("RoleGet RoleGrantPermission RoleRevokePermission", "permissions", ""),
    ("Lock Unlock Campaign Proclaim Leader Observe Resign", "contenders", ""),
]

CONSUL = [
    ("keys.read keys.write", "keys, depth of rules", "consul deep_rule"),
    ("keys.delete keys.transact", "keys, rules, operations", "consul rules_for_keys"),
    ("sessions.create", "named checks, checks of a node", "large_node"),
    ("sessions.destroy", "locks", "consul"),
    ("sessions.renew sessions.info catalog.mesh_instances port.refuse_restore port.greet", "", ""),
    ("sessions.list_all sessions.list_of_node", "sessions", ""),
    (
        "catalog.services catalog.instances catalog.nodes catalog.node catalog.node_services "
        "catalog.health catalog.checks_of_service catalog.checks_of_node catalog.checks_in_state "
        "catalog.summaries catalog.agents_services catalog.agents_service catalog.agents_checks "
        "catalog.agents_health_by_id catalog.agents_health_by_name catalog.targets",
        "instances, tags, checks, terms of the filter, regular expressions",
        "long_filter many_tags one_large_instance one_hidden_instance",
    ),
    (
        "registrations.register registrations.deregister registrations.maintain "
        "registrations.register_check registrations.deregister_check registrations.succeed "
        "registrations.warn registrations.fail registrations.update registrations.maintain_node "
        "registrations.register_entity registrations.deregister_entity",
        "tags, checks, instances of the node, holders of an id, slashes in the name, ACL entries",
        "one_large_instance large_node shared_check_ids deep_name",
    ),
    ("port.send_backup", "stored data", ""),
    (
        "ensemble.agent ensemble.members ensemble.datacenters ensemble.leader ensemble.peers",
        "members",
        "",
    ),
    ("port.resolve", "instances, tags", "many_tags"),
]

DNS = [("service", "instances, tags", "many_tags"), ("node", "instances", ""), ("addr", "", "")]

ADMIN = [
    (
        "configuration dirs environment get_trace_mask set_trace_mask hash is_read_only ruok "
        "stat_reset watch_summary initial_configuration last_snapshot system_properties zabstate",
        "",
        "admin_commands words",
    ),
    ("leader observers voting_view", "members", "admin_commands"),
    ("connections connection_stat_reset server_stats stats", "connections", "admin_commands words"),
    ("monitor", "connections, quotas", "admin_commands words"),
    ("dump watches watches_by_path", "paths, their length and depth", "admin_commands words"),
]
"""Each four-letter word is the short name of one of these commands."""

CONSOLE = [
    (
        "node children search uses sessions locks count delete-all login",
        "znodes, depth, ACL entries",
        "console",
    ),
    ("set rollback create delete set-acl end", "the request", ""),
    ("etcd/node etcd/set etcd/create etcd/delete etcd/login etcd/end", "the request", ""),
    ("consul/node consul/set consul/create consul/delete consul/end", "the request", ""),
    ("etcd/children etcd/search etcd/count etcd/delete-all etcd/locks", "keys", ""),
    ("consul/children consul/search consul/count consul/delete-all consul/locks", "keys", ""),
    ("etcd/history", "changes", ""),
    ("etcd/leases consul/sessions", "leases", ""),
    ("consul/services consul/service consul/deregister", "instances, tags", "many_tags"),
]
