"""Where the settings of a server come from: zoo.cfg, the files beside it, and options."""

import os
import re
from collections.abc import Iterable, Mapping
from typing import Final

from zkpy.base.errors import ConfigError
from zkpy.base.membership import SERVER_ID_MAX
from zkpy.config.build import parse
from zkpy.config.config import Config
from zkpy.config.given import MEMBER, is_member
from zkpy.config.http import LOOPBACK, PROMETHEUS
from zkpy.config.member_directory import DATABASE, NEW_DATABASE, find_data, with_data_in
from zkpy.config.properties import Setting, read_properties
from zkpy.config.text import decode_text, read_bytes, read_text

CLIENT_PORT: Final = 2181
CHEAP_WORDS: Final = "srvr,ruok,stat,isro,mntr,envi,conf"
"""The words that a server without a zoo.cfg answers: they read only, and take little time."""
_SERVER: Final = re.compile(r"server\.(\d{1,18})")
ZOOKEEPER_TICK: Final = Setting("tickTime", "3000", "default")
"""ZooKeeper's tick for a zoo.cfg that sets none.  Without a zoo.cfg, it is 2000."""


def load(path: str, options: Iterable[Setting] = (), *, elsewhere: bool = False) -> Config:
    """The Config of a zoo.cfg and the files that it names.  Options win over them.

    `elsewhere`: this machine may be none of the members, and have no `myid`."""
    settings = [*_read_settings(path), *options]
    keys = {setting.key: setting for setting in settings}
    dynamic = keys.get("dynamicConfigFile")
    if dynamic is not None:
        settings = [*_read_dynamic(dynamic, settings), *settings]
        keys = {setting.key: setting for setting in settings}
    if "tickTime" not in keys:
        settings.append(ZOOKEEPER_TICK)
    data_dir = keys.get("dataDir")
    if data_dir is None or not data_dir.value:
        return parse(settings, path)
    members = [int(found[1]) for key in keys if (found := _SERVER.fullmatch(key))]
    if elsewhere and members:
        return parse([each for each in settings if each.key != "serverId"], path, members[0])
    if not members and has_data(data_dir.value):  # as in `from_settings`
        settings = [each for each in settings if each.key != "serverId"]
    config = parse(settings, path, read_myid(data_dir.value, _has_members(settings)))
    return with_data_in(config, find_data(config.data_dir))


def standalone(data_dir: str, port: int = CLIENT_PORT, options: Iterable[Setting] = ()) -> Config:
    """The Config of a server without a zoo.cfg.  It listens on loopback unless an option says
    otherwise."""
    settings = [
        Setting("dataDir", data_dir, "--data-dir"),
        Setting("clientPort", str(port), "--port"),
        Setting("clientPortAddress", LOOPBACK, "default"),
        Setting("4lw.commands.whitelist", CHEAP_WORDS, "default"),
    ]
    given = {option.key: option for option in options}
    if port == CLIENT_PORT and _replace_client_port(given):
        settings = [each for each in settings if not each.key.startswith("clientPort")]
    merged = {setting.key: setting for setting in settings} | given
    host, provider = merged.get("clientPortAddress"), merged.get("metricsProvider.className")
    if host and host.where == "default":
        is_open = {
            "secureClientPortAddress": "secureClientPort" in merged,
            "metricsProvider.httpHost": provider is not None and provider.value == PROMETHEUS,
        }
        for key in filter(is_open.get, is_open):
            merged.setdefault(key, Setting(key, LOOPBACK, "default"))
    return from_settings(merged.values(), "the command line")


def from_settings(settings: Iterable[Setting], source: str) -> Config:
    """The Config of settings that name a data directory, where `myid` may be.

    A server alone that has data keeps the id in its data: there, `serverId` only numbers new data,
    so that the server can become that member later."""
    by_key = {setting.key: setting for setting in settings}
    directory, has_members = by_key["dataDir"].value, _has_members(by_key.values())
    if not has_members and has_data(directory):
        by_key.pop("serverId", None)
    config = parse(by_key.values(), source, read_myid(directory, has_members))
    return with_data_in(config, find_data(config.data_dir))


def has_data(data_dir: str) -> bool:
    places = (".", DATABASE, NEW_DATABASE)
    return any(os.path.exists(os.path.join(data_dir, place, "identity")) for place in places)


def _replace_client_port(options: Mapping[str, Setting]) -> bool:
    """Whether the options say where clients connect: at the end of each line `server.N`, or as
    Confluent's image does, which has no plain port unless a variable names one."""
    lines = [setting.value for key, setting in options.items() if _SERVER.fullmatch(key)]
    secure = options.get("secureClientPort")
    is_confluents = secure is not None and secure.where.startswith("ZOOKEEPER_")
    return is_confluents or (bool(lines) and all(";" in line for line in lines))


def _has_members(settings: Iterable[Setting]) -> bool:
    return any(MEMBER.fullmatch(setting.key) for setting in settings)


def _read_settings(path: str) -> list[Setting]:
    return read_properties(decode_text(read_bytes(path), path, "surrogateescape"), path)


def _read_dynamic(dynamic: Setting, static: list[Setting]) -> list[Setting]:
    """The `server.`, `group.` and `weight.` lines; the static file may not have any."""
    for setting in static:
        if is_member(setting):
            raise setting.error(f"with dynamicConfigFile, this line belongs in {dynamic.value}")
    settings = [setting for setting in _read_settings(dynamic.value) if setting.key != "version"]
    for setting in settings:
        if not MEMBER.fullmatch(setting.key):
            raise setting.error("only server.N, group.N, weight.N and version may stand here")
    return settings


def read_myid(data_dir: str, member: bool = True) -> int | None:
    """The server id in `data_dir/myid`; None without that file.  A server that is not a `member`
    ignores a number that cannot be an id, as in ZooKeeper."""
    path = os.path.join(data_dir, "myid")
    if not os.path.isfile(path):
        return None
    first = read_text(path).partition("\n")[0].strip()
    if not member and re.fullmatch(r"[+-]?[0-9]{1,18}", first) and not _is_server_id(first):
        return None
    if not _is_server_id(first):
        raise ConfigError(f'{path}: must be a number from 0 to {SERVER_ID_MAX}, not "{first[:40]}"')
    return int(first)


def _is_server_id(text: str) -> bool:
    return re.fullmatch(r"[0-9]{1,18}", text) is not None and int(text) <= SERVER_ID_MAX
