"""The table of `zkpy check`: who can do what at each port, and which settings would close it.

The table is made from the settings alone.  ACLs and etcd's users are stored with the data.
"""

from collections.abc import Iterator
from typing import Final

import attrs

from zkpy.base.membership import ClientAddress
from zkpy.config import Config, reach
from zkpy.config.reach import CONSUL, ETCD, ZOOKEEPER, Entrance

HEADS: Final = ("port", "address", "who", "can")
CERTIFICATES: Final = "set tls.certFile, tls.keyFile and tls.caFile"
HTTPS_URLS: Final = "write https:// in etcdListenUrls (--listen-client-urls)"
"""The scheme of a URL decides about TLS, whatever other keys say."""
_POWERS: Final = {
    ZOOKEEPER: "read and change znodes, as their ACLs allow",
    ETCD: "read and change all keys, until `etcdctl auth enable`",
    CONSUL: "read and change services and keys, as their ACLs allow",
}


@attrs.frozen
class Row:
    port: str
    address: str
    who: str
    can: str
    to_close: str = ""
    """What an operator can do; "" if strangers on other machines can do nothing here."""


def show_ports(config: Config) -> Iterator[str]:
    """The lines of the table, and below it one line for each remedy."""
    rows = [*_protocol_rows(config), *_http_rows(config), *_member_rows(config)]
    cells = [HEADS, *((row.port, row.address, row.who, row.can) for row in rows)]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    for line in cells:
        yield "  ".join(map(str.ljust, line, widths)).rstrip()
    for remedy in dict.fromkeys(row.to_close for row in rows if row.to_close):
        ports = dict.fromkeys(row.port for row in rows if row.to_close == remedy)
        yield f"To keep strangers from {', '.join(ports)}: {remedy}."


def _row(port: str, entrance: Entrance, can: str, remedy: str, login: str = "") -> Row:
    """`login` is what a client needs besides the connection."""
    needs = " and ".join(filter(None, ["a certificate" * entrance.needs_certificate, login]))
    place = "this machine" if entrance.is_local else "anyone"
    is_open = not (entrance.is_local or needs)
    address = f"{entrance.address}{' (TLS)' if entrance.tls else ''}"
    return Row(port, address, f"{place} with {needs}" if needs else place, can, remedy * is_open)


def _remedy(config: Config, entrance: Entrance, with_tls: str, without_tls: str) -> str:
    """The settings for one port, unless the keys `tls.*` can secure all ports at once."""
    has_one_certificate = "tls.certFile" in config.given.lines
    if entrance.tls is not None:
        is_switched_off = has_one_certificate and not config.given.value("tls.clientAuth")
        return "set tls.clientAuth=need" if is_switched_off else with_tls
    return without_tls if has_one_certificate or config.tls else CERTIFICATES


def _protocol_rows(config: Config) -> Iterator[Row]:
    remedies = {
        ZOOKEEPER: ("set ssl.clientAuth=need", "serve clients at secureClientPort alone"),
        ETCD: ("set ssl.clientAuth=need", "set etcdTls=true"),
        CONSUL: ("set admin.needClientAuth=true", "set consulHttps=true"),
    }
    for protocol, remedy in remedies.items():
        for entrance in reach.entrances_of(config, protocol):
            can, login = _describe_rights(config, protocol, entrance)
            to_close = _remedy(config, entrance, *remedy)
            if protocol == ETCD and not entrance.tls and "etcdListenUrls" in config.given.lines:
                to_close = HTTPS_URLS if config.tls else f"{CERTIFICATES}, and {HTTPS_URLS}"
            yield _row(protocol, entrance, can, to_close, login)
    if (dns := config.catalog.dns) is not None:
        is_refused = bool(config.access.required_schemes)
        can = (
            "do nothing: DNS has no login"
            if is_refused
            else "look up services that anyone may read"
        )
        yield _row("DNS", Entrance(dns), can, "remove consulDnsPort" * (not is_refused))


def _describe_rights(config: Config, protocol: str, entrance: Entrance) -> tuple[str, str]:
    """What a client can do, and the login that it needs.  Anyone can make up a digest user, and
    each client has an address, so those two schemes keep no stranger out."""
    schemes, can = config.access.required_schemes, _POWERS[protocol]
    if protocol == ETCD:
        if schemes and not entrance.needs_certificate:
            return "read and change keys, as the user's roles allow", "a login"
        return can, ""
    if config.access.skip_acl:
        can = "read and change EVERYTHING: skipACL is on"
    if "digest" in schemes:
        return f"{can}, under any digest name", ""
    if schemes and protocol == CONSUL and "sasl" not in schemes:
        return "do nothing: its clients log in only by a password", "a token"
    return can, "" if not schemes or "ip" in schemes else f"a login by {' or '.join(schemes)}"


def _http_rows(config: Config) -> Iterator[Row]:
    admin, entrance = config.admin, reach.admin_entrance(config)
    if entrance is not None:
        shown = [
            protocol
            for protocol in _POWERS
            if not reach.why_out_of_reach(config, protocol, on_loopback=entrance.is_local)
        ]
        backs_up = admin.backups and ZOOKEEPER in shown and not config.access.required_schemes
        can = "read settings and metrics" + "; back up unprotected data" * backs_up
        if admin.console and shown:
            can += f"; use the console for {', '.join(shown)}"
        remedies = "set admin.needClientAuth=true", "set admin.forceHttps=true"
        yield _row("admin", entrance, can, _remedy(config, entrance, *remedies))
    plain = admin.metrics or (admin.secure_metrics if admin.metrics_unified else None)
    secure = None if admin.metrics_unified else admin.secure_metrics
    for address, tls in ((plain, None), (secure, config.metrics_tls)):
        if address is not None:
            yield _row("metrics", Entrance(address, tls), "read metrics", "use a firewall")
    for url in config.etcd.metrics_urls:
        probes = Entrance(url.address, config.metrics_tls if url.tls else None)
        yield _row("etcd's probes", probes, "read health and metrics", "use a firewall")


def _member_rows(config: Config) -> Iterator[Row]:
    if not config.is_ensemble or config.own is None:
        return
    has_tls = config.ssl_quorum and not config.members_unified
    login = "a member's login" * config.members_access.requires
    has_stores = config.members_tls is not None
    remedy = "set sslQuorum=true without portUnification" if has_stores else CERTIFICATES
    is_signed = config.election_key_file is not None and not config.takes_unsigned_votes
    for own in config.find_listening(config.own):
        host = own.host
        links = Entrance(
            ClientAddress(host, own.quorum_port), config.members_tls if has_tls else None
        )
        yield _row("members", links, "join as a member, and get all data", remedy, login)
        votes = Entrance(ClientAddress(host, own.election_port))
        key = "the election key" * is_signed or login or "a certificate" * has_tls
        yield _row("elections", votes, "vote, and so delay elections", remedy, key)
