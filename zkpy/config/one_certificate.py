"""The keys `tls.*`: one certificate, its key and one authority secure all ports.

These keys are short for ZooKeeper's many keys of TLS.  `expand` adds the ones that the configured
ports need, unless zoo.cfg sets them itself, and the other modules read only those.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, section
from zkpy.base.errors import ConfigError
from zkpy.config.config import Config
from zkpy.config.given import Given
from zkpy.config.http import PROMETHEUS, Admin
from zkpy.config.ignored import LOUD
from zkpy.config.properties import Setting
from zkpy.config.tls import CLIENTS, MEMBERS, METRICS

CERTIFICATE: Final = "tls.certFile"
KEY: Final = "tls.keyFile"
AUTHORITY: Final = "tls.caFile"
CLIENT_AUTH: Final = "tls.clientAuth"


def parse_client_auth(text: str) -> bool:
    if text.lower() not in ("need", "none"):
        raise ValueError("must be need or none")
    return text.lower() == "need"


@section()
@attrs.frozen
class OneCertificate:
    certificate: str | None = key(CERTIFICATE, config_values.string)
    """A PEM file with this server's certificate, followed by those of intermediate authorities.  If
    it is set, the ports for clients, HTTP and other members accept only TLS. The keys `ssl.*` and
    a setting for one port, such as `consulHttps`, override it.  The server warns of each port
    without TLS, and reads the files again when they change."""
    private_key: str | None = key(KEY, config_values.string)
    """A PEM file with the private key, unless `tls.certFile` contains it."""
    authority: str | None = key(AUTHORITY, config_values.string)
    """A PEM file with the authorities that sign the certificates of clients and members."""
    needs_certificate: bool = key(CLIENT_AUTH, parse_client_auth, "need")
    """With `need`, every client must show a certificate from `tls.caFile`.  With `none`, only other
    members must."""


def expand(given: Given, *, is_ensemble: bool) -> None:
    """Add the settings that `tls.certFile` stands for.  Raises ConfigError."""
    one = given.read(OneCertificate)
    if one.certificate is None:
        for name in (KEY, AUTHORITY):
            if name in given.lines:
                raise given.error(name, f"needs {CERTIFICATE}, for this server's certificate")
        given.set_idle([CLIENT_AUTH], f" without {CERTIFICATE}{LOUD}")
        return
    if one.authority is None and (one.needs_certificate or is_ensemble):
        raise _lacks_authority(given, is_ensemble=is_ensemble)
    where = given.lines[CERTIFICATE].where
    for name, value in list(_imply(given, one, is_ensemble=is_ensemble)):
        given.imply(Setting(name, value, where))


def secure_clients(config: Config) -> Config:
    """`clientPort` takes only TLS, unless zoo.cfg says how it goes together with TLS."""
    given = config.given
    if CERTIFICATE not in given.lines or config.client is None:
        return config
    if config.secure is None and "client.portUnification" not in given.lines:
        return attrs.evolve(config, client=None, secure=config.client)
    return config


def secure_metrics(given: Given, admin: Admin) -> Admin:
    """`metricsProvider.httpPort` takes only TLS, unless there is another port for that."""
    if CERTIFICATE not in given.lines or admin.secure_metrics is not None:
        return admin
    return attrs.evolve(admin, metrics=None, secure_metrics=admin.metrics)


def warn_of_plain_ports(config: Config) -> None:
    """Name each port that other settings keep open without TLS in spite of `tls.certFile`."""
    given, admin, catalog, etcd = config.given, config.admin, config.catalog, config.etcd
    if CERTIFICATE not in given.lines:
        return
    plain = [
        config.client,
        *(url.address for url in (*etcd.urls, *etcd.metrics_urls) if not url.tls),
        None if catalog.only_https else catalog.address,
        None if admin.only_https else admin.address,
        admin.secure_metrics if admin.metrics_unified else admin.metrics,
    ]
    for port in dict.fromkeys(each.port for each in plain if each is not None):
        given.warn(CERTIFICATE, f"leaves the port {port} open to clients without TLS")
    if config.is_ensemble and (config.members_unified or not config.ssl_quorum):
        given.warn(CERTIFICATE, "leaves the port for other members open without TLS")


def _lacks_authority(given: Given, *, is_ensemble: bool) -> ConfigError:
    whose = "the other members" if is_ensemble else f"clients (or set {CLIENT_AUTH}=none)"
    return given.error(CERTIFICATE, f"needs {AUTHORITY}, to verify the certificates of {whose}")


def _imply(given: Given, one: OneCertificate, *, is_ensemble: bool) -> Iterator[tuple[str, str]]:
    lines, needs = given.lines, one.needs_certificate
    yield from _name_files(lines, one, CLIENTS)
    yield "ssl.clientAuth", "need" if needs else "none"
    yield "client.certReload", "true"
    if is_ensemble:
        yield from _name_files(lines, one, MEMBERS)
        yield from (("sslQuorum", "true"), ("sslQuorumReloadCertFiles", "true"))
    if "etcdPort" in lines:
        yield "etcdTls", "true"
    if "consulPort" in lines:
        yield "consulHttps", "true"
    if not given.value("admin.portUnification"):
        yield "admin.forceHttps", "true"
    yield "admin.needClientAuth", str(needs).lower()
    if given.value("metricsProvider.className") == PROMETHEUS:
        yield from _name_files(lines, one, METRICS)
        yield f"{METRICS}.need.client.auth", str(needs).lower()
        yield f"{METRICS}.want.client.auth", "false"


def _name_files(
    lines: Mapping[str, Setting], one: OneCertificate, prefix: str
) -> Iterator[tuple[str, str]]:
    """A store that zoo.cfg names itself is left as it is."""
    if one.certificate and f"{prefix}.keyStore.location" not in lines:
        yield f"{prefix}.keyStore.location", one.certificate
        yield f"{prefix}.keyStore.type", "PEM"
        if one.private_key:
            yield f"{prefix}.keyStore.keyPath", one.private_key
    if one.authority and f"{prefix}.trustStore.location" not in lines:
        yield f"{prefix}.trustStore.location", one.authority
        yield f"{prefix}.trustStore.type", "PEM"
