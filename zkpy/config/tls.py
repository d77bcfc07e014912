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
SUFFIXES: Final = {".jks": "JKS", ".pem": "PEM", ".p12": "PKCS12"}
"""File name ending -> type of a store, as ZooKeeper tells it without `.type`."""
CLIENT_AUTH: Final = ("none", "want", "need")
CLIENTS: Final = "ssl"
MEMBERS: Final = "ssl.quorum"
METRICS: Final = "metricsProvider.ssl"
"""What the keys begin with."""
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


@section(*(f"{use}.{store}" for use in (CLIENTS, MEMBERS, METRICS) for store in STORES))
@attrs.define(frozen=True)
class Store:
    """A file with a key, or with trusted certificates."""

    path: str = key(".location", config_values.string, unset="")
    kind: str = key(".type", parse_kind, unset="")
    """JKS, PEM or PKCS12."""
    password: str | None = key(".password", parse_password)
    password_path: str | None = key(".passwordPath", config_values.string)
    """A file with the password; it wins over `password`."""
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
    protocol: tuple[str, ...] = key(".protocol", parse_protocol, unset=PROTOCOLS)
    enabled_protocols: tuple[str, ...] = key(".enabledProtocols", parse_protocols, unset=())
    ciphers: tuple[str, ...] = key(".ciphersuites", config_values.names, unset=())
    """Java's names; empty: OpenSSL's choice."""
    crl: bool = key(".crl", config_values.protection, unset=False)
    """Whether certificates are checked against the revocation lists in the trust store."""
    ocsp: bool = key(".ocsp", parse_ocsp, unset=False)
    reload: bool = key("client.certReload", config_values.system_property, unset=False)
    """Whether the stores are read again when their files change."""
    hostnames: bool = True
    """Whether a member's certificate must name a host of its line."""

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
    reload: bool = key("sslQuorumReloadCertFiles", config_values.flag, unset=False)
    hostnames: bool = key(".hostnameVerification", config_values.protection, unset=True)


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
    wants_certificate: bool = key(".want.client.auth", config_values.system_property, unset=True)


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
    return attrs.evolve(store, kind=kind)
