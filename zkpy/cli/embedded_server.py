"""The process of an `EmbeddedServer`.

It is `zkpy serve`, except that its settings come from its standard input, and never from variables,
which belong to the program.  `zkpy.embedded.server` describes what the two processes exchange.
"""

import json
import logging
import os
import sys
from functools import partial
from typing import TYPE_CHECKING

import attrs

from zkpy import config as configs
from zkpy.base.errors import ConfigError
from zkpy.cli.serve import add_logins, run_and_leave, run_server
from zkpy.config import Config, Setting
from zkpy.config.log import Log
from zkpy.config.properties import PREFIX
from zkpy.embedded.heritage import reset_signals
from zkpy.embedded.server import ENDS, SERVES
from zkpy.server.log_format import configure_log
from zkpy.server.startup_retry import retry_start

if TYPE_CHECKING:
    from zkpy.server.app import Server


def build_config(settings: list[Setting], zoo_cfg: str | None, directory: str | None) -> Config:
    """`directory` was the program's current one at the start."""
    is_lost = directory is None or not os.access(directory, os.X_OK)
    os.chdir("/" if directory is None or is_lost else directory)
    given = {each.key: each for each in settings}
    if "log.format" in given:
        raise given["log.format"].error("the program's logging decides the format of the log")
    if zoo_cfg is not None:
        config = configs.load(zoo_cfg, settings)
    elif "dataDir" in given:
        config = configs.standalone(given["dataDir"].value, options=settings)
    else:
        raise ConfigError("the server needs a place for its data: pass data_dir or zoo_cfg")
    if any(each is not None and not each.port for each in (config.client, config.secure)):
        raise ConfigError("port 0 would change when the server is started again: choose a port")
    for each in filter(None, map(config.given.lines.get, ("dataDir", "dataLogDir"))):
        if is_lost and not os.path.isabs(each.value):
            raise each.error("the program's current directory is gone: give an absolute path")
    if not asks_for_admin(config):
        config = attrs.evolve(config, admin=attrs.evolve(config.admin, enabled=False, address=None))
    return add_logins(attrs.evolve(config, log=attrs.evolve(config.log, format="json")))


def asks_for_admin(config: Config) -> bool:
    lines = config.given.lines.items()
    return any(key.startswith("admin.") and its.value.lower() != "false" for key, its in lines)


def tell(name: str, news: object) -> None:
    """Tell the parent, whatever the level of the log."""
    logger = logging.getLogger(name)
    logger.setLevel(logging.INFO)
    logger.info("%s", news)


async def tell_parent(server: "Server") -> None:
    await server.serving.wait()
    tell(SERVES, server.hosts)


def main() -> None:
    reset_signals()
    order = json.loads(sys.stdin.buffer.readline())
    settings = [Setting(key.removeprefix(PREFIX), *rest) for key, *rest in order["settings"]]

    def run() -> int:
        configure_log(Log(logging.INFO, "json"))
        config = retry_start(partial(build_config, settings, order["zoo_cfg"], order["directory"]))
        return run_server(config, tell_parent)

    run_and_leave(run, partial(tell, ENDS))
