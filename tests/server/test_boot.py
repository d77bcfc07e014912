"""The server's checks and preparations before it starts."""

import errno
import os
import random
from contextlib import ExitStack

import attrs
import pytest

from zkpy.base.effects import DiskBatch, Identity, Recovered, WriteIdentity
from zkpy.base.errors import ConfigError
from zkpy.base.limits import Limits
from zkpy.config import parse, read_properties
from zkpy.replica.zookeeper.digest_md5 import secret_of
from zkpy.server.boot import (
    build_authenticator,
    build_replica,
    cannot_listen,
    limits_of,
)
from zkpy.server.resources import acquire
from zkpy.start.data import find_server_id, open_storage
from zkpy.start.startup_checks import refuse_without_room
from zkpy.zab.quorum import VoterSet

ALONE = "dataDir=/data\nclientPort=2181"
SECURE = "secureClientPort=1\nssl.clientAuth=none\nssl.keyStore.location=/k.pem"
MEMBER = f"{ALONE}\nreconfigEnabled=true\nserver.1=a:2888:3888"
MEMBERS = f"{MEMBER}\nserver.2=b:2888:3888\nserver.3=c:2888:3888"


@pytest.mark.parametrize(
    ("text", "window_bytes"),
    [(ALONE, 0), (MEMBER, None), (MEMBERS, None)],
    ids=["alone", "one member", "three members"],
)
def test_a_server_alone_keeps_no_entries_for_others(text, window_bytes):
    """A member keeps entries, since learners may join while it runs."""
    config = parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 1)
    expected = Limits().window_bytes_max if window_bytes is None else window_bytes
    assert limits_of(config).window_bytes_max == expected


BLANK = Recovered()
KNOWN = Recovered(Identity(bytes(16), 1, False, 0, b"", b"", 1))


def test_a_first_start_without_room_for_a_log_file_names_bytes_and_key():
    config = parse(read_properties(f"{ALONE}\npreAllocSize=1024", "zoo.cfg"), "zoo.cfg", 1)
    refuse_without_room(config, BLANK, 1024 * 1024)
    refuse_without_room(config, BLANK, None)
    refuse_without_room(config, KNOWN, 0)  # it has its file
    with pytest.raises(ConfigError, match=r"^/data: .* needs 1048576 bytes, and 9 .*preAllocSize"):
        refuse_without_room(config, BLANK, 9)


def test_a_privileged_port_is_not_reported_as_taken():
    config = parse(read_properties("dataDir=/data\nclientPort=81", "zoo.cfg"), "zoo.cfg", 1)
    assert config.client is not None
    why = PermissionError(errno.EACCES, os.strerror(errno.EACCES))
    said = cannot_listen(config, config.client, why)
    assert said.startswith(f"cannot listen on *:81: {why.strerror}; ports below 1024")
    assert "is a server running there" not in said


@pytest.mark.parametrize("me", [1, 4], ids=["voter", "observer"])
@pytest.mark.parametrize("lines", ["", "\nserver.{me}=127.0.0.1:2888:3888"], ids=["none", "one"])
def test_a_server_alone_refuses_the_data_of_a_member(tmp_path, me, lines):
    config = alone_with(tmp_path, me, lines.format(me=me))
    leave_data_of(config, me, VoterSet.of([1, 2, 3], [4]).at(7))
    with ExitStack() as stack, pytest.raises(ConfigError) as refused:
        acquire(config, stack)
    assert str(refused.value).startswith(
        f"{tmp_path}: the data belongs to server {me} of an ensemble with voters 1 2 3, but "
        "zoo.cfg names no other server: add a server.N line for each voter"
    )


def test_an_id_that_does_not_fit_the_data_is_blamed_on_its_setting(tmp_path):
    """There is no file `myid` that the operator could correct."""
    config = alone_with(tmp_path, 2, "\nserverId=2")
    leave_data_of(config, 1, VoterSet.of([1]))
    storage, recovered = open_storage(config)
    storage.close()
    with pytest.raises(ConfigError, match=r"zoo.cfg:\d makes this server 2, .* to server 1: set"):
        find_server_id(config, recovered)


def alone_with(data, me, more):
    text = f"dataDir={data}\nclientPort=0\nclientPortAddress=127.0.0.1{more}"
    return parse(read_properties(text, "zoo.cfg"), "zoo.cfg", me)


def leave_data_of(config, me, voters):
    """Write the data of a member that has stopped."""
    storage, _ = open_storage(config)
    encoded = voters.encode()
    identity = Identity(bytes(range(16)), me, False, 1, encoded, encoded)
    storage.execute(DiskBatch(1, [WriteIdentity(identity)]))
    storage.close()


@pytest.mark.parametrize("keeps_failed", [False, True])
def test_the_core_gets_hashes_of_sasl_passwords(keeps_failed):
    config = parse(read_properties(ALONE, "zoo.cfg"), "zoo.cfg", 1)
    assert build_authenticator(config.access).sasl is None
    access = attrs.evolve(
        config.access,
        sasl_users={"bob": "open-sesame"},
        sasl_super_users=("bob",),
        sasl_keeps_failed=keeps_failed,
    )
    sasl = build_authenticator(access).sasl
    assert sasl.secrets == {"bob": secret_of("bob", "open-sesame")}
    assert (sasl.super_users, sasl.keeps_failed) == (("bob",), keeps_failed)


def test_nonces_and_session_passwords_come_from_the_operating_system(monkeypatch):
    """The numbers of Python's own generator can be predicted from earlier ones."""

    class Source(random.SystemRandom):
        def getrandbits(self, bits):
            return 42 if bits == 62 else super().getrandbits(bits)

    monkeypatch.setattr(random, "SystemRandom", Source)
    config = parse(read_properties(ALONE, "zoo.cfg"), "zoo.cfg", 1)
    assert build_replica(config, BLANK).incarnation == 42
