"""The servers that a zoo.cfg names, and how `zkpy status` connects to them."""

import contextlib

import attrs

from zkpy import config as configs
from zkpy.base.errors import ConfigError
from zkpy.cli.client.security import Tls
from zkpy.config import Config
from zkpy.config.member_lines import is_wildcard


def read_places(path: str, tls: Tls) -> tuple[list[tuple[str, int]], Tls]:
    config = configs.load(path, elsewhere=True)
    if config.client is None and config.secure is not None and not tls.is_on:
        tls = borrow_certificates(config)
    if not config.servers and config.secure is not None and is_wildcard(config.secure.host):
        tls = attrs.evolve(tls, checks_name=False)  # its certificate need not name 127.0.0.1
    return places_in(config, secure=tls.is_on), tls


def borrow_certificates(config: Config) -> Tls:
    """The server's certificate, which also serves as that of a client, and its authority."""
    assert config.tls is not None
    own, trusted = config.tls.key_store, config.tls.trust_store
    has_password = bool(own.password or own.password_path)
    if trusted is not None and own.kind == trusted.kind == "PEM" and not has_password:
        needs_own = config.tls.client_auth == "need"
        tls = Tls(trusted.path, own.path if needs_own else None, own.key_path)
        with contextlib.suppress(OSError):  # only the server may read the key
            tls.context()
            return tls
    raise ConfigError(
        f"{config.source}: the servers take only TLS, and this command cannot use their own "
        "certificates: name yours with --ca and --cert"
    )


def places_in(config: Config, *, secure: bool) -> list[tuple[str, int]]:
    """The members of a zoo.cfg.  One whose line names no client port has that of `clientPort`."""
    has_own_port = secure and "secureClientPort" in config.given.lines
    takes_tls = config.port_unification or config.client is None
    common = config.secure if has_own_port else config.client or config.secure
    if secure and not has_own_port and not takes_tls:
        raise ConfigError(f"{config.source}: there is no secureClientPort")
    found = []
    for spec in config.servers:
        client = common if has_own_port else spec.client or common
        if client is not None:
            own = spec.client is None or has_own_port or is_wildcard(client.host)
            found.append((spec.addresses[0].host if own else client.host, client.port))
    if config.servers and len(set(found)) == len(config.servers):
        return found
    if config.is_ensemble:
        raise ConfigError(
            f"{config.source}: the server.N lines do not tell each member's client port: add "
            "it to their ends (;2181), or name the servers: zkpy status HOST:PORT,HOST:PORT"
        )
    if common is None:
        raise ConfigError(f"{config.source}: there is no clientPort: use `etcdctl endpoint health`")
    return [(configs.LOOPBACK if is_wildcard(common.host) else common.host, common.port)]
