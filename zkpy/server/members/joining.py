"""Finds the members of a server that `zkpy etcd` starts: its own id, and the other ones.

A member has both in its data.  Any other server asks those in `--initial-cluster` (`inquiry`), as
etcd does, because `etcdctl member add` has chosen its id.  `start_plan` decides; this module only
fetches what it asks for.

Work on the directory waits until nothing can refuse the start: the next plan is made for the
directory as that work will leave it.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs

from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.membership import PeerAddress
from zkpy.config import Config
from zkpy.config.etcd_members import MemberList
from zkpy.server.boot import read_certificates, read_member_logins
from zkpy.server.clock import wall_ms
from zkpy.server.members.inquiry import ask_for_members
from zkpy.server.resources import rehearse
from zkpy.start import procedure
from zkpy.start.member_directory import set_data_aside
from zkpy.start.start_plan import (
    Answers,
    Ask,
    Directory,
    EtcdData,
    EtcdStart,
    Prepare,
    judge_removal,
    plan_start,
    stored_members,
)
from zkpy.storage.disk import describe

Load = Callable[[MemberList | None], Config]
"""Returns the settings with these members, or with those in the flags."""
Work = Callable[[], None]


def find_start(
    data_dir: str, is_forced: bool, load: Load, wants_snapshot: bool
) -> tuple[Config, EtcdStart]:
    """Raises ConfigError or StorageError, and NotYetError if the server has to wait."""
    directory = procedure.peek(data_dir)
    config, etcd = _load(directory, is_forced, load)
    etcd = attrs.evolve(
        etcd, data=_find_etcd_data(config, directory), wants_snapshot=wants_snapshot
    )
    works: list[Work] = []
    while True:
        outcome = plan_start(procedure.gather_facts(config, directory, etcd))
        if isinstance(outcome, Ask):
            etcd = attrs.evolve(etcd, answers=_ask(config, outcome.addresses))
        elif isinstance(outcome, MemberList):
            config, etcd = load(outcome), attrs.evolve(etcd, has_list=True)
        elif outcome is Prepare.DISCARD:
            works.append(partial(set_data_aside, config.data_dir, config.log_dir))
            directory = Directory(data_dir)
        elif outcome is Prepare.CONVERT:
            from zkpy.offline.restore import Conversion

            conversion = Conversion.read(config, wall_ms())
            works.append(conversion.write)
            directory = conversion.foresee()
            config, etcd = _load(directory, is_forced, load)
        elif outcome is Prepare.RECOVER:
            from zkpy.offline.recover import force_new_cluster

            _work(config, [partial(force_new_cluster, config)])
            return find_start(data_dir, is_forced, load, wants_snapshot)
        else:
            procedure.insist(outcome)
            _work(config, works)
            return config, etcd


def _load(directory: Directory, is_forced: bool, load: Load) -> tuple[Config, EtcdStart]:
    try:
        config = load(None if directory.is_discarded else stored_members(directory))
    except ConfigError:  # the list of a removed member may have its successor at the same address
        refusal = None if directory.is_discarded else judge_removal(directory)
        if refusal is None:
            raise
        raise ConfigError(refusal.why) from None
    is_new = config.ensemble_autocreate
    return config, EtcdStart(config.etcd.name, config.ssl_quorum, is_forced, is_new=is_new)


def _find_etcd_data(config: Config, directory: Directory) -> EtcdData:
    if directory.note != "":
        return EtcdData.NONE
    from zkpy.offline.backups.etcd_directory import read_restored

    return EtcdData.RESTORED if read_restored(config.data_dir, config.log_dir) else EtcdData.USED


def _work(config: Config, works: Sequence[Work]) -> None:
    if works:
        rehearse(config)
    try:
        for work in works:
            work()
    except OSError as why:
        raise StorageError(describe(why)) from why


def _ask(config: Config, addresses: Sequence[PeerAddress]) -> Answers:
    certificates = read_certificates(config.members_tls)
    mechanism = read_member_logins(config) if config.members_access.authenticates else None
    with ThreadPoolExecutor(len(addresses), "zkpy-joining") as threads:
        results = threads.map(partial(ask_for_members, config, certificates, mechanism), addresses)
        return dict(zip(addresses, results, strict=True))
