"""The settings of TLS: the keys `ssl.*` for clients, `ssl.quorum.*` between members,
`metricsProvider.ssl.*` for metrics.

`zkpy.server.certificates.contexts` reads the files that are named here; its errors name the setting
(`Tls.error`).  No repr contains a password.
"""

from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, keys_of, section
from zkpy.base.errors import ConfigError
from zkpy.config.given import Given

PROTOCOLS: Final = ("TLSv1.2", "TLSv1.3")
"""Oldest first."""
SUITES_1_3: Final = (
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
)
"""OpenSSL offers these suites with TLS 1.3, and Python's ssl cannot choose among them."""
SUFFIXES: Final = {".jks": "JKS", ".pem": "PEM", ".p12": "PKCS12", ".crt": "PEM"}
"""File name ending -> type of a store without `.type`."""
CLIENT_AUTH: Final = ("none", "want", "need")
CLIENTS: Final = "ssl"
MEMBERS: Final = "ssl.quorum"
METRICS: Final = "metricsProvider.ssl"
"""What the keys begin with."""
DIALLING: Final = f"{MEMBERS}.clientKeyStore"
STORES: Final = ("keyStore", "trustStore")


def parse_client_auth(text: str) -> str:
    if text.lower() not in CLIENT_AUTH:
        raise ValueError("must be none, want or need")
    return text.lower()


def parse_kind(text: str) -> str:
    if text.upper() not in SUFFIXES.values():
        raise ValueError("must be JKS, PEM or PKCS12")
    return text.upper()


def parse_protocols(text: str) -> tuple[str, ...]:
    """The value of `ssl.enabledProtocols`.  Versions before TLS 1.2 are broken, and refused."""
    names = {name.strip() for name in text.split(",")}
    if not names <= set(PROTOCOLS):
        raise ValueError("must be TLSv1.2, TLSv1.3, or both with a comma")
    return tuple(name for name in PROTOCOLS if name in names)


def parse_protocol(text: str) -> tuple[str, ...]:
    """The value of `ssl.protocol`; `TLS` allows all versions."""
    return PROTOCOLS if text == "TLS" else parse_protocols(text)


def parse_ocsp(text: str) -> bool:
    if text.lower() in ("false", "no"):
        return False
    raise ValueError(
        "must be false: zkpy does not ask for revoked certificates by OCSP; use a revocation list "
        "(ssl.crl)"
    )


def parse_password(text: str) -> str:
    """A password, which may be empty."""
    return text


def parse_need(text: str) -> str:
    if text.lower() != "need":
        raise ValueError("must be need: members always show each other their certificates")
    return "need"


@section(*(f"{use}.{store}" for use in (CLIENTS, MEMBERS, METRICS) for store in STORES), DIALLING)
@attrs.define(frozen=True)
class Store:
    """A file with a key, or with trusted certificates."""

    path: str = key(".location", config_values.string, unset="")
    """The file of the store. A key store holds the server's private key and certificate, followed
    by the certificates of its issuers. A trust store holds the authorities whose certificates the
    server accepts, and is required whenever the server asks for a certificate. With
    `ssl.quorum.clientKeyStore`, a member shows a separate certificate when it connects to another
    member."""
    kind: str = key(".type", parse_kind, unset="")
    """The format of the store: `PEM`, `JKS` or `PKCS12`. Without this key, the ending of the file's
    name decides: `.pem`, `.jks` or `.p12`."""
    password: str | None = key(".password", parse_password)
    """The password of the store, or of an encrypted key in a PEM file."""
    password_path: str | None = key(".passwordPath", config_values.string)
    """A file that holds the password of the store. It wins over a password in zoo.cfg."""
    key_path: str | None = key(".keyPath", config_values.string)
    """A PEM file with the private key, for a key store in PEM that has only certificates."""
    prefix: str = ""
    """`ssl.keyStore`, for example."""


@section(CLIENTS)
@attrs.define(frozen=True)
class Tls:
    """TLS with clients."""

    prefix: str
    """`CLIENTS`, `MEMBERS` or `METRICS`"""
    key_store: Store
    trust_store: Store | None
    """None if the server asks no client for a certificate."""
    given: Given = attrs.field(eq=False, repr=False)
    client_auth: str = key(".clientAuth", parse_client_auth, unset="need")
    """Whether a client must show a certificate: `need` requires one and is the default, `want`
    makes it optional, and `none` asks for no certificate."""
    protocol: tuple[str, ...] = key(".protocol", parse_protocol, unset=PROTOCOLS)
    """The version of TLS: `TLSv1.2`, `TLSv1.3`, or `TLS` for both, which is the default."""
    enabled_protocols: tuple[str, ...] = key(".enabledProtocols", parse_protocols, unset=())
    """The allowed versions of TLS as a list, such as `TLSv1.2,TLSv1.3`. This key wins over the one
    that ends in `.protocol`."""
    ciphers: tuple[str, ...] = key(".ciphersuites", config_values.names, unset=())
    """The allowed cipher suites, by their names in Java and separated by commas. For TLS 1.3, list
    all three suites or none. Without this key, OpenSSL chooses."""
    crl: bool = key(".crl", config_values.protection, unset=False)
    """If true, the server checks certificates against the revocation lists in its trust store,
    which must be a PEM file. zkpy downloads no lists, and an outdated list locks out every
    certificate. The default is false."""
    ocsp: bool = key(".ocsp", parse_ocsp, unset=False)
    """zkpy does not support OCSP, and refuses to start if this key is true. Use a revocation list
    instead."""
    reload: bool = key("client.certReload", config_values.system_property, unset=False)
    """If true, the server checks the stores for clients every five seconds, and uses changed files
    for new connections. It keeps the old certificates if the new files cannot be used. The default
    is false."""
    hostnames: bool = True
    """Whether a member's certificate must name a host of its line."""
    client_hostnames: bool = True
    """Whether that holds for a member that connects, too."""
    dialling_store: Store | None = None
    """The key with which a member connects to others, if it is not that of `key_store`."""
    offers_http2: bool = False
    """Whether the handshake offers HTTP/2, which only the port for etcd's clients speaks."""

    @property
    def protocols(self) -> tuple[str, ...]:
        return self.enabled_protocols or self.protocol

    def error(self, name: str, why: str) -> ConfigError:
        return self.given.error(name, why)


@section(MEMBERS)
@attrs.define(frozen=True)
class MembersTls(Tls):
    """TLS between members."""

    client_auth: str = key(".clientAuth", parse_need, unset="need")
    """Members always show each other their certificates, so the server accepts only `need`."""
    reload: bool = key("sslQuorumReloadCertFiles", config_values.flag, unset=False)
    """If true, the server reloads the stores for members when their files change, as
    `client.certReload` does for clients. The default is false."""
    hostnames: bool = key(".hostnameVerification", config_values.protection, unset=True)
    """If true, which is the default, a member's certificate must name the host in its `server.N`
    line. If false, any certificate of a trusted authority is accepted."""
    client_hostnames: bool = key(
        ".clientHostnameVerification", config_values.protection, unset=True
    )
    """If false, the certificate of a member that connects to this one need not name a host, so any
    certificate of a trusted authority can pose as any member. The default is true."""


@section(METRICS)
@attrs.define(frozen=True)
class MetricsTls(Tls):
    """TLS on the port for metrics, with the few keys that ZooKeeper has for it."""

    client_auth: str = "need"
    protocol: tuple[str, ...] = PROTOCOLS
    crl: bool = False
    ocsp: bool = False
    reload: bool = True
    needs_certificate: bool = key(".need.client.auth", config_values.protection, unset=True)
    """If true, which is the default, a client of `metricsProvider.httpsPort` must show a
    certificate."""
    wants_certificate: bool = key(".want.client.auth", config_values.system_property, unset=True)
    """If true, which is the default, the port for metrics asks for a certificate even where none is
    required, provided that it has a trust store."""


_KINDS: Final[dict[str, tuple[type[Tls], str]]] = {
    CLIENTS: (Tls, "to verify clients' certificates (or set ssl.clientAuth=none)"),
    MEMBERS: (MembersTls, "to verify the other members' certificates"),
}


def read_tls(given: Given, prefix: str, asked_by: str | None, unless: str) -> Tls | None:
    """`asked_by` is the key that switches TLS on.  None without one; then each setting brings a
    warning.  Raises ConfigError."""
    kind, purpose = _KINDS[prefix]
    if asked_by is None:
        stores = [*keys_of(Store, f"{prefix}.keyStore"), *keys_of(Store, f"{prefix}.trustStore")]
        stores += keys_of(Store, DIALLING) if prefix == MEMBERS else []
        given.set_idle([each.name for each in (*keys_of(kind, prefix), *stores)], f" {unless}")
        return None
    key_store = _read_store(given, f"{prefix}.keyStore")
    if key_store is None:
        raise given.error(asked_by, f"needs {prefix}.keyStore.location, for its certificate")
    trust_store = _read_store(given, f"{prefix}.trustStore")
    tls = given.read(
        kind, prefix, prefix=prefix, key_store=key_store, trust_store=trust_store, given=given
    )
    if tls.client_auth == "none":
        return attrs.evolve(tls, trust_store=None)
    if trust_store is None:
        raise given.error(asked_by, f"needs {prefix}.trustStore.location, {purpose}")
    if prefix == MEMBERS:
        return attrs.evolve(tls, dialling_store=_read_store(given, DIALLING))
    return tls


def read_web_tls(given: Given, asked_by: str, *, needs_certificate: bool) -> Tls:
    """TLS for HTTP: with the stores of the members, as in ZooKeeper, or else with those for
    clients.  `asked_by` is the key that switches it on.  Raises ConfigError."""
    prefix = MEMBERS if f"{MEMBERS}.keyStore.location" in given.lines else CLIENTS
    key_store = _read_store(given, f"{prefix}.keyStore")
    if key_store is None:
        raise given.error(asked_by, f"needs {prefix}.keyStore.location, for its certificate")
    trusted = _read_store(given, f"{prefix}.trustStore") if needs_certificate else None
    if needs_certificate and trusted is None:
        raise given.error(
            "admin.needClientAuth", f"needs {prefix}.trustStore.location, to verify certificates"
        )
    read = given.read(
        _KINDS[prefix][0],
        prefix,
        prefix=prefix,
        key_store=key_store,
        trust_store=trusted,
        given=given,
    )
    return attrs.evolve(
        read,
        client_auth="need" if needs_certificate else "none",
        crl=read.crl and needs_certificate,
    )


def read_metrics_tls(given: Given, asked_by: str | None) -> Tls | None:
    """`asked_by` is the key with the port; None without one.  Raises ConfigError."""
    if asked_by is None:
        stores = [each for store in STORES for each in keys_of(Store, f"{METRICS}.{store}")]
        idle = [each.name for each in (*keys_of(MetricsTls, METRICS), *stores)]
        given.set_idle(idle, " without metricsProvider.httpsPort")
        return None
    key_store = _read_store(given, f"{METRICS}.keyStore")
    if key_store is None:
        raise given.error(asked_by, f"needs {METRICS}.keyStore.location, for its certificate")
    trusted = _read_store(given, f"{METRICS}.trustStore")
    tls = given.read(
        MetricsTls, METRICS, prefix=METRICS, key_store=key_store, trust_store=trusted, given=given
    )
    if tls.needs_certificate and trusted is None:
        raise given.error(
            asked_by,
            f"needs {METRICS}.trustStore.location, to verify clients' certificates (or set "
            f"{METRICS}.need.client.auth=false)",
        )
    if tls.needs_certificate:
        return tls
    if tls.wants_certificate and trusted is not None:
        return attrs.evolve(tls, client_auth="want")
    return attrs.evolve(tls, client_auth="none", trust_store=None)


def _read_store(given: Given, prefix: str) -> Store | None:
    store = given.read(Store, prefix, prefix=prefix)
    if not store.path:
        return None
    kind = store.kind or next((SUFFIXES[e] for e in SUFFIXES if store.path.endswith(e)), "")
    if not kind:
        raise given.error(
            f"{prefix}.location",
            f"set {prefix}.type, or name the file with one of {', '.join(SUFFIXES)} at its end",
        )
    if store.key_path and (kind != "PEM" or prefix.endswith("trustStore")):
        raise given.error(f"{prefix}.keyPath", "only a key store in PEM can have its key elsewhere")
    return attrs.evolve(store, kind=kind)
