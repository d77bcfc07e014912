"""Certificates for tests, and the authority that issues them."""

import ipaddress
import ssl
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)
from cryptography.x509.oid import ExtensionOID, NameOID

from zkpy.config import option_setting
from zkpy.config.given import Given
from zkpy.config.tls import CLIENTS
from zkpy.config.tls import read_tls as read

DAY = timedelta(days=1)


class Authority:
    """Signs with one key, and may revoke what it has signed."""

    def __init__(self, directory, name="ca"):
        self.directory = directory
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.certificate = self._sign(self.name, self.key, -1, 365, is_authority=True)
        self.path = directory / f"{name}.pem"
        self.path.write_bytes(self.certificate.public_bytes(Encoding.PEM))

    def _sign(self, subject, key, begins, ends, *, is_authority=False, hosts=(), purpose=None):
        now = datetime.now(UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self.name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now + begins * DAY)
            .not_valid_after(now + ends * DAY)
            .add_extension(x509.BasicConstraints(is_authority, None), critical=True)
        )
        if hosts:
            builder = builder.add_extension(other_names(hosts), critical=False)
        if purpose is not None:
            builder = builder.add_extension(x509.ExtendedKeyUsage([purpose]), critical=False)
        return builder.sign(self.key, hashes.SHA256())

    def issue(self, subject="CN=localhost", begins=-1, ends=30, hosts=(), purpose=None):
        """`begins` and `ends` are days from now; `hosts` may be the bytes of the extension."""
        name = x509.Name.from_rfc4514_string(subject) if isinstance(subject, str) else subject
        key = ec.generate_private_key(ec.SECP256R1())
        return Issued(self, key, self._sign(name, key, begins, ends, hosts=hosts, purpose=purpose))

    def revoke(self, *revoked):
        """A list of revoked certificates, in PEM."""
        now = datetime.now(UTC)
        builder = x509.CertificateRevocationListBuilder(self.name, now - DAY, now + DAY)
        for each in revoked:
            one = x509.RevokedCertificateBuilder(each.certificate.serial_number, now - DAY)
            builder = builder.add_revoked_certificate(one.build())
        return builder.sign(self.key, hashes.SHA256()).public_bytes(Encoding.PEM)

    def client(self, issued=None):
        """A client's context: it trusts this authority, and shows a certificate if it has one."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(self.path)
        if issued is not None:
            context.load_cert_chain(issued.save("client"))
        return context


def other_names(hosts):
    if isinstance(hosts, bytes):
        return x509.UnrecognizedExtension(ExtensionOID.SUBJECT_ALTERNATIVE_NAME, hosts)
    return x509.SubjectAlternativeName([general_name(host) for host in hosts])


def general_name(host):
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


class Issued:
    """A certificate and its key."""

    def __init__(self, authority, key, certificate):
        self.authority = authority
        self.key = key
        self.certificate = certificate

    def pem(self, password=""):
        return self.key_pem(password) + self.certificate.public_bytes(Encoding.PEM)

    def key_pem(self, password=""):
        seal = NoEncryption()
        if password:
            seal = BestAvailableEncryption(password.encode())
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, seal)

    def pkcs12(self, password):
        seal = BestAvailableEncryption(password.encode())
        issuers = [self.authority.certificate]
        return pkcs12.serialize_key_and_certificates(
            b"server", self.key, self.certificate, issuers, seal
        )

    def save(self, name):
        path = self.authority.directory / f"{name}-{self.certificate.serial_number:x}.pem"
        path.write_bytes(self.pem())
        return path


def lines_of(authority, issued, prefix=CLIENTS):
    """The zoo.cfg lines of a server that has this certificate and trusts this authority."""
    return [
        f"{prefix}.keyStore.location={issued.save('server')}",
        f"{prefix}.trustStore.location={authority.path}",
    ]


def read_tls(*lines, prefix=CLIENTS):
    """Read the TLS settings, for clients or between members."""
    found = read(Given.of(map(option_setting, lines), "zoo.cfg"), prefix, "secureClientPort", "")
    assert found is not None
    return found
