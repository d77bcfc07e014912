"""Reads the stores that the settings of TLS name: PEM, PKCS #12 or JKS.

The first bytes tell a JKS store from a PKCS #12 one, as in Java: `keytool` has long written
PKCS #12 into files named `.jks`.
"""

import base64
import ssl

from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)

from zkpy.base.errors import ConfigError
from zkpy.config.text import decode_text
from zkpy.config.tls import Store, Tls
from zkpy.server.certificates.keystore import Contents, Key, StoreError, is_jks, read_jks


class StoreFile:
    """The file of a store and its password.  All methods raise ConfigError, which names the
    setting that is wrong."""

    def __init__(self, tls: Tls, store: Store) -> None:
        self._tls = tls
        self._store = store
        self.path = store.path
        self.is_pem = store.kind == "PEM"
        self.data = (self._read_pem if self.is_pem else self._read)("location", store.path)
        self.password = self._read_password()

    def key(self) -> bytes:
        """The private key and its certificates, in PEM."""
        if self._store.key_path is not None:
            return self._read_pem("keyPath", self._store.key_path) + b"\n" + self.data
        return self.data if self.is_pem else _to_pem(self._only_key())

    def trusted(self) -> bytes:
        """The trusted certificates of one of Java's stores, in DER."""
        found = self._open().trusted
        if not found:
            raise self.error("the store has no trusted certificate")
        return b"".join(found)

    def error(self, why: str) -> ConfigError:
        return self._tls.error(f"{self._store.prefix}.location", why)

    def key_error(self, why: str) -> ConfigError:
        """An error at the setting that names the file with the private key."""
        name = "location" if self._store.key_path is None else "keyPath"
        return self._tls.error(f"{self._store.prefix}.{name}", why)

    def wrong_password(self, why: str) -> ConfigError:
        """Report a wrong password at the setting that it came from."""
        given, prefix = self._tls.given.lines, self._store.prefix
        keys = [f"{prefix}.{name}" for name in ("passwordPath", "password", "location")]
        return self._tls.error(next(filter(given.get, keys)), f"{self.path}: {why}")

    def _read_password(self) -> str:
        """The file wins over the setting, and its final newline does not count, as in ZooKeeper."""
        path = self._store.password_path
        if path is None:
            return self._store.password or ""
        return decode_text(self._read("passwordPath", path), path).removesuffix("\n")

    def _read_pem(self, key: str, path: str) -> bytes:
        """PEM is text, which an editor may have saved with a byte-order mark."""
        text = decode_text(self._read(key, path), path, "surrogateescape")
        return text.encode("utf-8", "surrogateescape")

    def _read(self, key: str, path: str) -> bytes:
        try:
            with open(path, "rb") as file:
                return file.read()
        except OSError as why:
            said = f"cannot read {path}: {why.strerror}"
            raise self._tls.error(f"{self._store.prefix}.{key}", said) from None

    def _only_key(self) -> Key:
        keys = self._open().keys
        if len(keys) != 1 or not keys[0].chain:
            held = f"{len(keys)} private keys" if len(keys) != 1 else "no certificate"
            raise self.error(f"the store has {held}; it must have one key and its certificate")
        return keys[0]

    def _open(self) -> Contents:
        read = read_jks if is_jks(self.data) else _read_pkcs12
        try:
            return read(self.data, self.password)
        except StoreError as why:
            raise (self.wrong_password if why.password else self.error)(str(why)) from None


def _read_pkcs12(data: bytes, password: str) -> Contents:
    """The other certificates of a store with a key are the key's issuers, not trusted ones."""
    try:
        found = pkcs12.load_pkcs12(data, password.encode())
    except ValueError as why:
        raise StoreError(
            "the password is wrong, or the file is neither a JKS nor a PKCS #12 store",
            password="password" in str(why).lower(),
        ) from None
    others = tuple(each.certificate.public_bytes(Encoding.DER) for each in found.additional_certs)
    if found.key is None:
        own = () if found.cert is None else (found.cert.certificate.public_bytes(Encoding.DER),)
        return Contents((), own + others)
    if found.cert is None:
        raise StoreError("the store has no certificate for its key")
    plain = found.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    return Contents((Key(plain, (found.cert.certificate.public_bytes(Encoding.DER), *others)),))


def _to_pem(key: Key) -> bytes:
    lines = base64.encodebytes(key.pkcs8)
    chain = "".join(map(ssl.DER_cert_to_PEM_cert, key.chain))
    return b"-----BEGIN PRIVATE KEY-----\n%s-----END PRIVATE KEY-----\n%s" % (lines, chain.encode())
