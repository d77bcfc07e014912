"""The safety code, in areas, and the tests of each area."""

import tomllib
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Area:
    name: str
    code: str
    """One folder or file in each line.  Names after a file choose some of its functions."""
    tests: str
    """The paths of the tests, the nearest first."""

    def list_code(self):
        """Return the paths, each with its chosen functions."""
        return [(path, names) for path, *names in map(str.split, self.code.strip().splitlines())]

    def read_equivalents(self):
        """The mutants that cannot change what the code does: a name -> the reason."""
        path = Path(__file__).parent / "equivalent" / f"{self.name}.toml"
        groups = tomllib.loads(path.read_text())["equivalent"] if path.exists() else []
        return {name: group["reason"] for group in groups for name in group["mutants"]}


RECIPES = """tests/recipes/test_trust.py tests/recipes/simulated tests/recipes/test_hooks.py
    tests/recipes/test_callbacks.py tests/recipes/test_window.py tests/recipes/test_session.py
    tests/recipes/test_watches.py tests/recipes/locks tests/recipes/test_aio.py
    tests/recipes/test_election.py tests/recipes/test_queue.py tests/recipes/test_counter.py
    tests/recipes/test_misuse.py tests/recipes/test_barriers.py tests/recipes/test_life_cycle.py
    tests/recipes/config/test_subscriber.py tests/recipes/membership/test_cluster.py
    tests/recipes/writes tests/recipes/test_tasks.py tests/recipes/registry/test_discovery.py
    tests/recipes/test_patterns_in_tasks.py tests/recipes/test_patterns_in_outages.py
    tests/recipes/test_logins.py tests/recipes/test_put_order.py tests/recipes/test_interrupts.py"""

AREAS = (
    Area(
        "zab",
        """zkpy/zab
        zkpy/base/flow.py""",
        """tests/zab tests/simulator/test_scripts.py tests/simulator/test_synchronisation.py
        tests/simulator/test_elections.py tests/simulator/test_founding.py
        tests/simulator/test_failover.py tests/simulator/test_leader_serves.py
        tests/simulator/test_regressions.py tests/simulator/test_space.py
        tests/simulator/test_slow_disks.py tests/simulator/test_status.py
        tests/simulator/test_starts.py tests/replica/test_reconfig.py tests/replica/test_lag.py
        tests/replica/test_new_roles.py tests/replica/test_snapshots.py
        tests/simulator/test_slow_links.py tests/base/test_flow.py""",
    ),
    Area(
        "sessions",
        "zkpy/replica/sessions",
        """tests/replica/sessions tests/simulator/test_session_leases.py
        tests/simulator/test_holders.py tests/simulator/test_sessions.py
        tests/simulator/test_kept_clients.py tests/simulator/test_kept_clients_in_trouble.py
        tests/simulator/test_failover.py tests/simulator/test_local_sessions.py
        tests/replica/test_standalone.py tests/replica/test_steps.py tests/replica/test_new_roles.py
        tests/replica/test_readers.py tests/replica/zookeeper/test_local_sessions.py
        tests/replica/test_own_clients.py tests/replica/test_moved_sessions.py
        tests/replica/leader/test_work_limit.py tests/replica/zookeeper/test_many_events.py""",
    ),
    Area("shared", "zkpy/recipes/shared", RECIPES),
    Area(
        "locks",
        "zkpy/recipes/locks",
        """tests/recipes/simulated/test_locks.py tests/recipes/locks tests/recipes/test_aio.py
        tests/recipes/test_session.py tests/recipes/test_election.py tests/recipes/test_counter.py
        tests/recipes/test_misuse.py tests/recipes/writes/test_timeouts.py
        tests/recipes/test_interrupts.py""",
    ),
    Area(
        "members",
        "zkpy/server/members",
        "tests/server/members tests/cli/test_etcdutl.py tests/offline/test_refusals.py",
    ),
    Area(
        "start",
        "zkpy/start",
        """tests/start tests/simulator/test_starts.py tests/offline tests/server/test_boot.py
        tests/cli/test_etcdutl.py tests/server/etcd/test_runbooks.py
        tests/server/disk/test_space.py tests/test_platforms.py""",
    ),
    # The code that moves, cuts or deletes data files, apart from that of a start.
    Area(
        "files",
        """
        zkpy/storage/datadir.py
        zkpy/storage/disk.py _truncate _purge_before
        zkpy/storage/fs.py remove_tree write_new unlink
        zkpy/storage/log_cut.py
        zkpy/storage/segments.py purge_segments
        zkpy/storage/snapshots.py begin _put_in_place abandon
        zkpy/storage/txnlog.py resume _reopen _remove_spare _create_next _name_spare
        zkpy/config/member_directory.py
        zkpy/offline/etcdutl.py
        zkpy/offline/restore.py
        zkpy/offline/spoiled_log.py
        zkpy/offline/takeover.py
        zkpy/offline/transfer.py
        """,
        """tests/storage tests/start tests/offline tests/cli/test_backup.py
        tests/cli/test_etcdutl.py""",
    ),
    Area(
        "zookeeper-rights",
        """
        zkpy/state/acl.py
        zkpy/state/grants.py
        zkpy/state/networks.py
        zkpy/state/x500.py
        zkpy/replica/zookeeper/authentication.py
        zkpy/replica/zookeeper/digest_md5.py
        zkpy/replica/zookeeper/identities.py
        zkpy/replica/zookeeper/reads.py get_data exists get_acl _read_item _readable _check_read_acl
        zkpy/replica/zookeeper/watch_events.py find_readers _check notify
        zkpy/replica/zookeeper/watch_events.py _count_checks _acls_at_event
        zkpy/replica/leader/prepare.py _create_as _delete _is_consuls _delete_container
        zkpy/replica/leader/prepare.py _set_data _set_acl _check_version _reconfig _check_acl
        zkpy/replica/leader/consul_znodes.py
        """,
        """tests/state/test_acl.py tests/state/test_grants.py
        tests/replica/zookeeper tests/replica/leader
        tests/replica/test_standalone.py tests/replica/test_limits.py tests/replica/test_reconfig.py
        tests/server/consul/test_access.py tests/server/consul/test_signing_key.py
        tests/server/zookeeper/test_skip_acl.py tests/server/zookeeper/test_secure.py""",
    ),
    Area(
        "etcd-rights",
        """
        zkpy/etcd/auth.py
        zkpy/etcd/permissions.py
        zkpy/etcd/tokens.py
        zkpy/etcd/users.py
        zkpy/etcd/api.py start permit admits confirm write read update_rights _keep_tokens
        zkpy/etcd/watches.py _why_not
        zkpy/replica/keys/authorization.py
        """,
        """tests/etcd/test_auth.py tests/etcd/test_roles.py tests/etcd/test_tokens.py
        tests/replica/keys/test_authorization.py tests/etcd/test_backup.py""",
    ),
    Area(
        "consul-rights",
        """
        zkpy/consul/tokens.py
        zkpy/consul/kv.py permits may_read readable check _find_closed require _without_gaps
        zkpy/consul/catalog/changes.py may_change
        zkpy/consul/catalog/check_signatures.py
        zkpy/consul/catalog/view.py may_read instances at_node node
        zkpy/server/consul/callers.py
        zkpy/server/consul/checks.py admit _find_addresses _allows _is_callers
        zkpy/server/consul/key_store.py is_current authorizer write _authorize _unless_refused
        zkpy/server/consul/keys.py _show_key _begin_list _show_txn
        zkpy/server/consul/port.py answer _answer look
        zkpy/server/consul/registrations.py _own_machine deregister_entity
        zkpy/server/consul/sessions.py _authorizer
        zkpy/server/consul/signing_key.py
        """,
        """tests/consul/test_rights.py tests/server/consul/test_callers.py
        tests/consul/catalog tests/server/consul/test_access.py
        tests/server/consul/test_signing_key.py tests/server/consul/test_catalog_keys.py
        tests/server/consul/test_catalog.py tests/server/consul/test_nodes.py
        tests/server/consul/test_checks.py tests/server/rights tests/server/test_metrics.py""",
    ),
    Area(
        "admin-rights",
        """
        zkpy/admin/web.py _is_for_backup respond _list_paths _change _check_change
        zkpy/admin/tables.py is_public _shown _list_ephemerals
        zkpy/base/web_pages.py
        zkpy/config/reach.py
        zkpy/console/csrf.py
        zkpy/console/tree.py sees may
        zkpy/replica/status.py may_read
        zkpy/server/admin/backup_rights.py
        zkpy/server/admin/backups.py answer_admin _log_in _prepare _check
        zkpy/server/admin/console.py answer _show_file _answer _check_reach _read_user
        zkpy/server/admin/console_sessions.py
        """,
        """tests/admin/test_web.py tests/base/test_web_pages.py tests/console/test_rights.py
        tests/console/test_console.py tests/server/admin/test_backups.py
        tests/console/test_repairs.py tests/console/test_stores.py tests/server/rights""",
    ),
)
