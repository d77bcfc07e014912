"""Makes the parts that `server.app` runs, from a Config and a data directory.

The server binds its ports, reads certificates and keys, and makes the core.  A step that fails is
one line for the operator (`ConfigError`), and has changed nothing.
"""

import errno
import hashlib
import logging
import os
import random
import socket
import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

import attrs

from zkpy.base.effects import Recovered
from zkpy.base.errors import ConfigError
from zkpy.base.limits import Limits
from zkpy.config import ClientAddress, Config
from zkpy.config.access import Access, KerberosLogin
from zkpy.config.principals import Names
from zkpy.config.text import decode_text
from zkpy.config.tls import Tls
from zkpy.replica.core import Replica
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.membership import VOTERS_MIN_STANDALONE, MembershipRules
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.zookeeper.digest_md5 import SaslExchange, SaslUsers, secret_of
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.server.clock import monotonic_ms, monotonic_ns, wall_ms
from zkpy.server.sockets import bind, refusal_of, wait_to_bind
from zkpy.start.data import find_server_id, fit_volume, propose_voters
from zkpy.start.memory_limit import find_memory, fit_memory, warn_of_bound
from zkpy.start.outcomes import Plan
from zkpy.wire.peer import NO_TOKEN
from zkpy.zab.member import ZabOptions

if TYPE_CHECKING:
    from zkpy.server.certificates.contexts import Certificates
    from zkpy.server.members.logins import Mechanism

log = logging.getLogger("zkpy.server")

ELECTION_KEY_BYTES_MIN: Final = 16


def bind_clients(config: Config, address: ClientAddress | None) -> list[socket.socket]:
    """The sockets of `clientPort` or `secureClientPort`; none without an address."""
    if address is None:
        return []
    try:
        return wait_to_bind(partial(bind, address), address.host_line, threading.Event()) or []
    except OSError as why:
        raise refusal_of(why)(cannot_listen(config, address, why)) from None


def cannot_listen(config: Config, address: ClientAddress, why: OSError) -> str:
    reason = why.strerror or str(why)
    key = "secureClientPort" if address is config.secure else "--port or clientPort"
    if why.errno == errno.EACCES:
        return (
            f"cannot listen on {address}: {reason}; ports below 1024 are for root, unless "
            "the system allows this user to have them (CAP_NET_BIND_SERVICE)"
        )
    return (
        f"cannot listen on {address}: {reason}; "
        f"is a server running there? Another port is chosen with {key}"
    )


def read_certificates(tls: Tls | None) -> "Certificates | None":
    """Import TLS only where it is configured: a server without it needs less memory."""
    if tls is None:
        return None
    try:
        from zkpy.server.certificates.contexts import Certificates
    except ImportError as why:
        raise tls.error(
            f"{tls.key_store.prefix}.location",
            f"TLS needs the package cryptography (pip install cryptography): {why}",
        ) from None
    return Certificates(tls)


def read_election_keys(config: Config) -> tuple[bytes, ...]:
    """The lines of `electionKeyFile`.  The first key signs, and datagrams signed with any of them
    are accepted, so that a key can be changed member by member."""
    if config.election_key_file is None or not config.is_ensemble:
        return ()
    try:
        with open(config.election_key_file, "rb") as file:
            text = decode_text(file.read(), config.election_key_file, "surrogateescape")
            shared = os.fstat(file.fileno()).st_mode & 0o007
    except OSError as why:
        said = f"cannot read the file: {why.strerror}"
        raise config.given.error("electionKeyFile", said) from None
    lines = filter(None, map(str.strip, text.split("\n")))
    keys = tuple(line.encode("utf-8", "surrogateescape") for line in lines)
    if not keys or min(map(len, keys)) < ELECTION_KEY_BYTES_MIN:
        raise config.given.error(
            "electionKeyFile",
            f"each line must be a key of at least {ELECTION_KEY_BYTES_MIN} bytes "
            "(openssl rand -hex 32 makes one)",
        )
    if shared:
        log.warning("%s: every user of this machine can read the key", config.election_key_file)
    return keys


def build_replica(config: Config, recovered: Recovered, plan: Plan | None = None) -> Replica:
    """Without a plan, the server starts as if no command and no setting had a say in that."""
    plan = plan or Plan()
    for warning in warn_of_bound(config.limits.data, find_memory(), config.readers):
        log.warning("%s", warning)
    config = attrs.evolve(config, limits=limits_of(config))
    server_id = find_server_id(config, recovered)
    options = ReplicaOptions(
        server_id,
        zab_options(config, server_id, plan),
        standalone=not config.is_ensemble,
        limits=config.limits,
        rules=find_rules(config),
        membership=membership_rules(config),
        authenticator=build_authenticator(config.access),
        read_only_mode=config.read_only_mode,
        leader_serves=config.leader_serves,
        local_sessions=local_session_rules(config),
        audited=config.audit,
        return_ms=plan.return_ms,
        clock_ns=monotonic_ns,
    )
    rng = random.SystemRandom()  # the output of Python's own generator can be predicted
    return Replica(options, recovered, rng=rng, wall_clock=wall_ms, now=monotonic_ms())


def build_authenticator(access: Access) -> Authenticator:
    return Authenticator(
        access.super_digest,
        access.digest,
        access.digest_hash,
        access.ensemble_names if access.ensemble else None,
        access.required_schemes,
        build_sasl_users(access),
        access.x509_super,
        access.skip_acl,
    )


def build_sasl_users(access: Access) -> SaslUsers | None:
    if access.kerberos is not None:
        begin = find_kerberos(access, access.kerberos)
        return SaslUsers({}, access.sasl_super_users, access.sasl_keeps_failed, begin)
    if not access.sasl_users:
        return None
    secrets = {user: secret_of(user, password) for user, password in access.sasl_users.items()}
    return SaslUsers(secrets, access.sasl_super_users, access.sasl_keeps_failed)


def find_kerberos(access: Access, login: KerberosLogin) -> Callable[[], SaslExchange]:
    """Raises ConfigError."""
    import_kerberos(access)
    from zkpy.server.kerberos import Exchange, Keys

    realm = login.principal.rpartition("@")[2]
    names = Names(realm, not access.drops_host, not access.drops_realm, access.name_rules)
    return partial(Exchange, Keys(login.principal, login.key_table), names.find)


def import_kerberos(access: Access) -> None:
    """Import Kerberos only where it is configured.  Raises ConfigError."""
    if access.kerberos_file:
        os.environ["KRB5_CONFIG"] = access.kerberos_file
    try:
        import zkpy.server.kerberos  # noqa: F401
    except ImportError as why:
        raise ConfigError(
            f"{access.jaas_file}: Kerberos needs the package gssapi (pip install gssapi; on "
            f"Debian, after apt-get install gcc python3-dev libkrb5-dev): {why}"
        ) from None


def read_member_logins(config: Config) -> "Mechanism | None":
    """How members authenticate each other by SASL, if they do.  Raises ConfigError."""
    access = config.members_access
    if access.logins is None:
        return None
    from zkpy.server.members.logins import Passwords

    if access.logins.kerberos is None:
        assert config.server_id is not None
        return Passwords(access, access.logins, config.server_id)
    import_kerberos(config.access)
    from zkpy.server.members.tickets import Tickets

    return Tickets(access, access.logins.kerberos)


def find_rules(config: Config) -> Rules:
    off = tuple(scheme for scheme, is_on in config.access.schemes.items() if not is_on)
    return Rules(
        config.extended_types,
        config.enforce_quota,
        off,
        config.reconfig_enabled,
        config.access.zookeeper_passwords,
    )


def limits_of(config: Config) -> Limits:
    """The limits of the configuration, for this machine; a server alone has no learners, and keeps
    no applied entries.  New entries then reuse memory that is still in the processor's cache."""
    limits = fit_memory(config.limits, find_memory(), config.readers)
    return attrs.evolve(
        limits,
        snap_bytes=fit_volume(limits.snap_bytes, config.log_dir),
        window_bytes_max=limits.window_bytes_max if config.is_ensemble else 0,
    )


def local_session_rules(config: Config) -> LocalSessionRules | None:
    """None for a server alone, where all sessions are global."""
    if not config.local_sessions or not config.is_ensemble:
        return None
    return LocalSessionRules(config.local_sessions_upgrading, config.access.zookeeper_passwords)


def zab_options(config: Config, server_id: int, plan: Plan) -> ZabOptions:
    """Elections have ZooKeeper's timeouts at the usual tick, and shorter ones at a shorter tick.

    A network slower than these timeouts costs election rounds, never safety."""
    limits, tick_ms = config.limits, config.limits.tick_ms
    return ZabOptions(
        voters=propose_voters(config, server_id),
        tick_ms=tick_ms,
        init_ticks=limits.init_ticks,
        sync_ticks=limits.sync_ticks,
        failover_ms=limits.failover_ms,
        keeps_clients=limits.keeps_clients and config.is_ensemble,
        resend_ms=min(150, max(20, tick_ms // 4)),
        resend_cap_ms=min(1000, max(100, 2 * tick_ms)),
        finalize_ms=min(200, max(20, tick_ms // 4)),
        autocreate=plan.may_found,
        permit=plan.permit,
        token=hash_token(plan.token),
        has_own_token=bool(config.etcd.cluster_token),
        keeps_members=config.reconfig_enabled,
        window_bytes_max=limits.window_bytes_max,
        batch_ms=limits.batch_ms,
    )


def hash_token(token: str) -> int:
    digest = hashlib.sha256(token.encode(errors="replace")).digest()
    return int.from_bytes(digest[:8], "big") if token else NO_TOKEN


def membership_rules(config: Config) -> MembershipRules:
    """Whether and how a reconfig may change the members."""
    enabled = config.reconfig_enabled and config.is_ensemble
    voters_min = VOTERS_MIN_STANDALONE if config.standalone_enabled else 1
    return MembershipRules(enabled, voters_min, config.membership, config.etcd.manages_members)
