"""Makes TLS contexts from the settings in zoo.cfg and the files that they name.

OpenSSL reads keys from files only.  A key from a store (`stores`) is written to a file without a
name for that moment, or to a directory that only this user can enter.

As in ZooKeeper, every certificate in the trust store is trusted, also one that is no root.  There
are no session tickets, so with TLS 1.3 each connection shows its certificate.  With TLS 1.2,
OpenSSL can still resume a session by its number: see `sealed`.
"""

import binascii
import logging
import os
import re
import ssl
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Final

from zkpy.base.errors import ConfigError
from zkpy.config.tls import MEMBERS, SUITES_1_3, Store, Tls
from zkpy.server.certificates.facts import validity_of
from zkpy.server.certificates.stores import StoreFile

log = logging.getLogger("zkpy.server")

_VERIFY: Final = {"none": ssl.CERT_NONE, "want": ssl.CERT_OPTIONAL, "need": ssl.CERT_REQUIRED}
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
_CERTIFICATE: Final = re.compile(
    b"-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----(.+?)-----END ", re.DOTALL
)
"""With all headers that OpenSSL accepts."""
_REVOKED: Final = b"-----BEGIN X509 CRL-----"

Secret = Callable[[], str]


def build_context(tls: Tls, *, dials: bool = False) -> ssl.SSLContext:
    """Read the files, and make a context for accepting connections, or for making them (`dials`).

    Raises ConfigError, which names the wrong setting."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT if dials else ssl.PROTOCOL_TLS_SERVER)
    context.check_hostname = False  # `links_tls` checks hosts, on both sides
    context.options |= ssl.OP_NO_TICKET | ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    context.options |= ssl.OP_CIPHER_SERVER_PREFERENCE
    if not dials:
        context.num_tickets = 0
        # HTTP/2 comes first: a proxy that offers both cannot pass gRPC on by HTTP/1.1.
        context.set_alpn_protocols(["h2", "http/1.1"] if tls.offers_http2 else ["http/1.1"])
    _set_suites(context, tls)
    _load_key(context, tls, (dials and tls.dialling_store) or tls.key_store)
    if tls.trust_store is not None:
        _load_trusted(context, tls, tls.trust_store)
    context.verify_mode = _VERIFY[tls.client_auth]
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if tls.crl:
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_CHAIN
    return context


def files_of(tls: Tls) -> list[str]:
    """The files that `build_context` reads."""
    stores = filter(None, (tls.key_store, tls.dialling_store, tls.trust_store))
    named = [(store.path, store.key_path, store.password_path) for store in stores]
    return [path for paths in named for path in paths if path]


# --- protocols and cipher suites ---------------------------------------------------------


def _set_suites(context: ssl.SSLContext, tls: Tls) -> None:
    """TLS 1.3 has its own suites.  If `ssl.ciphersuites` names none of them, TLS 1.3 is off."""
    named_1_3 = [name for name in tls.ciphers if name in SUITES_1_3]
    older = [name for name in tls.ciphers if name not in SUITES_1_3]
    protocols = tls.protocols
    if tls.ciphers:
        usable = {"TLSv1.2": older, "TLSv1.3": named_1_3}
        protocols = tuple(name for name in protocols if usable[name])
        _set_older(context, tls, older)
        if "TLSv1.3" in protocols and len(set(named_1_3)) < len(SUITES_1_3):
            lacking = [name for name in SUITES_1_3 if name not in named_1_3]
            raise tls.error(
                f"{tls.prefix}.ciphersuites",
                "Python cannot choose among the suites of TLS 1.3: add "
                f"{', '.join(lacking)}, or set {tls.prefix}.enabledProtocols=TLSv1.2",
            )
    if not protocols:
        raise tls.error(
            f"{tls.prefix}.ciphersuites", "none of these suites belongs to an enabled protocol"
        )
    context.minimum_version = _VERSIONS[protocols[0]]
    context.maximum_version = _VERSIONS[protocols[-1]]


def _set_older(context: ssl.SSLContext, tls: Tls, names: list[str]) -> None:
    """Set the suites of TLS 1.2."""
    for name in names:
        if not _is_known(context, openssl_name(name)):
            raise tls.error(f"{tls.prefix}.ciphersuites", f"this OpenSSL does not have {name}")
    if names:
        context.set_ciphers(":".join(map(openssl_name, names)))


def _is_known(context: ssl.SSLContext, name: str) -> bool:
    """Whether the name stands for one suite, and not for a group."""
    try:
        context.set_ciphers(name)
    except ssl.SSLError:
        return False
    return name in [each["name"] for each in context.get_ciphers()]


def openssl_name(suite: str) -> str:
    """Turn Java's name of a TLS 1.2 suite into OpenSSL's: TLS_RSA_WITH_AES_128_CBC_SHA is
    AES128-SHA. A name of another form is returned as it is; the caller asks OpenSSL."""
    exchange, found, cipher = suite.removeprefix("TLS_").partition("_WITH_")
    if not found:
        return suite
    cipher = re.sub(r"AES_(\d+)", r"AES\1", cipher).replace("_CBC", "").replace("CCM_8", "CCM8")
    cipher = cipher.replace("CHACHA20_POLY1305_SHA256", "CHACHA20-POLY1305").replace("_", "-")
    return cipher if exchange == "RSA" else f"{exchange.replace('_', '-')}-{cipher}"


# --- keys and trusted certificates ---------------------------------------------------------


def _load_key(context: ssl.SSLContext, tls: Tls, key_store: Store) -> None:
    store = StoreFile(tls, key_store)
    pem = store.key()
    secret: Secret = lambda: store.password  # noqa: E731 - without one, OpenSSL asks the terminal
    try:
        with private_file(pem) as path:
            context.load_cert_chain(path, password=secret)
    except (ssl.SSLError, ValueError) as why:
        raise _refuse_pem(store, pem, why) from None
    _warn_of_age(store.path, pem)


def _refuse_pem(store: StoreFile, pem: bytes, why: Exception) -> ConfigError:
    """Explain why OpenSSL refused the file, in words for operators."""
    reason = getattr(why, "reason", None)
    if reason == "KEY_VALUES_MISMATCH":
        return store.error("the private key does not match the certificate")
    if not _CERTIFICATE.search(pem):
        return store.error("the file has no certificate")
    if b"PRIVATE KEY-----" not in pem:
        return store.key_error("the file has no private key")
    if b"ENCRYPTED" in pem:
        return store.wrong_password("wrong password for the private key")
    return store.error(f"OpenSSL refuses the file ({reason or why})")


EXPIRIES: Final[dict[str, datetime]] = {}
"""Key store -> when its certificate expires, as it was read last; for monitoring."""


def _warn_of_age(path: str, pem: bytes) -> None:
    first = _CERTIFICATE.search(pem)
    try:
        begins, ends = validity_of(binascii.a2b_base64(first[1] if first is not None else b""))
    except ValueError as why:  # OpenSSL accepted it: it is less strict
        log.warning("%s: cannot read when the certificate expires: %s", path, why)
        return
    EXPIRIES[path] = ends
    now = datetime.now(UTC)
    if ends < now:
        log.warning("%s: the certificate expired on %s", path, ends.date())
    elif begins > now:
        log.warning("%s: the certificate is valid only from %s", path, begins.date())


def _load_trusted(context: ssl.SSLContext, tls: Tls, trusted: Store) -> None:
    store = StoreFile(tls, trusted)
    if tls.crl and (not store.is_pem or _REVOKED not in store.data):
        raise tls.error(
            f"{tls.prefix}.crl",
            f"{store.path} has no list of revoked certificates: the trust store must be PEM and "
            "have one of each authority (the server fetches none)",
        )
    try:
        if store.is_pem:
            with private_file(store.data) as path:  # load the bytes that were checked
                context.load_verify_locations(path)
        else:
            context.load_verify_locations(cadata=store.trusted())
    except ssl.SSLError as why:
        raise store.error(f"OpenSSL refuses its certificates ({why.reason})") from None
    if not context.cert_store_stats()["x509"]:
        raise store.error("the file has no certificate")


@contextmanager
def private_file(data: bytes) -> Iterator[str]:
    """Write the bytes to a file that other users cannot open, and yield its path."""
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("zkpy"), "wb") as file:
            file.write(data)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory(prefix="zkpy-") as directory:  # of mode 0700
            path = os.path.join(directory, "pem")
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                file.write(data)
            yield path


# --- one server's context, and the files it came from --------------------------------------

RELOAD_S: Final = 5.0


class Certificates:
    """The contexts for new connections, read again when their files change
    (`client.certReload`)."""

    def __init__(self, tls: Tls, interval_s: float = RELOAD_S) -> None:
        """Raises ConfigError."""
        self.tls = tls
        self._stamp = stamp_of(files_of(tls))  # first, so that a change meanwhile is noticed
        self.context = build_context(tls)
        self.dialling = build_context(tls, dials=True) if tls.prefix == MEMBERS else None
        """For connections to other members."""
        self._interval_s = interval_s
        self._stopped = threading.Event()
        self.reread = threading.Event()
        """Set once the files were read again."""
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Watch, if that is asked for; in a thread, since a store's password is slow on purpose."""
        if self.tls.reload:
            self._thread = threading.Thread(target=self._watch, name="zkpy-tls", daemon=True)
            self._thread.start()

    def stop(self) -> None:
        self._stopped.set()

    def _watch(self) -> None:
        while not self._stopped.wait(self._interval_s):
            self.look()

    def look(self) -> None:
        """Use changed files for new connections, unless they are wrong."""
        before, self._stamp = self._stamp, stamp_of(files_of(self.tls))
        if self._stamp == before:
            return
        try:
            context = build_context(self.tls)
            dialling = None if self.dialling is None else build_context(self.tls, dials=True)
        except ConfigError as why:
            log.warning("cannot read the changed certificates, keeping the old ones: %s", why)
        except Exception:  # unforeseen, and the next change must still be noticed
            log.exception("cannot read the changed certificates, keeping the old ones")
        else:
            self.context, self.dialling = context, dialling
            self.reread.set()
            log.info("read changed certificates: %s", ", ".join(files_of(self.tls)))


def stamp_of(paths: list[str]) -> tuple[tuple[int, ...], ...]:
    """A value that changes when a file is written or replaced, or gets other permissions."""
    return tuple(_stamp(path) for path in paths)


def _stamp(path: str) -> tuple[int, ...]:
    try:
        found = os.stat(path)
    except OSError:
        return ()
    return found.st_mtime_ns, found.st_ctime_ns, found.st_ino, found.st_size
