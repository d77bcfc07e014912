"""etcd's flags: which exist, and the three places where `zkpy etcd` finds them.

The command line wins over the variables `ETCD_*`.  As in etcd, a file named by `--config-file`
replaces both.  `zkpy.config.etcd_file` reads that file, and `zkpy.config.etcd_settings` turns the
flags into settings.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config.ignored import meant_by
from zkpy.config.properties import Setting, option_setting
from zkpy.config.text import read_variable_file

KEYS_OF_FLAGS: Final = {
    "name": "etcdName",
    "initial-cluster-token": "etcdClusterToken",
    "data-dir": "dataDir",
    "wal-dir": "dataLogDir",
    "advertise-client-urls": "etcdAdvertisedUrls",
    "listen-metrics-urls": "etcdMetricsUrls",
    "max-txn-ops": "etcdMaxTxnOps",
    "max-request-bytes": "etcdMaxRequestBytes",
    "quota-backend-bytes": "maxDataBytes",
    "auto-compaction-mode": "etcdCompactionMode",
    "auto-compaction-retention": "etcdCompactionRetention",
    "auth-token-ttl": "etcdTokenTtl",
    "election-timeout": "failoverTimeout",
    "log-level": "log.level",
    "log-format": "log.format",
}
"""The flags whose values are those of a key of zoo.cfg."""
TRANSLATED: Final = """
    config-file listen-client-urls listen-client-http-urls listen-peer-urls initial-cluster
    initial-advertise-peer-urls initial-cluster-state cert-file key-file trusted-ca-file
    client-cert-auth peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-auth
    peer-client-cert-file peer-client-key-file peer-skip-client-san-verification
    cipher-suites tls-min-version tls-max-version force-new-cluster
""".split()
"""The other flags that have an effect."""

_OWN_CERTIFICATES: Final = "zkpy makes no certificates: name yours with"
_OWN_AUTHORITY: Final = "zkpy admits every certificate of the authority: use a separate one in"
_REVOKED: Final = "append the list to the file of the authority, and add -D"
_DISCOVERY: Final = "zkpy has no discovery: name all members in --initial-cluster"
REFUSED: Final = {
    "auto-tls": f"{_OWN_CERTIFICATES} --cert-file and --key-file",
    "peer-auto-tls": f"{_OWN_CERTIFICATES} --peer-cert-file and --peer-key-file",
    "client-cert-allowed-hostname": f"{_OWN_AUTHORITY} --trusted-ca-file",
    "allowed-cn": f"{_OWN_AUTHORITY} --trusted-ca-file",  # only in etcd's file
    "peer-cert-allowed-cn": f"{_OWN_AUTHORITY} --peer-trusted-ca-file",
    "peer-cert-allowed-hostname": f"{_OWN_AUTHORITY} --peer-trusted-ca-file",
    "client-crl-file": f"{_REVOKED} ssl.crl=true",
    "peer-crl-file": f"{_REVOKED} ssl.quorum.crl=true",
    "host-whitelist": "zkpy refuses all web pages at this port, and programs may send any Host",
    "discovery": _DISCOVERY,
    "discovery-srv": _DISCOVERY,
    "discovery-token": _DISCOVERY,
    "discovery-endpoints": _DISCOVERY,
    "proxy": "zkpy is no proxy",
    "root-password": "add the user root with etcdctl, and run `etcdctl auth enable`",
    "root-password-file": "add the user root with etcdctl, and run `etcdctl auth enable`",
}
"""Flags without which the server would be less protected than its operator believes, or would serve
other data, and what to do instead.  The last two are variables of Bitnami's image."""
WITHOUT_MEANING: Final = """
    snapshot-count heartbeat-interval initial-election-tick-advance max-snapshots
    max-wals memory-mlock backend-bbolt-freelist-type backend-batch-interval backend-batch-limit
    max-concurrent-streams grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout
    socket-reuse-port socket-reuse-address enable-grpc-gateway raft-read-timeout raft-write-timeout
    feature-gates strict-reconfig-check pre-vote v2-deprecation enable-v2
    enable-v2v3 client-cert-file client-key-file
    self-signed-cert-validity cors auth-token bcrypt-cost enable-pprof metrics logger log-outputs
    log-output log-package-levels debug enable-log-rotation log-rotation-config-json
    warning-unary-request-duration warning-apply-duration enable-distributed-tracing
    distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id
    distributed-tracing-sampling-rate initial-corrupt-check corrupt-check-time
    compact-hash-check-enabled compact-hash-check-time enable-lease-checkpoint
    enable-lease-checkpoint-persist compaction-batch-limit compaction-sleep-interval
    watch-progress-notify-interval max-learners
    txn-mode-write-with-shared-buffer bootstrap-defrag-threshold-megabytes downgrade-check-time
    snapshot-catchup-entries stop-grpc-service-on-defrag unsafe-no-fsync discovery-dial-timeout
    discovery-request-timeout discovery-keepalive-time discovery-keepalive-timeout
    discovery-insecure-transport discovery-insecure-skip-tls-verify discovery-cert discovery-key
    discovery-cacert discovery-user discovery-password discovery-fallback discovery-proxy
    discovery-srv-name proxy-failure-wait proxy-refresh-interval proxy-dial-timeout
    proxy-write-timeout proxy-read-timeout
""".split()
"""The remaining flags of etcd 3.4 to 3.6, without their prefix `experimental-`."""
SWITCHES: Final = """
    client-cert-auth peer-client-cert-auth auto-tls peer-auto-tls force-new-cluster
    initial-election-tick-advance memory-mlock socket-reuse-port socket-reuse-address
    enable-grpc-gateway strict-reconfig-check pre-vote enable-v2 enable-pprof debug
    enable-log-rotation enable-distributed-tracing initial-corrupt-check compact-hash-check-enabled
    enable-lease-checkpoint enable-lease-checkpoint-persist peer-skip-client-san-verification
    txn-mode-write-with-shared-buffer stop-grpc-service-on-defrag unsafe-no-fsync
    discovery-insecure-transport discovery-insecure-skip-tls-verify
""".split()
"""Flags that take a value only after `=`."""
NUMBERS: Final = """
    max-txn-ops max-request-bytes quota-backend-bytes auth-token-ttl election-timeout
""".split()
"""The flags with an effect whose values are whole numbers."""
DEFAULTS: Final = dict(
    each.split("=")
    for each in """
    snapshot-count=10000 heartbeat-interval=100 max-snapshots=5 max-wals=5 logger=zap
    log-outputs=stderr discovery-fallback=proxy
    proxy-failure-wait=5000 proxy-refresh-interval=30000 proxy-dial-timeout=1000
    proxy-write-timeout=5000 proxy-read-timeout=0 self-signed-cert-validity=1 pre-vote=true
    strict-reconfig-check=true enable-grpc-gateway=true initial-election-tick-advance=true
    txn-mode-write-with-shared-buffer=true tls-min-version=TLS1.2 tls-max-version=TLS1.3
    """.split()
)
"""The values in etcd's sample file, and the switches that are on by default.  Such a value asks for
nothing, so no warning names it."""
KNOWN: Final = frozenset([*KEYS_OF_FLAGS, *TRANSLATED, *REFUSED, *WITHOUT_MEANING])

PREFIX: Final = "ETCD_"
SERVICE_LINK: Final = re.compile(r".*_(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT_\d+_(TCP|UDP|SCTP).*)")
"""Kubernetes gives each pod such variables for every service, and NAME_PORT=tcp://..."""
_ON: Final = ("true", "t", "1")
_OFF: Final = ("false", "f", "0")


@attrs.frozen
class Flag:
    value: str
    where: str
    """The flag or the variable, as its user wrote it."""

    def to_setting(self, key: str, value: str | None = None) -> Setting:
        return Setting(key, self.value if value is None else value, self.where)

    def error(self, why: str) -> ConfigError:
        return ConfigError(f"{self.where}: {why}")

    @property
    def is_on(self) -> bool:
        """The value of a switch, in any of the spellings that Go takes."""
        if self.value.lower() not in _ON + _OFF:
            raise self.error(f'must be true or false, not "{self.value}"')
        return self.value.lower() in _ON

    def asks_for_nothing(self, name: str) -> bool:
        if name in SWITCHES:
            return self.value.lower() in (_ON if name in DEFAULTS else _OFF)
        return self.value == DEFAULTS.get(name)


@attrs.define
class Flags:
    known: dict[str, Flag] = attrs.Factory(dict)
    """By name.  An empty value counts as no value, as in etcd."""
    unused: list[str] = attrs.Factory(list)
    """Variables and entries of the file that are no flags, and flags that the file replaces."""
    options: list[Setting] = attrs.Factory(list)
    """The keys of zoo.cfg that `-D` sets."""

    def take(self, written: str, flag: Flag) -> None:
        name = written.removeprefix("experimental-")
        if name not in KNOWN:
            self.unused.append(flag.where)
        elif flag.value:
            self.known[name] = flag
        else:
            self.known.pop(name, None)


def read_flags(arguments: Sequence[str], variables: Mapping[str, str]) -> Flags:
    """Raises ConfigError."""
    flags = Flags()
    for name, flag in find_variables(variables):
        if name not in KNOWN and name.removesuffix("-file") in KNOWN:
            name = name.removesuffix("-file")
            flag = Flag(read_variable_file(flag.where, flag.value), flag.where)
        flags.take(name, flag)
    _read_arguments(flags, iter(arguments))
    file = flags.known.pop("config-file", None)
    if file is None:
        return flags
    in_file = _read_file(file, flags)
    if not file.where.startswith("-"):
        _keep_addresses(file, flags, in_file)
    return in_file


def find_variables(variables: Mapping[str, str]) -> Iterator[tuple[str, Flag]]:
    for name, value in sorted(variables.items()):
        if name.startswith(PREFIX) and value and not is_service_link(name, value):
            yield name.removeprefix(PREFIX).lower().replace("_", "-"), Flag(value.strip(), name)


def wants_snapshot(variables: Mapping[str, str]) -> bool:
    """Whether the script of Bitnami's image would restore a snapshot into an empty directory."""
    return variables.get("ETCD_START_FROM_SNAPSHOT", "").lower() in ("yes", *_ON)


def is_service_link(name: str, value: str) -> bool:
    return bool(SERVICE_LINK.fullmatch(name)) or value.startswith(("tcp://", "udp://"))


def _read_arguments(flags: Flags, words: Iterator[str]) -> None:
    """Go's syntax: one dash or two, and the value after `=` or in the next word."""
    for word in words:
        if word.startswith("-D"):
            flags.options.append(option_setting(word[2:] or next(words, "")))
            continue
        if not word.startswith("-"):
            raise ConfigError(f'"{word}" is no flag: write --name=value, also for true and false')
        written, equals, value = word.lstrip("-").partition("=")
        name = written.removeprefix("experimental-")
        if name not in KNOWN:
            meant = meant_by(name, sorted(KNOWN))
            hint = f" (did you mean --{meant}?)" if meant else ""
            raise ConfigError(f"--{written} is no flag of etcd{hint}")
        given = value if equals else "true" if name in SWITCHES else next(words, None)
        if given is None:
            raise ConfigError(f"--{written} needs a value")
        flags.take(name, Flag(given.strip(), f"--{written}"))


def _read_file(file: Flag, given: Flags) -> Flags:
    """The flags in the file, which replace those that are `given`."""
    try:
        from zkpy.config.etcd_file import read_entries, to_number, to_switch
    except ImportError:
        raise file.error("reading YAML needs the package PyYAML: pip install PyYAML") from None
    replaced = [flag.where for flag in given.known.values()]
    flags = Flags(unused=[*given.unused, *replaced], options=given.options)
    for written, text, section, key in read_entries(file.value):
        name = written.removeprefix("experimental-")
        where = f"{written} in {file.value}"
        if text is None and name in KNOWN:
            raise ConfigError(f"{where}: must be one value, without further keys")
        text = text or ""
        if section and name not in KNOWN:
            if key in SWITCHES and to_switch(text).lower() in _OFF:
                continue  # the sample file of etcd 3.3 has `peer-client-cert-auth: false` there
            raise ConfigError(
                f"{file.value}: zkpy does not know {key} in {section}, which may protect "
                "something: correct or remove that line"
            )
        text = to_switch(text) if name in SWITCHES else to_number(text) if name in NUMBERS else text
        flags.take(written, Flag(text, where))
    return flags


def _keep_addresses(file: Flag, given: Flags, in_file: Flags) -> None:
    """A variable must not open a port to more machines than the command line does."""
    for name, flag in given.known.items():
        other = in_file.known.get(name)
        is_address = name.startswith("listen-") and flag.where.startswith("-")
        if is_address and other is not None and other.value != flag.value:
            raise flag.error(f"{file.where} replaces it with {other.where}: remove one of the two")
