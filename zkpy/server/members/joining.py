"""Finds the members of a server that `zkpy etcd` starts: its own id, and the other ones.

A member has both in its data.  Any other server asks those in `--initial-cluster` (`inquiry`), as
etcd does, because `etcdctl member add` has chosen its id.  `start_plan` decides; this module only
fetches what it asks for.
"""

import logging
import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs

from zkpy.base.membership import PeerAddress
from zkpy.config import Config
from zkpy.config.etcd_members import MemberList
from zkpy.offline import start
from zkpy.offline.start_plan import (
    Answers,
    Ask,
    EtcdData,
    EtcdStart,
    Prepare,
    plan_start,
    stored_members,
)
from zkpy.server.boot import read_certificates, read_member_logins
from zkpy.server.clock import wall_ms
from zkpy.server.members.inquiry import ask_for_members

log = logging.getLogger("zkpy.server")

Load = Callable[[MemberList | None], Config]
"""Returns the settings with these members, or with those in the flags."""


def find_start(data_dir: str, is_forced: bool, load: Load) -> tuple[Config, EtcdStart]:
    """Raises ConfigError, and NotYetError if the server has to wait."""
    directory = start.peek(data_dir)
    config = load(stored_members(directory))
    etcd = EtcdStart(config.etcd.name, config.ssl_quorum, is_forced, _find_etcd_data(config))
    etcd = attrs.evolve(etcd, is_new=config.ensemble_autocreate)
    while True:
        outcome = plan_start(start.gather_facts(config, directory, etcd))
        if isinstance(outcome, Ask):
            etcd = attrs.evolve(etcd, answers=_ask(config, outcome.addresses))
        elif isinstance(outcome, MemberList):
            config, etcd = load(outcome), attrs.evolve(etcd, has_list=True)
        elif isinstance(outcome, Prepare):
            _prepare(config, outcome)
            return find_start(data_dir, is_forced, load)
        else:
            start.insist(outcome)
            return config, etcd


def _find_etcd_data(config: Config) -> EtcdData:
    if not os.path.exists(os.path.join(config.data_dir, "member", "snap", "db")):
        return EtcdData.NONE
    from zkpy.offline.backups.etcd_directory import read_restored

    return EtcdData.RESTORED if read_restored(config.data_dir, config.log_dir) else EtcdData.USED


def _prepare(config: Config, work: Prepare) -> None:
    if work is Prepare.RECOVER:
        start.force_new_cluster(config)
        return
    from zkpy.offline.restore import CONVERTED, convert_etcd_directory

    convert_etcd_directory(config, wall_ms())
    log.warning(
        "%s: the snapshot that etcdutl has restored is converted; %s is no longer needed",
        *(config.data_dir, CONVERTED),
    )


def _ask(config: Config, addresses: Sequence[PeerAddress]) -> Answers:
    certificates = read_certificates(config.members_tls)
    mechanism = read_member_logins(config) if config.members_access.authenticates else None
    with ThreadPoolExecutor(len(addresses), "zkpy-joining") as threads:
        results = threads.map(partial(ask_for_members, config, certificates, mechanism), addresses)
        return dict(zip(addresses, results, strict=True))
