"""What a server is told: each key at the field that it sets.

A section of its own has what belongs together: `Limits`, `Tls`, `Access`, `Admin`, `Catalog`.
"""

import os
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, listen, section
from zkpy.base.hosts import ANY_ADDRESS
from zkpy.base.limits import Limits
from zkpy.base.membership import (
    SERVER_ID_MAX,
    ClientAddress,
    Configuration,
    PeerAddress,
    ServerSpec,
    parse_role,
)
from zkpy.config.access import Access
from zkpy.config.etcd import Etcd
from zkpy.config.given import Given
from zkpy.config.http import Admin, Catalog
from zkpy.config.log import Log
from zkpy.config.member_lines import parse_ports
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
    """The directory in which the server stores its data. This key is required. zkpy has its own
    format and refuses a directory with ZooKeeper's data. See docs/guides/moving/zookeeper.md."""
    log_dir: str = key("dataLogDir", parse_directory, unset="")
    """A separate directory for the transaction log, usually on a disk of its own. Without this key,
    the log is in `dataDir`."""
    client: ClientAddress | None = listen("clientPort", "clientPortAddress")
    """The port and the address on which the server listens for ZooKeeper's clients. Without an
    address, it listens on all addresses. The port is required, unless `secureClientPort` is set or
    the server's own `server.N` line ends with a client port."""
    limits: Limits = attrs.field(factory=Limits)
    secure: ClientAddress | None = listen("secureClientPort", "secureClientPortAddress")
    """The port and the address on which the server listens for ZooKeeper's clients over TLS.
    Without an address, it listens on all addresses, but on 127.0.0.1 if the server has neither a
    zoo.cfg nor `clientPortAddress`. See docs/guides/operations/tls.md."""
    tls: Tls | None = None
    """TLS for clients."""
    port_unification: bool = key("client.portUnification", config_values.system_property, "false")
    """If true, `clientPort` accepts TLS connections as well as plain ones."""
    listen_backlog: int = key("clientPortListenBacklog", config_values.backlog, "1024")
    """The number of new connections that the kernel queues until the server accepts them."""
    tcp_keepalive: bool = key("clientTcpKeepAlive", config_values.system_property, "false")
    """If true, the server switches TCP keepalive on for the connections of ZooKeeper's clients."""
    readers: int = key("readers", parse_readers, "0")
    """The number of extra processes that answer reads, from 0 to 63. `auto` starts one for each
    core, and none on a machine with one core. With 0, the server is a single process. See
    docs/guides/operations/readers.md."""
    four_letter_words: tuple[str, ...] = key("4lw.commands.whitelist", config_values.words, "srvr")
    """The four-letter words that the server answers, separated by commas. `*` allows all words, and
    `srvr` is always allowed. See docs/reference/administration.md."""
    access: Access = attrs.field(factory=Access)
    admin: Admin = attrs.field(factory=Admin)
    catalog: Catalog = attrs.field(factory=Catalog)
    etcd: Etcd = attrs.field(factory=Etcd)
    log: Log = attrs.field(factory=Log)

    data_dir_autocreate: bool = key("datadir.autocreate", config_values.system_property, "true")
    """If true, the server creates `dataDir` and `dataLogDir` when they are missing. If false, it
    refuses to start without them, which protects against a wrong path or a disk that is not
    mounted."""
    segment_bytes: int = key("preAllocSize", config_values.raised(64, "kilobytes", 1024), "65536")
    """The size of each file of the transaction log, in kilobytes.  The minimum is 64.  The server
    lowers the size to a sixteenth of the volume or of the memory, if that is less."""
    sync_warning_ms: int = key(
        "fsync.warningthresholdms", config_values.at_least(1, "milliseconds"), "1000"
    )
    """The server logs a warning when a write to the transaction log takes longer than this number
    of milliseconds."""
    autopurge: bool = key("autopurge.purgeInterval", config_values.purge_interval, "1")
    """With a positive value, the server deletes old snapshots and log files after each snapshot.
    The number itself does not matter, whereas ZooKeeper reads it as hours. With 0 or less, the
    server keeps all files."""
    snapshots_retained: int = key("autopurge.snapRetainCount", config_values.raised(3), "3")
    """The number of snapshots that the server keeps, together with the log since the oldest of
    them. The minimum is 3. Unless you set this key, the server also keeps the files that an undo
    needs to go back a day, in at most 5% of the volume. See docs/guides/operations/undo.md."""
    audit: bool = key("audit.enable", config_values.protection, "false")
    """If true, the server logs each change that a client requests, with the client's identity. See
    docs/guides/operations/audit.md."""
    extended_types: bool = key("extendedTypesEnabled", config_values.system_property, "false")
    """If true, clients may create znodes with a time to live (TTL)."""
    enforce_quota: bool = key("enforceQuota", config_values.system_property, "false")
    """If true, the server refuses a write that would exceed a hard quota of its znode. If false, it
    only logs a warning."""

    host_names: tuple[str, ...] = key("httpHostNames", config_values.host_names, unset=())
    """Further names by which a browser may reach the HTTP ports, such as that of a proxy;
    `*.example.org` stands for all names in a domain. The server refuses a browser that uses any
    other name than these or its own, since any web page can point its name at this machine.
    Programs may use any name."""

    server_id: int | None = key("serverId", config_values.whole(0, SERVER_ID_MAX))
    """The number N in this server's `server.N` line.  This key replaces the file `myid`."""
    membership: Configuration = Configuration({})
    """The members as the files name them; those in the log win (`zkpy.server.members.connections`).
    Empty for a server alone."""
    observer: bool = key("peerType", parse_role, "participant")
    """The role of this server: `participant` (a voter) or `observer`. If the server's own
    `server.N` line names another role, that line wins."""
    members_tls: Tls | None = None
    """TLS between members."""
    members_access: MembersAccess = attrs.field(factory=MembersAccess)
    web_tls: Tls | None = None
    """For the admin server and Consul's port; None if they take plain HTTP alone."""
    metrics_tls: Tls | None = None
    ssl_quorum: bool = key("sslQuorum", config_values.flag, "false")
    """If true, members connect to each other over TLS and check each other's certificates. See
    docs/guides/operations/tls.md."""
    members_unified: bool = key("portUnification", config_values.flag, "false")
    """If true, this member accepts connections and votes from other members both with and without
    protection. Set it only while you switch a running ensemble to TLS."""
    election_key_file: str | None = key("electionKeyFile", config_values.string)
    """A file with a secret of at least 16 bytes, the same on all members. Members sign their votes
    with it and ignore unsigned votes. Members that use TLS or log in do not need it. See
    docs/guides/operations/tls.md."""
    election_algorithm: int = key("electionAlg", config_values.election, "3")
    """The election algorithm. The server accepts only 3, as ZooKeeper does."""
    quorum_on_all_addresses: bool = key("quorumListenOnAllIPs", config_values.flag, "false")
    """If true, the server listens for other members on all its addresses. Set it when the host in
    its own `server.N` line is not an address of the machine, as behind NAT or in a container."""
    quorum_host: str | None = key("quorumListenAddress", config_values.listen_host)
    """The address on which this server listens for the other members, if it is not the host in its
    line `server.N`, as behind NAT."""
    quorum_ports: tuple[int, int] | None = key("quorumListenPorts", parse_ports)
    """The ports on which this server listens for the other members, as `PORT:ELECTION_PORT`, if
    they are published under other numbers in its line `server.N`."""
    ensemble_autocreate: bool = key("db.autocreate", config_values.system_property, "true")
    """Decides when servers without data create a new ensemble. If the key is not set, they wait
    until all voters are present, so an absent server's data cannot be overlooked. With `true`, a
    majority of empty servers is enough, as in ZooKeeper. With `false`, empty servers only join an
    existing ensemble, unless you run `zkpy init` on a majority of them. See
    docs/guides/operations/ensemble.md."""
    reconfig_enabled: bool = key("reconfigEnabled", config_values.flag, "false")
    """If true, `zkpy reconfig` changes the members while the ensemble runs, and editing the
    `server.N` lines no longer changes them. See docs/guides/operations/members.md."""
    standalone_enabled: bool = key("standaloneEnabled", config_values.flag, "true")
    """If true, the server refuses a reconfiguration that would leave fewer than two voters. Set it
    to false to allow an ensemble with one voter."""
    dynamic_file: str | None = key("dynamicConfigFile", config_values.string)
    """A file that holds the `server.N` lines in place of zoo.cfg. The server updates the file when
    the members change, so it must be allowed to write there. See
    docs/guides/operations/members.md."""
    read_only_mode: bool = key(
        "readonlymode.enabled", config_values.system_property, "false", option=True
    )
    """If true, a member that has lost its quorum still answers reads, possibly with old data, for
    clients that ask for read-only mode."""
    leader_serves: bool = key("leaderServes", config_values.switch("no", off=True), "yes")
    """With `no`, the leader accepts no ZooKeeper clients as long as the ensemble has another
    voter."""
    local_sessions: bool = key("localSessionsEnabled", config_values.flag, "false")
    """If true, a new session is known only to the member that opened it. Such a session is cheap,
    but cannot move to another member or own ephemeral znodes. See
    docs/guides/operations/readers.md."""
    local_sessions_upgrading: bool = key(
        "localSessionsUpgradingEnabled", config_values.flag, "false"
    )
    """If true, a local session becomes a global one when its client creates an ephemeral znode. If
    false, that request fails with EphemeralOnLocalSession."""

    given: Given = attrs.field(factory=Given, eq=False, repr=False)
    """Where each value comes from."""
    warnings: tuple[str, ...] = ()
    """The warnings for the log.  Warnings of missing protection come last, next to the line that
    says that the server is ready."""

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

    def find_listening(self, own: ServerSpec) -> tuple[PeerAddress, ...]:
        """Where this server listens for the members that connect to the addresses of that line."""
        host = ANY_ADDRESS if self.quorum_on_all_addresses else self.quorum_host
        places = [
            PeerAddress(
                each.host if host is None else host,
                *(self.quorum_ports or (each.quorum_port, each.election_port)),
            )
            for each in own.addresses
        ]
        return tuple(dict.fromkeys(places))

    @property
    def own_names(self) -> tuple[str, ...]:
        """The host names that the settings give to this server or to other members."""
        urls = (*self.etcd.urls, *self.etcd.advertised, *self.etcd.metrics_urls)
        places = [self.admin.address, self.admin.metrics, self.admin.secure_metrics]
        places += [self.catalog.address, *[url.address for url in urls]]
        members = [each.host for spec in self.servers for each in spec.addresses]
        return (*self.host_names, *[each.host for each in places if each], *members)

    @property
    def members_authenticate(self) -> bool:
        """Whether this server takes links from members alone."""
        return self.members_access.requires or (self.ssl_quorum and not self.members_unified)

    @property
    def trusts_datagrams(self) -> bool:
        """False if members must authenticate, and have no key with which to sign datagrams."""
        has_keys = self.election_key_file is not None or self.members_access.requires
        return has_keys or not self.members_authenticate

    @property
    def takes_unsigned_votes(self) -> bool:
        """Whether election datagrams count without the signature of `election_key_file`."""
        return self.members_unified and not self.members_access.requires

    @property
    def is_ensemble(self) -> bool:
        """Whether there are other members, or may be."""
        return len(self.servers) > 1 or (len(self.servers) == 1 and self.reconfig_enabled)
