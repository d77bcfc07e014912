"""Identities of a connection."""

import pytest

from zkpy.base.errors import ZkError
from zkpy.replica.zookeeper.identities import Authenticator, digest_id, identities_of_address
from zkpy.wire.codes import ErrorCode
from zkpy.wire.errors import RemoteProtocolError

ADDRESS = "10.0.0.7"
ADMIN = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
"""The id of super:admin, as ZooKeeper's DigestAuthenticationProvider prints it."""


def test_connection_begins_as_its_address():
    assert identities_of_address(ADDRESS) == (("ip", ADDRESS),)


@pytest.mark.parametrize(
    ("credential", "expected"),
    [
        (b"super:admin", ADMIN),
        (b"jane", "jane:io3u1EYj1MRCaMJmUtgJRYUcT38="),
        (b"a:b:c", "a:cLzgnoJ6mP5qz3w+mwvPE2vDgu0="),
    ],
)
def test_digest_id(credential, expected):
    assert digest_id(credential) == expected


def test_digest_adds_the_id_of_its_credential():
    assert Authenticator().authenticate("digest", b"super:admin", ADDRESS) == (("digest", ADMIN),)


def test_super_digest_adds_super():
    authenticator = Authenticator(super_digest=ADMIN)
    earned = authenticator.authenticate("digest", b"super:admin", ADDRESS)
    assert earned == (("digest", ADMIN), ("super", ""))
    other = authenticator.authenticate("digest", b"super:other", ADDRESS)
    assert [scheme for scheme, _ in other] == ["digest"]


def test_scheme_ip_uses_the_real_address_of_the_connection():
    assert Authenticator().authenticate("ip", b"10.9.9.9", ADDRESS) == (("ip", ADDRESS),)


@pytest.mark.parametrize("ensembles", [(), ("red", "blue")])
@pytest.mark.parametrize("name", [None, b"", b"blue"])
def test_a_client_that_names_this_ensemble_is_accepted(ensembles, name):
    assert Authenticator(ensembles=ensembles).authenticate("ensemble", name, ADDRESS) == ()


@pytest.mark.parametrize("name", [b"green", b"\xff", b" blue"])
def test_a_client_that_names_another_ensemble_is_disconnected(name):
    assert Authenticator(ensembles=()).authenticate("ensemble", name, ADDRESS) == ()
    with pytest.raises(RemoteProtocolError, match="the client wants ensemble"):
        Authenticator(ensembles=("red", "blue")).authenticate("ensemble", name, ADDRESS)


def test_with_digest_switched_off_no_identity_is_added():
    authenticator = Authenticator(super_digest=ADMIN, digest_scheme=False)
    with pytest.raises(ZkError) as refused:
        authenticator.authenticate("digest", b"super:admin", ADDRESS)
    assert refused.value.code == ErrorCode.AUTH_FAILED
    assert authenticator.authenticate("ip", b"", ADDRESS) == (("ip", ADDRESS),)


@pytest.mark.parametrize(
    ("algorithm", "name"),
    [
        ("sha256", "super:wjySwxg860UATFtciuZ1lpzrCHrPeov6SPu/ZD56uig="),
        ("sha3_256", "super:cRy/KPYuDpW/dtsepniTMpuiuupnWgdU9txltIfv3hA="),
    ],
)
def test_the_hash_algorithm_is_part_of_a_digest_id(algorithm, name):
    """The names are those of ZooKeeper 3.9.5."""
    authenticator = Authenticator(name, digest_hash=algorithm)
    found = authenticator.authenticate("digest", b"super:test", ADDRESS)
    assert found == (("digest", name), ("super", ""))


@pytest.mark.parametrize(
    ("required", "nobody"),
    [((), False), (("ip",), False), (("digest",), True), (("digest", "ip"), False)],
)
def test_which_connections_must_authenticate_first(required, nobody):
    authenticator = Authenticator(required=required)
    assert authenticator.must_authenticate(identities_of_address(ADDRESS)) is nobody
    assert not authenticator.must_authenticate((("ip", ADDRESS), ("digest", "jane:x")))


@pytest.mark.parametrize(
    ("scheme", "auth"),
    [
        ("digest", b"\xff\xfe:x"),
        ("digest", None),
        ("world", b"anyone"),
        ("super", b""),
        ("auth", b""),
        ("sasl", b"jane"),
        ("ensemble", b"blue"),
        ("", b""),
    ],
)
def test_invalid_auth_packets_are_refused(scheme, auth):
    with pytest.raises(ZkError) as refused:
        Authenticator(super_digest=ADMIN).authenticate(scheme, auth, ADDRESS)
    assert refused.value.code == ErrorCode.AUTH_FAILED


def test_a_certificate_adds_its_subject():
    assert Authenticator().certified("CN=ann") == (("x509", "CN=ann"),)
    found = Authenticator(x509_super="CN=ann")
    assert found.certified("CN=ann") == (("super", ""), ("x509", "CN=ann"))
    assert found.certified("CN=bob") == (("x509", "CN=bob"),)


def test_an_auth_packet_cannot_replace_a_certificate():
    """The packet only confirms a certificate shown in the handshake."""
    held = (("ip", ADDRESS), ("x509", "CN=ann"))
    assert Authenticator().authenticate("x509", b"CN=bob", ADDRESS, held) == held
    with pytest.raises(ZkError) as refused:
        Authenticator().authenticate("x509", b"CN=bob", ADDRESS, held[:1])
    assert refused.value.code == ErrorCode.AUTH_FAILED


def test_x509_can_be_a_required_scheme():
    authenticator = Authenticator(required=("x509",))
    assert authenticator.must_authenticate((("ip", ADDRESS), ("digest", ADMIN)))
    assert not authenticator.must_authenticate((("ip", ADDRESS), ("x509", "CN=ann")))
