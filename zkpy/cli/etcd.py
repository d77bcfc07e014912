"""`zkpy etcd`: run one server with etcd's flags and variables."""

import os
import textwrap
from functools import partial
from typing import TYPE_CHECKING

import attrs
import click

from zkpy import __version__
from zkpy.base.errors import ConfigError
from zkpy.cli.serve import add_logins, run_and_leave, run_server
from zkpy.config import Config
from zkpy.config.etcd_flags import KEYS_OF_FLAGS, TRANSLATED, Flags, read_flags, wants_snapshot
from zkpy.config.etcd_members import MemberList
from zkpy.config.etcd_settings import find_data_dir, is_forced, load_flags
from zkpy.config.log import read_log_variables
from zkpy.config.member_directory import find_data, named_directory
from zkpy.config.properties import write_property
from zkpy.config.urls import to_peer_urls
from zkpy.server.startup_retry import retry_start
from zkpy.start.memory_limit import find_memory, warn_of_bound

if TYPE_CHECKING:
    from zkpy.start.facts import EtcdStart


def list_flags() -> str:
    """For the help.  click would break the lines at hyphens."""
    flags = " ".join(f"--{name}" for name in sorted([*KEYS_OF_FLAGS, *TRANSLATED]))
    lines = textwrap.wrap(flags, 72, break_on_hyphens=False)
    return "\n  ".join(["\b\nThese flags of etcd take effect:", *lines])


@click.command(
    context_settings={"ignore_unknown_options": True, "help_option_names": ["--help"]},
    epilog=list_flags(),
)
@click.option(
    "--print-config",
    is_flag=True,
    help="Print the zoo.cfg that means the same, and exit. Other commands of zkpy take that file.",
)
@click.option("--version", is_flag=True, help="Print the version of etcd's API, and exit.")
@click.argument("flags", nargs=-1, type=click.UNPROCESSED, metavar="[--FLAG=VALUE]...")
def etcd(print_config: bool, version: bool, flags: tuple[str, ...]) -> None:
    """Run a server with etcd's flags, variables ETCD_* or --config-file.

    The server opens only the ports that the flags name. It warns of flags that have no meaning
    here, and refuses to start if such a flag protects something. -D KEY=VALUE sets any key of
    zoo.cfg.

    \b
    zkpy etcd --data-dir /var/lib/etcd --listen-client-urls http://127.0.0.1:2379
    """
    if {"-h", "-help"} & set(flags):  # Go's spellings, which click would find within other flags
        click.echo(click.get_current_context().get_help())
    elif version or "-version" in flags:
        from zkpy.etcd.cluster import VERSION

        click.echo(f"etcd Version: {VERSION}\nzkpy Version: {__version__}")
    elif print_config:
        show(load_config(flags))
    else:
        run_and_leave(partial(start_server, flags))


def start_server(arguments: tuple[str, ...]) -> int:
    config, start = retry_start(partial(find_start, arguments))
    return run_server(config, etcd=start)


def find_start(arguments: tuple[str, ...]) -> "tuple[Config, EtcdStart]":
    """The members are those in the data, those that a running member names, or those in the
    flags."""
    from zkpy.server.members import joining

    flags = read_arguments(arguments)
    return joining.find_start(
        find_data_dir(flags),
        lambda listed: add_logins(load_members(flags, listed)),
        is_forced=is_forced(flags),
        wants_snapshot=wants_snapshot(os.environ),
    )


def load_config(arguments: tuple[str, ...]) -> Config:
    """The settings with the members in the data, or else with those in the flags."""
    from zkpy.start.facts import stored_members
    from zkpy.start.procedure import peek

    flags = read_arguments(arguments)
    return load_members(flags, stored_members(peek(find_data(find_data_dir(flags)))))


def read_arguments(arguments: tuple[str, ...]) -> Flags:
    flags = read_flags(arguments, os.environ)
    flags.options[:0] = read_log_variables(os.environ)
    return flags


def load_members(flags: Flags, listed: MemberList | None) -> Config:
    """The flags say where this member listens, and the list where the others look for it."""
    config = load_with_certificate(flags, listed)
    config = close_unusable_port(config, flags, listed) or config
    spec = None if listed is None else listed.members.servers.get(listed.server_id)
    if spec is None or config.own is None or set(spec.addresses) == set(config.own.addresses):
        return config
    sought, own = (
        ",".join(map(str, to_peer_urls(each.addresses, config.ssl_quorum)))
        for each in (spec, config.own)
    )
    warning = (
        f"the other members look for this one at {sought}, but its flags name {own}: change the "
        "flags, or run `etcdctl member update`"
    )
    return attrs.evolve(config, warnings=(*config.warnings, warning))


def load_with_certificate(flags: Flags, listed: MemberList | None) -> Config:
    """A member with an http URL starts without its peer certificate if that cannot be used."""
    from zkpy.server.boot import read_certificates

    try:
        config = load_flags(flags, listed)
        read_certificates(None if config.ssl_quorum else config.members_tls)
    except ConfigError as why:
        others = {name: flag for name, flag in flags.known.items() if name != "peer-cert-file"}
        try:
            config = load_flags(attrs.evolve(flags, known=others), listed)
        except ConfigError:  # the URL has https, or the mistake is another one
            raise why from None
        warning = f"this member cannot reach members with https: {why}"
        return attrs.evolve(config, warnings=(warning, *config.warnings))
    return config


def close_unusable_port(config: Config, flags: Flags, listed: MemberList | None) -> Config | None:
    """A single member starts without a published peer port that it cannot open, as in 0.1."""
    if len(config.servers) != 1 or config.quorum_ports is None:
        return None
    from zkpy.server.resources import find_peer_obstacle

    why = find_peer_obstacle(config)
    if why is None:
        return None
    closed = load_flags(flags, listed, may_publish=False)
    warning = f"the peer port stays closed, so no member can be added: {why}"
    return attrs.evolve(closed, warnings=(warning, *closed.warnings))


def show(config: Config) -> None:
    data = config.limits.data
    too_high = warn_of_bound(data, find_memory(), config.readers)
    for warning in (*config.warnings, *too_high):
        click.echo(f"zkpy: {warning}", err=True)
    lines = {"tickTime": str(config.limits.tick_ms)}
    lines |= {key: setting.value for key, setting in config.given.lines.items()}
    lines["dataDir"] = named_directory(config)
    if data.is_quota and too_high:  # a server lowers the flag, but would obey the key
        lines["maxDataBytes"] = "auto"
    for key, value in lines.items():
        click.echo(write_property(key, value))
