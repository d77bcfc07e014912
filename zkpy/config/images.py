"""The variables of ZooKeeper's container images, as settings.

The official image and Bitnami's begin their variables with `ZOO_`, Confluent's with `ZOOKEEPER_`.
Most of them are a key of zoo.cfg in capitals, and every key can be written that way here:
`ZOO_TICK_TIME`, `ZOO_ETCD_PORT`.  `ALIASES` has the others.  As in Bitnami's image, `ZOO_CFG_KEY`
sets any key, and `NAME_FILE` names a file with the value of `NAME`.
"""

import os
import re
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from zkpy.base.config_keys import KEYS
from zkpy.base.errors import ConfigError
from zkpy.config import etcd_flags
from zkpy.config.http import PROMETHEUS
from zkpy.config.ignored import IGNORED
from zkpy.config.properties import PREFIX, Setting, option_setting
from zkpy.config.text import read_variable_file

LEVELS: Final = ("LOG_LEVEL", "LOG4J_PROP", "LOG4J_ROOT_LOGLEVEL")
ALIASES: Final = {
    "MY_ID": "serverId",
    "PORT": "clientPort",
    "PORT_NUMBER": "clientPort",
    "ADMINSERVER_ENABLED": "admin.enableServer",
    "ENABLE_ADMIN_SERVER": "admin.enableServer",
    "ADMIN_SERVER_PORT_NUMBER": "admin.serverPort",
    "AUTOPURGE_INTERVAL": "autopurge.purgeInterval",
    "AUTOPURGE_RETAIN_COUNT": "autopurge.snapRetainCount",
    "LISTEN_ALLIPS_ENABLED": "quorumListenOnAllIPs",
    "PROMETHEUS_METRICS_PORT_NUMBER": "metricsProvider.httpPort",
    **dict.fromkeys(LEVELS, "log.level"),
    "AUTH_PROVIDER_SASL": "authProvider.sasl",
    "AUTH_PROVIDER_X509": "authProvider.x509",
    "TLS_PORT_NUMBER": "secureClientPort",
    "TLS_CLIENT_AUTH": "ssl.clientAuth",
    "TLS_QUORUM_ENABLE": "sslQuorum",
    "TLS_QUORUM_CLIENT_AUTH": "ssl.quorum.clientAuth",
    **{
        f"TLS_{use}_{store.upper()}_{part}": f"{prefix}.{store}.{key}"
        for use, prefix in (("CLIENT", "ssl"), ("QUORUM", "ssl.quorum"))
        for store in ("keyStore", "trustStore")
        for part, key in (("FILE", "location"), ("PASSWORD", "password"), ("TYPE", "type"))
    },
}
"""The name of a variable without its prefix -> its key."""
SWITCHES: Final = {
    "TLS_CLIENT_ENABLE": ("secureClientPort", "3181"),
    "ENABLE_PROMETHEUS_METRICS": ("metricsProvider.className", PROMETHEUS),
}
"""Bitnami's switches, and the setting that each stands for when it is on."""
REFUSED: Final = {
    "ENABLE_AUTH": "name a JAAS file with the users in java.security.auth.login.config",
    "ENABLE_QUORUM_AUTH": "use a JAAS file and the keys quorum.auth.*",
}
"""Bitnami's switches that protect something and cannot be honoured, and what to do instead."""
NO_SETTINGS: Final = ("CONF_DIR", "HOME", "VERSION", "PATH", "CLASSPATH", "HOSTS", "CONNECT")
IDS: Final = ("MY_ID", "SERVER_ID")
CONFLUENT_NEEDS: Final = (
    "ZOOKEEPER_CLIENT_PORT",
    "ZOOKEEPER_SECURE_CLIENT_PORT",
    "ZOOKEEPER_SERVER_ID",
)
JVM_OPTIONS: Final = ("JVMFLAGS", "SERVER_JVMFLAGS", "KAFKA_OPTS")
_ON: Final = ("yes", "true", "1")
_VARIABLE: Final = re.compile("(?:ZOO|ZOOKEEPER)_(.+)")


@attrs.define
class Variables:
    """What the environment of a server says."""

    settings: list[Setting] = attrs.Factory(list)
    unused: list[str] = attrs.Factory(list)
    """The variables that are no setting."""


def read_variables(environment: Mapping[str, str], *, has_file: bool = False) -> Variables:
    """As in the official image, a zoo.cfg replaces all variables but the id and the log's level.

    Raises ConfigError, which names the variable."""
    found = Variables()
    keys = {_squeeze(key): key for key in (*IGNORED, *KEYS)}
    given = {
        name: value
        for name, text in sorted(environment.items())
        if (value := text.strip()) and not etcd_flags.is_service_link(name, value)
    }
    is_confluents = _is_confluents(given)
    for name, value in given.items():
        match = _VARIABLE.fullmatch(name)
        if not match or match[1] in NO_SETTINGS or _is_for_clients(name, given):
            continue
        if name.startswith("ZOOKEEPER_") and not is_confluents:
            continue
        short = _find_meant(match[1], keys)
        if (has_file and short not in IDS + LEVELS) or _is_switched_off(short, given):
            found.unused.append(name)
            continue
        value = value if short == match[1] else read_variable_file(name, value)
        settings = _translate(short, Setting(name, value, name), keys) if value else []
        found.settings += settings or []
        found.unused += [name] if settings is None else []
    found.settings.sort(key=lambda each: "_CFG_" in each.where)  # the images add those lines last
    if found.settings or "ZKPY_DATA_DIR" in given:  # elsewhere, the options may be a client's
        for name in JVM_OPTIONS if is_confluents else JVM_OPTIONS[:2]:
            words = _find_properties(given.get(name, ""))
            if has_file:
                found.unused += [name] if words else []
            else:
                found.settings += [attrs.evolve(option_setting(w), where=name) for w in words]
    for name, flag in etcd_flags.find_variables(environment):
        if name in etcd_flags.KNOWN:
            found.unused.append(f"{flag.where} (only `zkpy etcd` reads it)")
    return found


def find_file(environment: Mapping[str, str]) -> str | None:
    """The zoo.cfg that is mounted where the official image expects it."""
    path = os.path.join(environment.get("ZOO_CONF_DIR", ""), "zoo.cfg")
    return path if environment.get("ZOO_CONF_DIR") and os.path.isfile(path) else None


def _is_confluents(given: Mapping[str, str]) -> bool:
    """Clients have many variables that begin with `ZOOKEEPER_`, too.  Those variables describe a
    server only beside one that Confluent's image requires."""
    lists_members = "ZOOKEEPER_SERVERS" in given and not _is_for_clients("ZOOKEEPER_SERVERS", given)
    return lists_members or any(name in given for name in CONFLUENT_NEEDS)


def _is_for_clients(name: str, given: Mapping[str, str]) -> bool:
    """Clients keep their list of servers, host:2181, under one of Confluent's names."""
    return name == "ZOOKEEPER_PORT" or (
        name == "ZOOKEEPER_SERVERS"
        and "ZOOKEEPER_SERVER_ID" not in given
        and not re.search(":[0-9]+:[0-9]+", re.sub(r"\[.*?\]", "", given[name]))
    )


def _find_meant(name: str, keys: Mapping[str, str]) -> str:
    """The name without `_FILE`, if only the shorter one is a setting."""
    for each in (name, name.removesuffix("_FILE")):
        if _translate(each, Setting(each, "", each), keys) is not None:
            return each
    return name


def _is_switched_off(name: str, given: Mapping[str, str]) -> bool:
    """Bitnami's manifests name the port for TLS even if TLS is off."""
    if name != "TLS_PORT_NUMBER":
        return False
    if "ZOO_TLS_CLIENT_ENABLE" in given:
        return given["ZOO_TLS_CLIENT_ENABLE"].lower() not in _ON
    return not any(re.search("(CLIENT|SSL)_KEY_?STORE|TLS_CERT|CFG_", each) for each in given)


def find_key(option: str) -> str | None:
    """The key that an option such as `--etcd-port` spells; None if there is none."""
    return {_squeeze(key): key for key in KEYS}.get(_squeeze(option.replace("-", "")))


def _squeeze(name: str) -> str:
    return re.sub("[._]", "", name).lower()


def _translate(name: str, given: Setting, keys: Mapping[str, str]) -> list[Setting] | None:
    """The settings of one variable; None if it is unknown."""
    value, where = given.value, given.where
    is_on = value.lower() in _ON
    if name in REFUSED and is_on:
        raise ConfigError(f"{where}: this cannot be honoured: {REFUSED[name]}")
    if name in REFUSED or name in SWITCHES:
        return [Setting(*SWITCHES[name], where)] if is_on else []
    if name == "SERVERS":
        return list(_read_servers(value, where))
    if name == "CFG_EXTRA":
        return [attrs.evolve(option_setting(each), where=where) for each in value.split()]
    if written := re.fullmatch("CFG_(.+)", name):
        key = keys.get(_squeeze(written[1])) or written[1].replace("_", ".")
        return [attrs.evolve(option_setting(key), value=value, where=where)]
    if name == "LOG4J_PROP":  # INFO,CONSOLE
        value = value.partition(",")[0].strip()
    if name in ("GROUPS", "WEIGHTS"):
        parts = enumerate(value.split(";"), 1)
        return [Setting(f"{name[:-1].lower()}.{n}", part.strip(), where) for n, part in parts]
    if member := re.fullmatch("SERVER_([0-9]+)", name):
        return [Setting(f"server.{member[1]}", value, where)]
    known = ALIASES.get(name) or keys.get(_squeeze(name))
    return None if known is None else [Setting(known, value, where)]


def _read_servers(text: str, where: str) -> Iterator[Setting]:
    """The official image takes whole lines, `server.1=zk1:2888:3888;2181`.  The others take
    `zk1:2888:3888`, and count from 1, unless the id follows as in `zk1:2888:3888::7`."""
    has_lines = "=" in text
    entries = re.findall(r"[^\s,]+" if has_lines else r"[^\s,;]+(?:;[0-9]+(?![^\s,;]))?", text)
    for number, entry in enumerate(entries, 1):
        if has_lines:
            key, _, value = entry.partition("=")
            if not re.fullmatch(r"(server|group|weight)\.[0-9]+", key):
                raise ConfigError(f'{where}: "{entry}" must look like server.1=zk1:2888:3888;2181')
            yield Setting(key, value, where)
        elif numbered := re.fullmatch("(.+)::([0-9]+)", entry):
            yield Setting(f"server.{numbered[2]}", numbered[1], where)
        else:
            yield Setting(f"server.{number}", entry, where)


def _find_properties(options: str) -> list[str]:
    """ZooKeeper's system properties among the options for the JVM, without their `-D`."""
    words = [word[2:] for word in options.split() if word.startswith("-D")]
    return [word for word in words if word.startswith(PREFIX) or word.split("=")[0] in KEYS]
