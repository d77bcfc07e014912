"""Takes what one server has for itself: its ports, and then its data directory.

A port that is taken is found while nothing has been touched.
"""

import socket
from contextlib import ExitStack
from functools import partial

import attrs

from zkpy.base.effects import Recovered
from zkpy.config import Config
from zkpy.offline import start
from zkpy.offline.data import OpenData, fit_volume, open_storage
from zkpy.offline.start_plan import EtcdStart, Plan, plan_start
from zkpy.offline.startup_checks import check_data, refuse_unmounted
from zkpy.server.boot import bind_clients
from zkpy.server.clock import monotonic_ns
from zkpy.server.disk.space import Space, measure_free, reserve_of
from zkpy.server.http.admin_ports import Port, bind_http
from zkpy.server.members.ports import Ports, bind_ports
from zkpy.server.startup_retry import retry_start
from zkpy.storage import Storage


@attrs.define
class Resources:
    """What one server has for itself while it runs."""

    members: Ports | None
    """None for a server alone."""
    clients: list[socket.socket]
    secure: list[socket.socket]
    http: list[Port]
    space: Space
    storage: Storage
    recovered: Recovered
    plan: Plan
    opened_ns: int
    """When the data directory was opened."""


def acquire(
    config: Config,
    stack: ExitStack,
    open_data: OpenData = open_storage,
    etcd: EtcdStart | None = None,
) -> Resources:
    """Bind the ports until `stack` is left, and open the data directory; wait for what another
    server is about to leave.  Raises ConfigError or StorageError."""
    return retry_start(partial(_acquire, config, stack, open_data, etcd))


def _acquire(
    config: Config, stack: ExitStack, open_data: OpenData, etcd: EtcdStart | None
) -> Resources:
    """Give all back after an error: the next try begins anew."""
    with ExitStack() as taken:
        members = bind_ports(config, taken) if config.is_ensemble else None
        clients = [taken.enter_context(each) for each in bind_clients(config, config.client)]
        secure = [taken.enter_context(each) for each in bind_clients(config, config.secure)]
        http = bind_http(config, taken)
        refuse_unmounted(config)
        reserve = reserve_of(fit_volume(config.segment_bytes, config.log_dir))
        space = Space((config.data_dir, config.log_dir), reserve)
        opened_ns = monotonic_ns()
        storage, recovered = open_data(config, space.on_full, space.wait_for_room)
        try:
            directory = start.describe_directory(config.data_dir, recovered)
            plan = start.insist(plan_start(start.gather_facts(config, directory, etcd)))
            check_data(config, recovered, measure_free((config.log_dir,)))
            start.carry_out(plan, config.data_dir, storage, recovered)
        except BaseException:
            storage.close()
            raise
        stack.enter_context(taken.pop_all())
    return Resources(members, clients, secure, http, space, storage, recovered, plan, opened_ns)
