"""`zkpy serve [ZOO.CFG]`: run one server in the foreground."""

import logging
import os
import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

import attrs
import click

from zkpy import config as configs
from zkpy.base.errors import ConfigError, Obstacle, StorageError
from zkpy.cli.formatting import append_to_files
from zkpy.cli.numbers import Whole
from zkpy.config import Config, Setting, images, volumes
from zkpy.config.log import read_log_variables
from zkpy.server import log_format
from zkpy.server.own_memory import limit_reserves
from zkpy.server.startup_retry import retry_start

if TYPE_CHECKING:
    from zkpy.server.app import Companion
    from zkpy.start.facts import EtcdStart

DATA_DIR: Final = "zkpy-data"
EXIT_REFUSED: Final = 1
"""The server did not start, and would not until something is changed; the last line says why."""
EXIT_NOT_YET: Final = os.EX_TEMPFAIL
"""It did not start because of an obstacle that may pass: a supervisor should start it again."""
NO_THREAD: Final = (
    "the system refuses to start another thread: raise its limit "
    "(TasksMax= in a systemd unit, ulimit -u in a shell, the pids limit of a container)"
)


def note_jvm_options(_: click.Context, __: click.Parameter, given: tuple[str, ...]) -> None:
    for each in given:
        click.echo(f"zkpy: -X{each} has no effect: it is an option of the JVM", err=True)


data_dir_option: Final = click.option(
    "--data-dir", metavar="DIR", help=f"The data directory. Default without ZOO.CFG: ./{DATA_DIR}."
)


def server_options(command: Callable[..., None]) -> Callable[..., None]:
    """The settings of a server: a file, and what wins over it."""
    for option in (
        click.option(
            "-D",
            "properties",
            metavar="KEY=VALUE",
            multiple=True,
            help="Set a key of zoo.cfg or a system property of ZooKeeper. It overrides the file. "
            "Repeatable.",
        ),
        data_dir_option,
        click.option(
            "--port",
            type=Whole(0, 65535),
            metavar="PORT",
            help=f"The port for ZooKeeper's clients, or 0 for any free one. "
            f"Default without ZOO.CFG: {configs.CLIENT_PORT}.",
        ),
        click.option(
            "-X",
            multiple=True,
            hidden=True,
            expose_value=False,
            callback=note_jvm_options,
            help="Options of the JVM, which scripts for ZooKeeper pass on, have no effect.",
        ),
        click.argument("zoo_cfg", metavar="[ZOO.CFG]", required=False),
    ):
        command = option(command)
    return command


@click.command()
@server_options
def serve(
    zoo_cfg: str | None, port: int | None, data_dir: str | None, properties: tuple[str, ...]
) -> None:
    """Run a server until SIGTERM or Ctrl-C.

    Without ZOO.CFG, a single server has its --port on 127.0.0.1. The variables of ZooKeeper's
    container images, such as ZOO_MY_ID and ZOO_SERVERS, can then configure it.

    \b
    The web console is at http://127.0.0.1:8080/; admin.serverPort moves it.
    Two keys open the ports for the clients of etcd and Consul:
        zkpy serve -D etcdPort=2379 -D consulPort=8500
    """
    build = partial(build_config, zoo_cfg, port, data_dir, properties)
    run_and_leave(lambda: run_server(retry_start(build)))


def run_and_leave(run: Callable[[], int], told: Callable[[int], None] | None = None) -> NoReturn:
    """Run a server that returns its exit code.  If it does not start, the last line says why.
    `told` gets the code before the process ends."""
    from zkpy.embedded.process import end_with_parent  # here: its package imports asyncio

    try:
        limit_reserves()
        start_logging()
        end_with_parent()
        code = run()
    except (ConfigError, StorageError) as why:
        tell_refusal(str(why))
        code = EXIT_NOT_YET if isinstance(why, Obstacle) else EXIT_REFUSED
    except RuntimeError as why:
        if "start new thread" not in str(why):
            raise
        tell_refusal(NO_THREAD)
        code = EXIT_NOT_YET
    if told is not None:
        told(code)
    leave(code)


def tell_refusal(why: str) -> None:
    """Write why the server does not start, as the last line of the log."""
    if log_format.is_json():
        logging.getLogger("zkpy.server").critical("%s", why)
        return
    for handler in logging.root.handlers:
        handler.flush()
    click.echo(f"zkpy: {why}", err=True)


def start_logging() -> None:
    """To stderr, unless that is closed."""
    append_to_files()
    if sys.stderr is None:
        return
    from zkpy.server.log_writer import LogWriter

    logging.basicConfig(
        level=logging.INFO, format=log_format.TEXT, handlers=[LogWriter(sys.stderr)]
    )


def run_server(
    config: Config, companion: "Companion | None" = None, etcd: "EtcdStart | None" = None
) -> int:
    """Imported here, so that `--help` and mistakes are answered at once."""
    from zkpy.server.app import run
    from zkpy.server.systemd import tell_ready

    log_format.configure_log(config.log)
    config = volumes.warn_of_place(config, os.environ)
    return run(config, companion=companion or tell_ready, etcd=etcd)


def build_config(
    zoo_cfg: str | None, port: int | None, data_dir: str | None, properties: tuple[str, ...]
) -> Config:
    """All settings of a server, with the users in its JAAS file.  Other commands need no users,
    and may not be allowed to read that file."""
    return add_logins(load_config(zoo_cfg, port, data_dir, properties))


def add_logins(config: Config) -> Config:
    if config.access.asks_for_sasl:
        from zkpy.config.sasl import with_users  # here: most servers have no users

        config = with_users(config)
    if config.catalog.token_file:
        from zkpy.config.tokens import with_tokens

        config = with_tokens(config)
    if config.members_access.enabled:
        from zkpy.config.logins import with_logins

        config = with_logins(config)
    return config


def load_config(
    zoo_cfg: str | None, port: int | None, data_dir: str | None, properties: tuple[str, ...]
) -> Config:
    """Options win over the variables of ZooKeeper's images."""
    zoo_cfg = zoo_cfg or images.find_file(os.environ)
    variables = images.read_variables(os.environ, has_file=zoo_cfg is not None)
    options = [*read_log_variables(os.environ), *map(configs.option_setting, properties)]
    flags = [] if port is None else [Setting("clientPort", str(port), "--port")]
    flags += [] if data_dir is None else [Setting("dataDir", data_dir, "--data-dir")]
    if zoo_cfg is None:
        usual = volumes.find_data_dir(os.environ) or DATA_DIR
        config = configs.standalone(usual, options=[*variables.settings, *flags, *options])
    else:
        config = configs.load(zoo_cfg, [*variables.settings, *options, *flags])
    if not variables.unused:
        return config
    beside = "" if zoo_cfg is None else f" beside {zoo_cfg}"
    warning = f"these variables have no effect{beside}: {', '.join(variables.unused)}"
    return attrs.evolve(config, warnings=(warning, *config.warnings))


def leave(code: int) -> NoReturn:
    """End the process without freeing the tree, which takes long if it is large."""
    logging.shutdown()
    for stream in (sys.stdout, sys.stderr):
        if stream is not None:  # it was closed at the start
            stream.flush()
    os._exit(code)
