"""`zkpy etcd`: run one server with etcd's flags and variables."""

import os
from functools import partial

import click

from zkpy import __version__
from zkpy.base.errors import ConfigError
from zkpy.cli.serve import add_logins, run_and_leave, run_server
from zkpy.config import Config
from zkpy.config.etcd_flags import read_flags
from zkpy.config.etcd_settings import load_flags, refuse_data_of_etcd
from zkpy.config.log import read_log_variables
from zkpy.server.startup_retry import retry_start


@click.command(
    context_settings={"ignore_unknown_options": True, "help_option_names": ["--help"]},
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

    The server opens only the ports that the flags name. One warning lists the flags that have no
    meaning here. A flag that protects something and cannot be honoured stops the start.
    -D KEY=VALUE sets any key of zoo.cfg. As in etcd, --initial-cluster only begins a cluster, and
    `etcdctl member` changes it.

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
        run_and_leave(lambda: run_server(retry_start(partial(build_config, flags))))


def load_config(arguments: tuple[str, ...], *, may_ask: bool = False) -> Config:
    """The members are those in the data.  Without data, they are those that a running member names
    if `may_ask`, and else those in the flags."""
    from zkpy.server.members.joining import find_seat, warn_of_other_address

    flags = read_flags(arguments, os.environ)
    flags.options[:0] = read_log_variables(os.environ)
    config = load_flags(flags)
    if may_ask:
        refuse_data_of_etcd(config)
        refuse_second_cluster(config)
    seat = find_seat(config, may_ask=may_ask)
    return config if seat is None else warn_of_other_address(load_flags(flags, seat), seat)


def build_config(flags: tuple[str, ...]) -> Config:
    return add_logins(load_config(flags, may_ask=True))


def refuse_second_cluster(config: Config) -> None:
    """Restored data begins a cluster even if the other members do not answer.  The first member of
    kubeadm's cluster would begin another, because its list names only itself."""
    from zkpy.offline.bootstrap import is_fresh_seed

    if len(config.servers) > 1 and not config.ensemble_autocreate and is_fresh_seed(config):
        raise ConfigError(
            f"{config.data_dir} holds restored data, which would begin a new cluster, but "
            "--initial-cluster-state=existing says that this member joins one. Restore the data "
            "on one member without that flag, and start the others with empty data directories"
        )


def show(config: Config) -> None:
    for warning in config.warnings:
        click.echo(f"zkpy: {warning}", err=True)
    lines = {"tickTime": str(config.limits.tick_ms)}
    lines |= {key: setting.value for key, setting in config.given.lines.items()}
    lines["dataDir"] = config.data_dir
    for key, value in lines.items():
        click.echo(f"{key}={value}".replace("\\", "\\\\"))
