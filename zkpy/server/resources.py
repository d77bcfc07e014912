"""Takes what one server has for itself: its ports, and then its data directory.

Whatever can refuse the start does so before the directory is changed.
"""

import logging
import socket
from contextlib import ExitStack, suppress
from functools import partial

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config import Config
from zkpy.replica.core import Replica
from zkpy.server.boot import (
    bind_clients,
    build_authenticator,
    build_replica,
    read_certificates,
    read_election_keys,
    read_member_logins,
)
from zkpy.server.clock import monotonic_ns
from zkpy.server.disk.space import Space, measure_free, reserve_of
from zkpy.server.listeners import Port, bind_http
from zkpy.server.members.ports import Ports, bind_ports
from zkpy.server.startup_retry import retry_start
from zkpy.start import member_directory, procedure
from zkpy.start.data import OpenData, fit_volume, open_storage
from zkpy.start.facts import EtcdStart
from zkpy.start.outcomes import Plan
from zkpy.start.start_plan import plan_start
from zkpy.start.startup_checks import check_data, refuse_unmounted
from zkpy.storage import Storage

log = logging.getLogger("zkpy.server")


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
    replica: Replica
    entries: int
    """How many entries the log has after the last snapshot."""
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


def rehearse(config: Config) -> None:
    """Raise the errors of a start that do not depend on the data, and take nothing."""
    for tls in (config.tls, config.members_tls, config.web_tls, config.metrics_tls):
        read_certificates(tls)
    read_election_keys(config)
    read_member_logins(config)
    build_authenticator(config.access)
    with ExitStack() as taken:
        _bind(config, taken)
    refuse_unmounted(config)


def find_peer_obstacle(config: Config) -> ConfigError | None:
    """Why the port for members cannot be used.  None if the ports for clients are taken too: the
    last process of this server may be about to leave them all."""
    with ExitStack() as taken:
        try:
            read_certificates(config.members_tls)
            bind_ports(config, taken)
        except ConfigError as why:
            with suppress(ConfigError):
                bind_http(config, taken)
                return why
    return None


def _bind(
    config: Config, taken: ExitStack
) -> tuple[Ports | None, list[socket.socket], list[socket.socket], list[Port]]:
    members = bind_ports(config, taken) if config.is_ensemble else None
    clients = [taken.enter_context(each) for each in bind_clients(config, config.client)]
    secure = [taken.enter_context(each) for each in bind_clients(config, config.secure)]
    return members, clients, secure, bind_http(config, taken)


def _acquire(
    config: Config, stack: ExitStack, open_data: OpenData, etcd: EtcdStart | None
) -> Resources:
    """Give all back after an error: the next try begins anew."""
    with ExitStack() as taken:
        ports = _bind(config, taken)
        refuse_unmounted(config)
        reserve = reserve_of(fit_volume(config.segment_bytes, config.log_dir))
        space = Space((config.data_dir, config.log_dir), reserve)
        opened_ns = monotonic_ns()
        storage, recovered = open_data(config, space.on_full, space.wait_for_room)
        try:
            directory = procedure.describe_directory(config.data_dir, recovered)
            plan = procedure.require_plan(
                plan_start(procedure.gather_facts(config, directory, etcd))
            )
            check_data(config, recovered, measure_free((config.log_dir,)))
            recovered.identity = plan.identity or recovered.identity
            replica = build_replica(config, recovered, plan)
            procedure.carry_out(plan, config.data_dir, storage, recovered)
        except BaseException:
            storage.close()
            raise
        stack.enter_context(taken.pop_all())
    for note in recovered.notes:
        log.warning("%s: %s", config.data_dir, note)
    member_directory.make_wal_file(config.data_dir)
    return Resources(*ports, space, storage, replica, len(recovered.entries), plan, opened_ns)
