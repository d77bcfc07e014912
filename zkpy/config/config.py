"""What a server is told: each key at the field that it sets.

A section of its own has what belongs together: `Limits`, `Tls`, `Access`, `Admin`, `Catalog`.
"""

import os
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, listen, section
from zkpy.base.limits import Limits
from zkpy.base.membership import ClientAddress, Configuration, ServerSpec, parse_role
from zkpy.config.access import Access
from zkpy.config.etcd import Etcd
from zkpy.config.given import Given
from zkpy.config.http import Admin, Catalog
from zkpy.config.members_access import MembersAccess
from zkpy.config.tls import Tls


def parse_directory(text: str) -> str:
    """Takes a strange name only if the directory exists: then its data may be there, too."""
    config_values.string(text)
    slip = config_values.find_slip(text)
    if slip is not None and not os.path.isdir(text):
        raise ValueError(f"no such directory, and the server does not create it: {slip}")
    return text


READERS_MAX: Final = 63


def parse_readers(text: str) -> int:
    """`auto`: one for each core that this process may use, and none if that is only one."""
    if text == "auto":
        cores = count_cores()
        return min(cores, READERS_MAX) if cores > 1 else 0
    try:
        return config_values.whole(0, READERS_MAX)(text)
    except ValueError as why:
        raise ValueError(f"{why}, or auto") from None


def count_cores() -> int:
    """macOS cannot restrict a process to some of them."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


@section()
@attrs.define(frozen=True)
class Config:
    data_dir: str = key("dataDir", parse_directory, unset="")
    log_dir: str = key("dataLogDir", parse_directory, unset="")
    """The data directory, if that is not set."""
    client: ClientAddress | None = listen("clientPort", "clientPortAddress")
    """None if clients are served over TLS alone."""
    limits: Limits = attrs.field(factory=Limits)
    secure: ClientAddress | None = listen("secureClientPort", "secureClientPortAddress")
    """For connections over TLS."""
    tls: Tls | None = None
    """TLS for clients."""
    port_unification: bool = key("client.portUnification", config_values.system_property, "false")
    """`clientPort` accepts TLS, too."""
    listen_backlog: int = key("clientPortListenBacklog", config_values.backlog, "1024")
    tcp_keepalive: bool = key("clientTcpKeepAlive", config_values.system_property, "false")
    readers: int = key("readers", parse_readers, "0")
    """Processes that answer reads; 0: the server is one process."""
    four_letter_words: tuple[str, ...] = key("4lw.commands.whitelist", config_values.words, "srvr")
    """The words that the server answers; `*` for all."""
    access: Access = attrs.field(factory=Access)
    admin: Admin = attrs.field(factory=Admin)
    catalog: Catalog = attrs.field(factory=Catalog)
    etcd: Etcd = attrs.field(factory=Etcd)

    data_dir_autocreate: bool = key("datadir.autocreate", config_values.system_property, "true")
    segment_bytes: int = key("preAllocSize", config_values.raised(64, "kilobytes", 1024), "65536")
    """The size of a log file."""
    sync_warning_ms: int = key(
        "fsync.warningthresholdms", config_values.at_least(1, "milliseconds"), "1000"
    )
    """A slower sync brings a warning."""
    autopurge: bool = key("autopurge.purgeInterval", config_values.purge_interval, "1")
    snapshots_retained: int = key("autopurge.snapRetainCount", config_values.raised(3), "3")
    audit: bool = key("audit.enable", config_values.protection, "false")
    """The server logs the changes that clients ask for, with their identities."""
    extended_types: bool = key("extendedTypesEnabled", config_values.system_property, "false")
    enforce_quota: bool = key("enforceQuota", config_values.system_property, "false")

    server_id: int | None = None
    """From `myid`; None without that file, which only a server alone can do without."""
    membership: Configuration = Configuration({})
    """The members as the files name them; those in the log win (`zkpy.server.members.connections`).
    Empty for a server alone."""
    observer: bool = key("peerType", parse_role, "participant")
    """The role in the server's own line wins."""
    members_tls: Tls | None = None
    """TLS between members."""
    members_access: MembersAccess = attrs.field(factory=MembersAccess)
    web_tls: Tls | None = None
    """For the admin server and the catalog; None if they take plain HTTP alone."""
    metrics_tls: Tls | None = None
    ssl_quorum: bool = key("sslQuorum", config_values.flag, "false")
    """Links with other members begin with TLS."""
    members_unified: bool = key("portUnification", config_values.flag, "false")
    """Links without TLS are accepted, too, while an ensemble changes over."""
    election_key_file: str | None = key("electionKeyFile", config_values.string)
    """Keys that sign the members' election datagrams."""
    election_algorithm: int = key("electionAlg", config_values.election, "3")
    quorum_on_all_addresses: bool = key("quorumListenOnAllIPs", config_values.flag, "false")
    """Listen on all addresses; the host in this server's line is only for the other members."""
    ensemble_autocreate: bool = key("db.autocreate", config_values.system_property, "true")
    """Whether servers without data may form a new ensemble."""
    reconfig_enabled: bool = key("reconfigEnabled", config_values.flag, "false")
    """The members may change, and their addresses come from the log."""
    standalone_enabled: bool = key("standaloneEnabled", config_values.flag, "true")
    """A reconfig always leaves at least two voters."""
    dynamic_file: str | None = key("dynamicConfigFile", config_values.string)
    """The server keeps it up to date."""
    read_only_mode: bool = key(
        "readonlymode.enabled", config_values.system_property, "false", option=True
    )
    leader_serves: bool = key("leaderServes", config_values.switch("no", off=True), "yes")
    """Whether a leader accepts clients."""
    local_sessions: bool = key("localSessionsEnabled", config_values.flag, "false")
    """Sessions in an ensemble begin as local ones."""
    local_sessions_upgrading: bool = key(
        "localSessionsUpgradingEnabled", config_values.flag, "false"
    )

    given: Given = attrs.field(factory=Given, eq=False, repr=False)
    """Where each value comes from."""
    warnings: tuple[str, ...] = ()
    """Those of missing protection come last, next to the line that says that the server serves."""

    @property
    def source(self) -> str:
        """The name of the file, for messages."""
        return self.given.source

    @property
    def servers(self) -> tuple[ServerSpec, ...]:
        return tuple(self.membership.servers.values())

    @property
    def own(self) -> ServerSpec | None:
        """The line of this server; None for a server alone."""
        return None if self.server_id is None else self.membership.servers.get(self.server_id)

    @property
    def members_authenticate(self) -> bool:
        """Whether this server takes links from members alone."""
        return self.members_access.requires or (self.ssl_quorum and not self.members_unified)

    @property
    def takes_unsigned_votes(self) -> bool:
        """Whether election datagrams count without the signature of `election_key_file`."""
        return self.members_unified and not self.members_access.requires

    @property
    def is_ensemble(self) -> bool:
        """Whether there are other members, or may be."""
        return len(self.servers) > 1 or (len(self.servers) == 1 and self.reconfig_enabled)
