"""The ports for etcd's clients, and what the list of members says of this server."""

from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, keys_of, listen, section
from zkpy.base.hosts import ANY_ADDRESS
from zkpy.base.membership import ClientAddress
from zkpy.config.given import Given
from zkpy.config.urls import Url, parse_urls

LOOPBACK: Final = "127.0.0.1"
LISTEN: Final = "etcdListenUrls"
METRICS: Final = "etcdMetricsUrls"


@section()
@attrs.frozen
class Etcd:
    address: ClientAddress | None = listen("etcdPort", "etcdAddress", "", LOOPBACK)
    """The port and the address on which the server listens for etcd's clients, with gRPC and JSON.
    Any client may write there until etcd's users are switched on, so the default address is
    loopback. With `etcdTls` or `tls.certFile`, the default is all addresses."""
    tls: bool = key("etcdTls", config_values.flag, "false")
    """If true, `etcdPort` accepts only TLS, with the stores `ssl.*`."""
    urls: tuple[Url, ...] = key(LISTEN, parse_urls, unset=())
    """Several addresses for etcd's clients, as in etcd's `--listen-client-urls`:
    `https://127.0.0.1:2379,https://10.0.0.1:2379`.  It replaces `etcdPort`, `etcdAddress` and
    `etcdTls`."""
    advertised: tuple[Url, ...] = key("etcdAdvertisedUrls", parse_urls, unset=())
    """The URLs that the list of members gives for this server, as etcd's `--advertise-client-urls`.
    Set it behind a mapped port or a proxy, since some clients connect to the listed URLs."""
    metrics_urls: tuple[Url, ...] = key(METRICS, parse_urls, unset=())
    """Further addresses that answer only `/metrics`, `/health`, `/livez` and `/readyz`, as etcd's
    `--listen-metrics-urls`."""
    name: str = key("etcdName", config_values.unicode, unset="")
    """The name of this server in the list of members; `server.N` by default."""
    cluster_token: str = key("etcdClusterToken", config_values.unicode, unset="")
    """Keeps two clusters apart, as etcd's `--initial-cluster-token`.  A server without data neither
    founds nor joins a cluster with servers that have another token.  The token is stored with the
    data, so the key has no effect on a member, or with `db.autocreate=false`."""
    certificate_users: bool = key("etcdCertificateUsers", config_values.flag, "true")
    """If true, a client without a token acts as the user in the common name of its certificate."""
    manages_members: bool = key("etcdManagesMembers", config_values.flag, "false")
    """If true, etcd's clients may add and remove members; while etcd's users are on, that takes
    the role `root`.  A voter with the weight 0 then gets its vote once it has all data, and a
    removed member stops.  The key needs `reconfigEnabled=true`."""

    @property
    def has_secure_metrics(self) -> bool:
        return any(url.tls for url in self.metrics_urls)


def read_etcd(given: Given) -> Etcd:
    """`urls` of the result has every address for clients, and `address` the first.  `tls` says
    whether any of them takes TLS."""
    etcd = given.read(Etcd)
    if etcd.urls:
        for name in ("etcdPort", "etcdAddress", "etcdTls"):
            if name in given.lines:
                raise given.error(name, f"{LISTEN} says that already: remove one of them")
        urls = _note_line(given, LISTEN, etcd.urls)
    elif etcd.address is None:
        given.set_idle([each.name for each in keys_of(Etcd)], " without etcdPort")
        return Etcd()
    elif etcd.tls and "etcdAddress" not in given.lines:
        urls = (Url(attrs.evolve(etcd.address, host=ANY_ADDRESS), tls=True),)
    else:
        urls = (Url(etcd.address, etcd.tls),)
    if given.value("readers") and len({url.tls for url in urls}) > 1:
        raise given.error(LISTEN, "with readers, all URLs must use https, or all http")
    return attrs.evolve(
        etcd,
        address=urls[0].address,
        tls=any(url.tls for url in urls),
        urls=urls,
        metrics_urls=_note_line(given, METRICS, etcd.metrics_urls),
    )


def _note_line(given: Given, name: str, urls: tuple[Url, ...]) -> tuple[Url, ...]:
    """An error about a port names the line that asks for it."""
    line = str(given.lines.get(name, ""))
    return tuple(
        Url(attrs.evolve(url.address, port_line=line, host_line=line), url.tls) for url in urls
    )
