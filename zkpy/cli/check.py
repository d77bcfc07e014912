"""`zkpy check [ZOO.CFG]`: what a server would make of its settings, without starting one."""

import contextlib
import logging
from collections.abc import Iterator
from typing import Final

import click

from zkpy.base.config_keys import KEYS
from zkpy.cli.port_table import show_ports
from zkpy.cli.serve import build_config, server_options
from zkpy.config import Config, Setting
from zkpy.start.memory_limit import find_memory, warn_of_bound

KEY_WIDTH: Final = 44


@click.command(short_help="Check a zoo.cfg without starting a server.")
@server_options
@click.option("--all", "with_defaults", is_flag=True, help="Show the keys that are not set, too.")
def check(
    zoo_cfg: str | None,
    port: int | None,
    data_dir: str | None,
    properties: tuple[str, ...],
    with_defaults: bool,
) -> None:
    """Check the settings with which `zkpy serve` would start.

    The command prints the settings that take effect and where each comes from, a table of who can
    do what at each port, and the warnings. The exit code is 1 if a server would refuse the
    settings. Nothing is started or changed, and no port is opened.
    """
    logging.basicConfig(format="warning: %(message)s")
    config = build_config(zoo_cfg, port, data_dir, properties)
    try_files(config)
    for setting in [*config.given.in_effect.values(), *(defaults(config) if with_defaults else ())]:
        click.echo(show(setting))
    click.echo("\n".join(["", *show_ports(config), ""]))
    warnings = [*config.warnings, *warn_of_bound(config.limits.data, find_memory(), config.readers)]
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)
    warned = f" (warnings: {len(warnings)})" if warnings else ""
    click.echo(f"ok{warned}: {describe(config)}")


def try_files(config: Config) -> None:
    """Reads certificates and keys, and looks for files of other programs, as a start does."""
    each_tls = (config.tls, config.members_tls, config.web_tls, config.metrics_tls)
    tls = [each for each in each_tls if each is not None]
    if tls or config.election_key_file:
        from zkpy.server.boot import read_certificates, read_election_keys

        for each in tls:
            read_certificates(each)
        read_election_keys(config)
    logins = config.members_access.logins
    if config.access.kerberos or (logins and logins.kerberos):
        from zkpy.server.boot import build_sasl_users, read_member_logins

        build_sasl_users(config.access)
        read_member_logins(config)
    from zkpy.storage.datadir import DataDir
    from zkpy.storage.fs import OsFileSystem

    with contextlib.suppress(PermissionError):  # the server may run as another user
        DataDir(OsFileSystem(), config.data_dir, config.log_dir).refuse_foreign()


def defaults(config: Config) -> Iterator[Setting]:
    for name, key in sorted(KEYS.items(), key=lambda each: each[0].lower()):
        if key.default and name == key.name and name not in config.given.lines:
            yield Setting(name, key.default, "default")


def show(setting: Setting) -> str:
    return f"{f'{setting.key}={setting.shown}':{KEY_WIDTH}} {setting.where}"


def describe(config: Config) -> str:
    where = [f"clients on {config.client}"] if config.client else []
    where += [f"clients with TLS on {config.secure}"] if config.secure else []
    what = "a server alone"
    if config.is_ensemble:
        voters = " ".join(map(str, config.membership.voters))
        what = f"server {config.server_id} of an ensemble with voters {voters}"
    return ", ".join([what, *where, f"data in {config.data_dir}"])
