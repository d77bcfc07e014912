"""TLS contexts from zoo.cfg and its files: what is accepted, and what is refused."""

import base64
import os
import re
import ssl
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from tests import os_messages
from tests.server.authority import Authority, lines_of, read_tls
from tests.server.certificates.test_keystore import KEY, OTHER, PASSWORD, TRUST
from zkpy.base.errors import ConfigError
from zkpy.config.tls import MEMBERS
from zkpy.server.boot import read_certificates
from zkpy.server.certificates import contexts as tls
from zkpy.server.certificates.contexts import (
    Certificates,
    build_context,
    openssl_name,
    private_file,
)
from zkpy.server.certificates.keystore import read_jks


@pytest.fixture(name="authority", scope="module")
def make_authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(name="issued", scope="module")
def issue(authority):
    return authority.issue()


def shown(context, client):
    """The certificate that a server with these settings shows to a client."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = context.wrap_bio(to_server, to_client, server_side=True)
    peer = client.wrap_bio(to_client, to_server)
    done = set()
    while len(done) < 2:
        for side in (peer, server):
            try:
                side.do_handshake()
                done.add(side)
            except ssl.SSLWantReadError:
                continue
    return peer.getpeercert(True)


def names(context):
    return [each["name"] for each in context.get_ciphers()]


# --- stores ------------------------------------------------------------------------------


def test_a_pem_store_is_loaded(authority, issued):
    context = build_context(read_tls(*lines_of(authority, issued)))
    assert shown(context, authority.client(issued)) == der(issued)
    assert context.verify_mode is ssl.CERT_REQUIRED


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_pem_files_may_be_saved_by_any_editor(authority, issued, tmp_path, encoding):
    lines = []
    for line in lines_of(authority, issued):
        key, _, path = line.partition("=")
        saved = tmp_path / f"{key}.pem"
        saved.write_bytes(Path(path).read_text().replace("\n", "\r\n").encode(encoding))
        lines.append(f"{key}={saved}")
    context = build_context(read_tls(*lines))
    assert shown(context, authority.client(issued)) == der(issued)


def der(issued):
    return issued.certificate.public_bytes(Encoding.DER)


def test_a_jks_store_is_loaded(tmp_path):
    (tmp_path / "key.jks").write_bytes(KEY)
    (tmp_path / "trust.jks").write_bytes(TRUST)
    context = build_context(
        read_tls(
            f"ssl.keyStore.location={tmp_path}/key.jks",
            f"ssl.keyStore.password={PASSWORD}",
            f"ssl.trustStore.location={tmp_path}/trust.jks",
            f"ssl.trustStore.password={PASSWORD}",
        )
    )
    (trusted,) = read_jks(TRUST, PASSWORD).trusted
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname = False
    client.load_verify_locations(cadata=trusted)
    client.load_cert_chain(_pem(tmp_path))
    assert shown(context, client) == trusted


def _pem(tmp_path):
    (key,) = read_jks(KEY, PASSWORD).keys
    path = tmp_path / "key.pem"
    body = base64.encodebytes(key.pkcs8).decode()
    begin, end = "-----BEGIN PRIVATE KEY-----", "-----END PRIVATE KEY-----"
    path.write_text(f"{begin}\n{body}{end}\n{ssl.DER_cert_to_PEM_cert(key.chain[0])}")
    return path


@pytest.mark.parametrize("name", ["server.p12", "server.jks"])
def test_a_pkcs12_store_is_known_by_its_contents(authority, issued, tmp_path, name):
    """keytool writes PKCS #12 into files named `.jks`, and Java reads them."""
    (tmp_path / name).write_bytes(issued.pkcs12("sesame"))
    context = build_context(
        read_tls(
            f"ssl.keyStore.location={tmp_path / name}",
            "ssl.keyStore.password=sesame",
            f"ssl.trustStore.location={authority.path}",
        )
    )
    assert shown(context, authority.client(issued)) == der(issued)


def test_a_configured_store_type_wins_over_the_file_name(authority, issued, tmp_path):
    (tmp_path / "server.jks").write_bytes(issued.pem())
    at = f"ssl.keyStore.location={tmp_path}/server.jks"
    build_context(read_tls(at, "ssl.keyStore.type=pem", "ssl.clientAuth=none"))
    with pytest.raises(ConfigError, match="ssl.keyStore.location"):
        build_context(read_tls(at, "ssl.clientAuth=none"))


def test_a_password_file_wins_over_the_setting(issued, tmp_path):
    (tmp_path / "key.pem").write_bytes(issued.pem("sesame"))
    (tmp_path / "password").write_text("sesame\n")
    build_context(
        read_tls(
            f"ssl.keyStore.location={tmp_path}/key.pem",
            "ssl.keyStore.password=wrong",
            f"ssl.keyStore.passwordPath={tmp_path}/password",
            "ssl.clientAuth=none",
        )
    )


def test_client_auth_none_asks_for_no_certificate():
    tls = read_tls("ssl.keyStore.location=/k.pem", "ssl.clientAuth=none")
    assert tls.trust_store is None


# --- what is refused -----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("data", "password", "why"),
    [
        (None, "", f"key.pem: {os_messages.ENOENT}"),
        (b"", "", "the file has no certificate"),
        ("key", "", "the file has no certificate"),
        ("certificate", "", "the file has no private key"),
        ("mixed", "", "the private key does not match the certificate"),
        ("sealed", "", "wrong password for the private key"),
        ("sealed", "guess", "wrong password for the private key"),
    ],
)
def test_an_unusable_pem_store_is_refused(authority, issued, tmp_path, data, password, why):
    contents = {
        "key": issued.key_pem(),
        "certificate": authority.path.read_bytes(),
        "mixed": issued.key_pem() + authority.path.read_bytes(),
        "sealed": issued.pem("sesame"),
    }
    if data is not None:
        found = contents[data] if isinstance(data, str) else data
        (tmp_path / "key.pem").write_bytes(found)
    lines = [f"ssl.keyStore.location={tmp_path}/key.pem", "ssl.clientAuth=none"]
    if password:
        lines.append(f"ssl.keyStore.password={password}")
    with pytest.raises(ConfigError) as refused:
        build_context(read_tls(*lines))
    assert str(refused.value).endswith(why)
    assert str(refused.value).startswith("-D: ssl.keyStore.")
    assert "guess" not in str(refused.value)


@pytest.mark.parametrize(
    ("data", "password", "why"),
    [
        (
            KEY,
            "guess12",
            "ssl.keyStore.password: {}: the password is wrong, or the file is damaged",
        ),
        (OTHER, "store12", "ssl.keyStore.password: {}: the key has another password"),
        (TRUST, PASSWORD, "the store has 0 private keys; it must have one key and its certificate"),
        (b"", "guess12", "the file is neither"),
        (b"\x30\x80junk", "guess12", "neither a JKS nor a PKCS #12 store"),
    ],
)
def test_an_unusable_java_store_is_refused(tmp_path, data, password, why):
    path = tmp_path / "key.jks"
    path.write_bytes(data)
    lines = [
        f"ssl.keyStore.location={path}",
        f"ssl.keyStore.password={password}",
        "ssl.clientAuth=none",
    ]
    with pytest.raises(ConfigError) as refused:
        build_context(read_tls(*lines))
    assert why.format(path) in str(refused.value)
    assert "guess" not in str(refused.value)


def test_a_wrong_pkcs12_password_is_refused(issued, tmp_path):
    (tmp_path / "key.p12").write_bytes(issued.pkcs12("sesame"))
    with pytest.raises(ConfigError, match=r"^-D: ssl.keyStore.password: .*password is wrong"):
        build_context(
            read_tls(
                f"ssl.keyStore.location={tmp_path}/key.p12",
                "ssl.keyStore.password=guess",
                "ssl.clientAuth=none",
            )
        )


@pytest.mark.parametrize(
    ("name", "data", "why"),
    [
        ("trust.pem", b"nothing", "ssl.trustStore.location"),
        ("trust.jks", KEY, "the store has no trusted certificate"),
    ],
)
def test_an_unusable_trust_store_is_refused(issued, tmp_path, name, data, why):
    (tmp_path / name).write_bytes(data)
    with pytest.raises(ConfigError, match=why):
        build_context(
            read_tls(
                f"ssl.keyStore.location={issued.save('server')}",
                f"ssl.trustStore.location={tmp_path / name}",
                f"ssl.trustStore.password={PASSWORD}",
            )
        )


@pytest.mark.parametrize("begins", [-9, 2])
def test_an_expired_certificate_is_warned_of(authority, begins, caplog):
    build_context(read_tls(*lines_of(authority, authority.issue(begins=begins, ends=begins + 5))))
    (line,) = caplog.messages
    assert "the certificate expired on" in line or "is valid only from" in line


@pytest.mark.parametrize("header", [b"X509 CERTIFICATE", b"TRUSTED CERTIFICATE"])
def test_all_pem_headers_of_openssl_are_read(authority, tmp_path, header, caplog):
    """OpenSSL accepts all of these."""
    expired = authority.issue(begins=-9, ends=-4)
    path = tmp_path / "server.pem"
    path.write_bytes(expired.pem().replace(b" CERTIFICATE-", b" %b-" % header))
    context = build_context(read_tls(f"ssl.keyStore.location={path}", "ssl.clientAuth=none"))
    client = authority.client()
    client.verify_mode = ssl.CERT_NONE
    assert shown(context, client) == der(expired)
    assert "the certificate expired on" in caplog.text


def test_a_certificate_with_an_unreadable_date_is_warned_of(issued, tmp_path, caplog):
    path = tmp_path / "server.pem"
    odd = re.sub(rb"(\x17\x0d\d{10})\d", rb"\1Q", der(issued))
    path.write_bytes(issued.key_pem() + ssl.DER_cert_to_PEM_cert(odd).encode())
    build_context(read_tls(f"ssl.keyStore.location={path}", "ssl.clientAuth=none"))
    assert "cannot read when the certificate expires" in caplog.text


def test_a_missing_library_is_named_with_the_command_that_installs_it(monkeypatch):
    for name in ("zkpy.server.certificates.contexts", "zkpy.server.certificates.facts"):
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "cryptography", None)
    with pytest.raises(ConfigError, match=r"^-D: ssl\.keyStore.*pip install cryptography"):
        read_certificates(read_tls("ssl.keyStore.location=/k.pem", "ssl.clientAuth=none"))


# --- trust ---------------------------------------------------------------------------------


def test_a_certificate_can_be_trusted_without_its_issuer(authority, issued, tmp_path):
    """Java's trust stores work in the same way."""
    friend = authority.issue("CN=friend")
    (tmp_path / "friend.pem").write_bytes(friend.certificate.public_bytes(Encoding.PEM))
    context = build_context(
        read_tls(
            f"ssl.keyStore.location={issued.save('server')}",
            f"ssl.trustStore.location={tmp_path}/friend.pem",
        )
    )
    assert shown(context, authority.client(friend))
    with pytest.raises(ssl.SSLError):
        shown(context, authority.client(authority.issue("CN=other")))


def test_a_revoked_certificate_is_refused(authority, issued, tmp_path):
    good, bad = authority.issue("CN=good"), authority.issue("CN=bad")
    trust = tmp_path / "trust.pem"
    lines = [
        f"ssl.keyStore.location={issued.save('server')}",
        f"ssl.trustStore.location={trust}",
        "ssl.crl=true",
    ]
    trust.write_bytes(authority.path.read_bytes())
    with pytest.raises(ConfigError, match="ssl.crl=true: .* has no list of revoked certificates"):
        build_context(read_tls(*lines))
    trust.write_bytes(authority.path.read_bytes() + authority.revoke(bad))
    context = build_context(read_tls(*lines))
    assert shown(context, authority.client(good))
    with pytest.raises(ssl.SSLError, match="revoked"):
        shown(context, authority.client(bad))


# --- protocols and suites ------------------------------------------------------------------

SUITE_1_2 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
SUITES_1_3 = "TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256"
OLD, NEW = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


@pytest.mark.parametrize(
    ("lines", "versions"),
    [
        ([], (OLD, NEW)),
        (["ssl.protocol=TLSv1.2"], (OLD, OLD)),
        (["ssl.protocol=TLS"], (OLD, NEW)),
        (["ssl.protocol=TLSv1.2", "ssl.enabledProtocols=TLSv1.3"], (NEW, NEW)),
        (["ssl.enabledProtocols=TLSv1.3,TLSv1.2"], (OLD, NEW)),
        ([f"ssl.ciphersuites={SUITE_1_2}"], (OLD, OLD)),
        ([f"ssl.ciphersuites={SUITES_1_3}"], (NEW, NEW)),
        ([f"ssl.ciphersuites={SUITE_1_2},{SUITES_1_3}"], (OLD, NEW)),
    ],
)
def test_enabled_protocols_are_honoured(authority, issued, lines, versions):
    context = build_context(read_tls(*lines_of(authority, issued), *lines))
    assert (context.minimum_version, context.maximum_version) == versions


def test_cipher_suites_are_honoured(authority, issued):
    both = f"ssl.ciphersuites={SUITE_1_2},TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"
    found = names(build_context(read_tls(*lines_of(authority, issued), both)))
    assert [name for name in found if not name.startswith("TLS_")] == [
        "ECDHE-ECDSA-AES128-GCM-SHA256",
        "ECDHE-RSA-CHACHA20-POLY1305",
    ]


@pytest.mark.parametrize(
    ("java", "openssl"),
    [
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
        ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "ECDHE-ECDSA-AES128-SHA256"),
        ("TLS_DHE_RSA_WITH_AES_256_CBC_SHA", "DHE-RSA-AES256-SHA"),
        ("TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
        ("TLS_ECDHE_ECDSA_WITH_AES_128_CCM_8", "ECDHE-ECDSA-AES128-CCM8"),
    ],
)
def test_javas_suite_names_become_openssls(java, openssl):
    assert openssl_name(java) == openssl


@pytest.mark.parametrize(
    ("lines", "why"),
    [
        (["ssl.ciphersuites=TLS_NO_SUCH_SUITE"], "this OpenSSL does not have TLS_NO_SUCH_SUITE"),
        (["ssl.ciphersuites=ALL"], "this OpenSSL does not have ALL"),
        (
            ["ssl.ciphersuites=TLS_AES_256_GCM_SHA384"],
            "add TLS_AES_128_GCM_SHA256, TLS_CHACHA20_POLY1305_SHA256, or set",
        ),
        (
            [f"ssl.ciphersuites={SUITE_1_2}", "ssl.protocol=TLSv1.3"],
            "none of these suites belongs to an enabled protocol",
        ),
    ],
)
def test_unavailable_suites_are_refused(authority, issued, lines, why):
    with pytest.raises(ConfigError, match="-D: ssl.ciphersuites") as refused:
        build_context(read_tls(*lines_of(authority, issued), *lines))
    assert why in str(refused.value)


# --- keys on their way to OpenSSL ------------------------------------------------------------


@pytest.mark.parametrize("memory", [True, False])
def test_a_private_file_is_not_readable_by_others(monkeypatch, memory):
    if not memory:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    with private_file(b"secret") as path:
        assert Path(path).read_bytes() == b"secret"
        if not memory:
            assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
            assert stat.S_IMODE(os.stat(os.path.dirname(path)).st_mode) == 0o700
    assert not os.path.exists(path)


# --- files that change -----------------------------------------------------------------------


def test_files_are_read_again_when_they_change(authority, issued, tmp_path, caplog):
    path = tmp_path / "server.pem"
    path.write_bytes(issued.pem())
    os.utime(path, (1, 1))
    lines = [f"ssl.keyStore.location={path}", f"ssl.trustStore.location={authority.path}"]
    found = Certificates(read_tls(*lines, "client.certReload=true"))
    client = authority.client(issued)
    before = found.context
    found.look()
    assert found.context is before
    path.write_bytes(b"half")
    found.look()
    assert found.context is before and "keeping the old ones" in caplog.text
    other = authority.issue("CN=other")
    path.write_bytes(other.pem())
    found.look()
    assert shown(found.context, client) == der(other)


def test_a_changed_pkcs12_store_is_read_unless_its_password_is_wrong(
    authority, issued, tmp_path, caplog
):
    path, other = tmp_path / "server.p12", authority.issue("CN=other")
    path.write_bytes(issued.pkcs12("secret"))
    lines = [f"ssl.keyStore.location={path}", "ssl.keyStore.password=secret"]
    found = Certificates(read_tls(*lines, f"ssl.trustStore.location={authority.path}"))
    with ThreadPoolExecutor(1) as thread:
        for number, password in enumerate(("secret", "wrong")):
            path.write_bytes(other.pkcs12(password))
            os.utime(path, (number, number))
            thread.submit(found.look).result()
            assert shown(found.context, authority.client(issued)) == der(other)
    assert "the password is wrong" in caplog.text


def test_changed_files_are_noticed_by_the_thread(authority, issued, tmp_path):
    path = tmp_path / "server.pem"
    path.write_bytes(issued.pem())
    os.utime(path, (1, 1))
    lines = [f"ssl.keyStore.location={path}", f"ssl.trustStore.location={authority.path}"]
    found = Certificates(read_tls(*lines, "client.certReload=true"), interval_s=0.01)
    before = found.context
    found.start()
    try:
        path.write_bytes(authority.issue().pem())
        assert found.reread.wait(20)
        assert found.context is not before
    finally:
        found.stop()


def test_an_error_does_not_end_the_watch_of_the_files(
    authority, issued, tmp_path, monkeypatch, caplog
):
    """It also goes on after an unforeseen error in the context for dialling."""
    path = tmp_path / "server.pem"
    path.write_bytes(issued.pem())
    lines = lines_of(authority, issued, MEMBERS)
    lines[0] = f"{MEMBERS}.keyStore.location={path}"
    found = Certificates(read_tls(*lines, prefix=MEMBERS))
    before = found.context, found.dialling
    build = tls.build_context

    def fail(settings, *, dials=False):
        if dials:
            raise AssertionError("an unforeseen error")
        return build(settings)

    with monkeypatch.context() as patch:
        patch.setattr(tls, "build_context", fail)
        path.write_bytes(issued.pem() + b"\n")
        found.look()
    assert (found.context, found.dialling) == before
    assert "keeping the old ones" in caplog.text
    changed_ns = os.stat(path).st_ctime_ns
    while os.stat(path).st_ctime_ns == changed_ns:
        path.chmod(0o600)  # its permissions were wrong
    found.look()
    assert found.context is not before[0] and found.dialling is not before[1]
