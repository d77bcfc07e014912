"""Finds the members of a server that `zkpy etcd` starts: its own id, and the other ones.

A member has both in its data.  Any other server asks those in `--initial-cluster` (`inquiry`), as
etcd does, because `etcdctl member add` has chosen its id.  `start_plan` decides; this module only
fetches what it asks for.

Work on the directory waits until nothing can refuse the start: the next plan is made for the
directory as that work will leave it.
"""

import logging
import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import attrs

from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.membership import PeerAddress
from zkpy.config import Config
from zkpy.config.etcd_members import MemberList
from zkpy.config.member_directory import DATABASE, is_half_converted, with_data_in
from zkpy.server.boot import read_certificates, read_member_logins
from zkpy.server.clock import wall_ms
from zkpy.server.members.inquiry import ask_for_members
from zkpy.server.resources import rehearse
from zkpy.start import flat_layout, member_directory, procedure
from zkpy.start.facts import Answers, Directory, EtcdData, EtcdStart, stored_members
from zkpy.start.outcomes import Ask, Prepare
from zkpy.start.start_plan import check_removal, plan_start
from zkpy.storage.disk import describe

log = logging.getLogger("zkpy.server")

Load = Callable[[MemberList | None], Config]
"""Returns the settings with these members, or with those in the flags."""


def find_start(
    root: str, load: Load, *, is_forced: bool, wants_snapshot: bool
) -> tuple[Config, EtcdStart]:
    """`root` is the directory that `--data-dir` names.

    Raises ConfigError or StorageError, and NotYetError if the server has to wait."""
    try:
        _finish_interrupted_work(root)
        return _find_start(root, load, is_forced, wants_snapshot)
    except OSError as why:
        raise StorageError(describe(why)) from why


def _finish_interrupted_work(root: str) -> None:
    flat_layout.finish_move(root)
    if is_half_converted(root):
        from zkpy.offline.etcdutl import finish_conversion

        finish_conversion(root)


def _find_start(
    root: str, load: Load, is_forced: bool, wants_snapshot: bool
) -> tuple[Config, EtcdStart]:
    place = member_directory.choose_place(root)

    def load_in_place(members: MemberList | None) -> Config:
        return with_data_in(load(members), place)

    directory = attrs.evolve(procedure.peek(place), path=root)
    flat_layout.refuse_parted(root, directory.identity)
    config, etcd = _load(directory, is_forced, load_in_place)
    member_directory.refuse_stray_data(config)
    _check_foreign_files(config)
    etcd = attrs.evolve(etcd, data=_find_etcd_data(root, config), wants_snapshot=wants_snapshot)
    conversion = None
    while True:
        outcome = plan_start(procedure.gather_facts(config, directory, etcd))
        if isinstance(outcome, Ask):
            etcd = attrs.evolve(etcd, answers=_ask(config, outcome.addresses))
        elif isinstance(outcome, MemberList):
            config, etcd = load_in_place(outcome), attrs.evolve(etcd, has_list=True)
        elif outcome is Prepare.CONVERT:
            from zkpy.offline.etcdutl import Conversion

            conversion = Conversion.read(config, wall_ms())
            directory = conversion.foresee()
            config, etcd = _load(directory, is_forced, load_in_place)
        elif outcome is Prepare.RECOVER:
            from zkpy.offline.recover import force_new_cluster

            rehearse(config)
            force_new_cluster(config)
            return _find_start(root, load, is_forced, wants_snapshot)
        else:
            plan = procedure.require_plan(outcome)
            break
    if plan.may_found:
        member_directory.refuse_lost_database(root, place)
    if conversion is not None:
        rehearse(config)
        conversion.write()
    elif not member_directory.is_in_member(place):
        rehearse(config)
        flat_layout.move_into_member(config)
    return with_data_in(config, member_directory.choose_place(root)), etcd


def _load(directory: Directory, is_forced: bool, load: Load) -> tuple[Config, EtcdStart]:
    try:
        config = load(stored_members(directory))
    except ConfigError:  # the list of a removed member may have its successor at the same address
        refusal = check_removal(directory)
        if refusal is None:
            raise
        raise ConfigError(refusal.why) from None
    is_new = config.ensemble_autocreate
    return config, EtcdStart(config.etcd.name, config.ssl_quorum, is_forced, is_new=is_new)


def _check_foreign_files(config: Config) -> None:
    for path in member_directory.list_foreign_files(config):
        from zkpy.offline.backups.sources import looks_like_backup

        if os.access(path, os.R_OK) and looks_like_backup(str(path)):
            raise ConfigError(
                f"{path} was copied into the directory of zkpy's data, and has not replaced that "
                "data. Move it out of `member`. To serve it, then move `member` away too, and run "
                "`zkpy restore`"
            )
        log.warning("the server does not read %s; `zkpy restore` loads a backup", path)


def _find_etcd_data(root: str, config: Config) -> EtcdData:
    database = Path(root, DATABASE)
    if flat_layout.is_note(database) or not member_directory.list_etcd_files(root):
        return EtcdData.NONE
    from zkpy.offline.backups.etcd_directory import read_restored

    return EtcdData.RESTORED if read_restored(root, config.log_dir) else EtcdData.USED


def _ask(config: Config, addresses: Sequence[PeerAddress]) -> Answers:
    certificates = read_certificates(config.members_tls)
    mechanism = read_member_logins(config) if config.members_access.authenticates else None
    with ThreadPoolExecutor(len(addresses), "zkpy-joining") as threads:
        results = threads.map(partial(ask_for_members, config, certificates, mechanism), addresses)
        return dict(zip(addresses, results, strict=True))
