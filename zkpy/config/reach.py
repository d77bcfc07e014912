"""Whether a client of the admin server could also connect to the port of a protocol.

The console and the admin commands show a protocol's data only to such a client.  Otherwise the
admin server would undo the protection of that port.  Users and ACLs are not decided here: the
protocol itself does that.
"""

from typing import Final

import attrs

from zkpy.base.hosts import is_loopback
from zkpy.base.membership import ClientAddress
from zkpy.config.config import Config
from zkpy.config.tls import Tls

ZOOKEEPER: Final = "ZooKeeper"
ETCD: Final = "etcd"
CONSUL: Final = "Consul"
PORT_KEYS: Final = {ZOOKEEPER: "clientPort", ETCD: "etcdPort", CONSUL: "consulPort"}


@attrs.frozen
class Entrance:
    """A port, and what a client needs to connect to it."""

    address: ClientAddress
    tls: Tls | None = None
    """None if the port takes connections without TLS."""

    @property
    def is_local(self) -> bool:
        """Whether only programs on this machine can connect."""
        return is_loopback(self.address.host)

    @property
    def needs_certificate(self) -> bool:
        return self.tls is not None and self.tls.client_auth == "need"

    @property
    def needs(self) -> str:
        """What a client needs to connect, in words; "" if it needs nothing."""
        return "TLS and a certificate" if self.needs_certificate else "TLS" if self.tls else ""


def entrances_of(config: Config, protocol: str) -> list[Entrance]:
    """The ports of this protocol; ZooKeeper's clients may have two."""
    ports: dict[str, list[tuple[ClientAddress | None, Tls | None]]] = {
        ZOOKEEPER: [(config.client, None), (config.secure, config.tls)],
        ETCD: [(url.address, config.tls if url.tls else None) for url in config.etcd.urls],
        CONSUL: [(config.catalog.address, config.web_tls if config.catalog.only_https else None)],
    }
    return [Entrance(address, tls) for address, tls in ports[protocol] if address is not None]


def admin_entrance(config: Config) -> Entrance | None:
    """None if there is no admin server."""
    admin = config.admin
    if admin.address is None:
        return None
    return Entrance(admin.address, config.web_tls if admin.only_https else None)


def why_out_of_reach(
    config: Config, protocol: str, *, on_loopback: bool, via: Entrance | None = None
) -> str:
    """Why a client of the admin server could not connect to any port of the protocol; "" if it
    could.  `on_loopback` says whether the client came over the loopback interface, and `via`
    names its port if that is not the admin server."""
    admin = via or admin_entrance(config)
    reasons = [
        _find_obstacle(entrance, admin, protocol, on_loopback)
        for entrance in entrances_of(config, protocol)
    ]
    if not reasons:
        return f"This server has no port for {protocol}'s clients: set {PORT_KEYS[protocol]}."
    return reasons[-1] if all(reasons) else ""


def _find_obstacle(
    entrance: Entrance, admin: Entrance | None, protocol: str, on_loopback: bool
) -> str:
    if entrance.is_local and not on_loopback:
        return (
            f"{protocol}'s port takes only clients on the server's own machine, so the admin "
            "server shows its data only there."
        )
    if entrance.needs_certificate and not (admin and _verifies_alike(admin, entrance)):
        return (
            f"{protocol}'s port demands a client certificate, and the admin server does not demand "
            "the same. Set admin.forceHttps=true and admin.needClientAuth=true, with the same "
            "trust store."
        )
    return ""


def _verifies_alike(admin: Entrance, other: Entrance) -> bool:
    """Whether the other port accepts each certificate that the admin server accepts."""
    ours, theirs = admin.tls, other.tls
    if not (
        admin.needs_certificate and ours and ours.trust_store and theirs and theirs.trust_store
    ):
        return False
    return ours.trust_store.path == theirs.trust_store.path and (ours.crl or not theirs.crl)
