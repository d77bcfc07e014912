"""Subjects, hosts and validity of certificates, written as Java writes them."""

import random
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.name import _ASN1Type
from cryptography.x509.oid import NameOID, ObjectIdentifier
from hypothesis import given
from hypothesis import strategies as st

from tests.server.authority import Authority
from zkpy.server.certificates.facts import CertificateError, hosts_of, validity_of
from zkpy.server.certificates.subjects import subject_of

A = x509.NameAttribute
IA5, T61, BMP, NUMERIC, UNIVERSAL = (
    getattr(_ASN1Type, f"{name}String") for name in ("IA5", "T61", "BMP", "Numeric", "Universal")
)
DER = Encoding.DER
CN, UID, DC = NameOID.COMMON_NAME, NameOID.USER_ID, NameOID.DOMAIN_COMPONENT


def one(*attributes):
    return x509.RelativeDistinguishedName(attributes)


@pytest.fixture(name="authority", scope="module")
def make_authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.mark.parametrize(
    ("parts", "name"),
    [
        ([], ""),
        ([one(A(CN, "localhost"))], "CN=localhost"),
        (
            [
                one(A(NameOID.COUNTRY_NAME, "DE")),
                one(A(NameOID.STATE_OR_PROVINCE_NAME, "Bayern")),
                one(A(NameOID.LOCALITY_NAME, "München")),
                one(A(NameOID.ORGANIZATION_NAME, "Ex, Inc.")),
                one(A(NameOID.ORGANIZATIONAL_UNIT_NAME, "a+b=c")),
                one(A(CN, ' #lead "q" \\ ;<> ')),
            ],
            r"CN=\ \#lead \"q\" \\ \;\<\>\ ,OU=a\+b\=c,O=Ex\, Inc.,L=München,ST=Bayern,C=DE",
        ),
        (
            [one(A(DC, "org", _type=IA5)), one(A(DC, "example", _type=IA5)), one(A(UID, "ann"))],
            "UID=ann,DC=example,DC=org",
        ),
        (
            [
                one(A(NameOID.EMAIL_ADDRESS, "a@b.c", _type=IA5)),
                one(A(NameOID.SERIAL_NUMBER, "42")),
                one(A(NameOID.SURNAME, "Müller")),
                one(A(NameOID.STREET_ADDRESS, "Weg 1")),
            ],
            "STREET=Weg 1,2.5.4.4=#0c074dc3bc6c6c6572,2.5.4.5=#13023432,"
            "1.2.840.113549.1.9.1=#16056140622e63",
        ),
        ([one(A(CN, "ann"), A(UID, "u1")), one(A(NameOID.TITLE, "Dr"))], None),
        ([one(A(CN, "  two  "))], r"CN=\ \ two\ \ "),
        ([one(A(CN, "   "))], r"CN=\ \ \ "),
        ([one(A(CN, "\u4e2d\U0001f600x"))], "CN=\u4e2d\U0001f600x"),
        ([one(A(CN, "bmp", _type=BMP))], r"CN=\00b\00m\00p"),
        ([one(A(CN, "t61", _type=T61))], "CN=t61"),
        ([one(A(CN, "123", _type=NUMERIC))], "CN=#1203313233"),
        ([one(A(CN, "uni", _type=UNIVERSAL))], "CN=#1c0c000000750000006e00000069"),
        ([one(A(ObjectIdentifier("1.2.3.4.555.70000"), "own"))], "1.2.3.4.555.70000=#0c036f776e"),
        ([one(A(CN, "nul\0in\ttab\nnl"))], "CN=nul\\00in\ttab\nnl"),
        ([one(A(CN, "cr\r"))], "CN=cr\\\r"),
    ],
)
def test_subjects_are_written_as_java_writes_them(authority, parts, name):
    """`X500Principal.getName()` of Java 17 writes each of these in the same way."""
    issued = authority.issue(x509.Name(parts))
    found = subject_of(issued.certificate.public_bytes(DER))
    assert found == (name if name is not None else "2.5.4.12=#0c024472,CN=ann+UID=u1")


def test_values_that_are_not_text_are_written_in_hex(authority):
    """Java writes U+FFFD for each such byte, so that two names could be one."""
    der = authority.issue(x509.Name([A(CN, "ab", _type=T61)])).certificate.public_bytes(DER)
    assert subject_of(der.replace(b"\x14\x02ab", b"\x14\x02\xe9b")) == "CN=#1402e962"


@pytest.mark.parametrize("ends", [30, 365 * 50], ids=["UTCTime", "GeneralizedTime"])
def test_the_time_of_validity_is_read(authority, ends):
    certificate = authority.issue(begins=-2, ends=ends).certificate.public_bytes(DER)
    found = validity_of(certificate)
    now = datetime.now(UTC)
    assert timedelta(days=1) < now - found[0] < timedelta(days=3)
    assert timedelta(days=ends - 1) < found[1] - now < timedelta(days=ends + 1)


@pytest.mark.parametrize("read", [subject_of, validity_of, hosts_of])
@given(data=st.binary(max_size=200))
def test_other_bytes_are_refused(read, data):
    with pytest.raises(CertificateError):
        read(data)


@pytest.mark.parametrize("read", [subject_of, validity_of, hosts_of])
def test_a_truncated_certificate_is_refused(read, tmp_path):
    whole = Authority(tmp_path).certificate.public_bytes(DER)
    for size in range(0, len(whole), 7):
        with pytest.raises(CertificateError):
            read(whole[:size])


# --- hosts -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("subject", "others", "hosts"),
    [
        ("CN=ZK1", (), {"zk1"}),
        ("CN=10.0.0.1", (), {ip_address("10.0.0.1")}),
        ("CN=a,CN=b", (), set()),
        ("O=a", (), set()),
        ("CN=a", ("ZK1.example", "fd00::1"), {"zk1.example", ip_address("fd00::1")}),
        ("CN=a", b"\x30\x05\x81\x03x@y", {"a"}),
        ("CN=a", ("*.example",), {"*.example"}),
        ("CN=a", b"\x30\x0a\x82\x0810.0.0.1", {"10.0.0.1"}),
        ("CN=a", b"\x30\x07\x82\x05Z\xc3\xbcri", {"züri"}),
        ("CN=a", b"\x30\x04\x82\x02a\x00", {"a\0"}),
        ("CN=a", b"\x30\x02\x82\x00", set()),
    ],
)
def test_hosts_come_from_alternative_names_or_the_cn(authority, subject, others, hosts):
    """Names and addresses are different hosts, and the CN counts only without another name."""
    issued = authority.issue(subject, hosts=others)
    assert hosts_of(issued.certificate.public_bytes(DER)) == hosts


@pytest.mark.parametrize(
    "others",
    [
        b"\x30\x7f\x82",
        b"\x30\x04\x87\x02\x7f\x00",
        b"\x30\x80\x82\x01a\x00\x00",
        b"\x30",
        b"\x30\x00",
        b"\x30\x04\x82\x02\xff\xfe",
        b"\x30\x05\xa5\x03\x30\x01\x00",
    ],
)
def test_unreadable_alternative_names_are_refused(authority, others):
    with pytest.raises(CertificateError):
        hosts_of(authority.issue(hosts=others).certificate.public_bytes(DER))


@pytest.mark.filterwarnings("ignore:Parsed a serial number")
def test_random_bytes_are_read_or_refused(authority):
    dice = random.Random(7)
    whole = authority.issue(hosts=("a", "10.0.0.1")).certificate.public_bytes(DER)
    outcomes = set()
    for _ in range(3000):
        der = bytearray(whole)
        for _ in range(dice.randrange(1, 4)):
            der[dice.randrange(len(der))] = dice.randrange(256)
        try:
            outcomes.add(frozenset(map(str, hosts_of(bytes(der)))))
        except CertificateError:
            outcomes.add(frozenset())
    assert {frozenset(), frozenset({"a", "10.0.0.1"})} <= outcomes


def test_the_length_of_an_attribute_type_is_bounded():
    validity = value(0x30, 2 * value(0x17, b"260101000000Z"))
    for size in (20, 200):
        name = value(0x30, value(6, b"\x81" * size + b"\x01") + value(0x0C, b"own"))
        subject = value(0x30, value(0x31, name))
        body = 3 * value(2, b"") + validity + subject
        der = value(0x30, value(0x30, body))
        if size == 20:
            assert subject_of(der).endswith("6f776e")
            continue
        with pytest.raises(CertificateError, match="too long"):
            subject_of(der)


def value(tag, contents):
    """Encode a DER value of less than 64 KiB."""
    return b"%c\x82%b%b" % (tag, len(contents).to_bytes(2, "big"), contents)
