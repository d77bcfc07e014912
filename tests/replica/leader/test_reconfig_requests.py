"""The leader's checks of a reconfig, in their order."""

import attrs
import pytest

from tests.replica.lone_leader import ANN, ANONYMOUS, BOB, JANE, SUPER, Preparing
from zkpy.base.membership import Configuration, parse_configuration
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.operator_log import OperatorLog
from zkpy.wire import records
from zkpy.wire.codes import ErrorCode, OpCode, Perm
from zkpy.wire.records import ACL
from zkpy.wire.txn import ErrorTxn, SetDataTxn

NEW = "server.4=d:1:2:participant;d:5"


@attrs.define
class Ensemble:
    """An ensemble of three voters."""

    changing: bool = False
    version: int = 7
    voters_min: int = 2
    quorum: bool = True
    log: OperatorLog = attrs.Factory(OperatorLog)
    configuration: Configuration = parse_configuration(
        "\n".join(f"server.{n}=h{n}:1:2;3" for n in (1, 2, 3))
    )

    def may_become(self, new):
        return self.quorum


def judge(ensemble, joining=NEW, version=-1, session=ANN, identities=SUPER, world=None):
    world = world or Preparing()
    world.preparer._ensemble = ensemble
    if ensemble is not None:
        world.preparer._log = ensemble.log
    body = records.ReconfigRequest(joining, "", "", version)
    return world.propose((OpCode.RECONFIG, body), session, identities)


def test_the_text_is_that_of_the_whole_new_configuration():
    txn = judge(Ensemble(), version=7)
    assert isinstance(txn, SetDataTxn) and txn.data is not None
    assert txn.path == "/zookeeper/config" and txn.version == -1
    assert txn.data.decode().split("\n") == [
        *(f"server.{n}=h{n}:1:2:participant;0.0.0.0:3" for n in (1, 2, 3)),
        NEW,
    ]


def test_the_first_failed_check_of_a_reconfig_is_answered():
    """Disabled, session, in progress, version, arguments, quorum, permission, our own limit."""
    assert judge(None, session=99) == ErrorTxn(ErrorCode.RECONFIG_DISABLED)
    ensemble = Ensemble(changing=True, quorum=False)
    steps = [
        (ErrorCode.SESSION_EXPIRED, lambda: None),
        (ErrorCode.RECONFIG_IN_PROGRESS, lambda: setattr(ensemble, "changing", False)),
        (ErrorCode.BAD_VERSION, lambda: setattr(ensemble, "version", 8)),
        (ErrorCode.BAD_ARGUMENTS, lambda: None),
        (ErrorCode.NEW_CONFIG_NO_QUORUM, lambda: setattr(ensemble, "quorum", True)),
        (ErrorCode.NO_AUTH, lambda: None),
        (ErrorCode.BAD_ARGUMENTS, lambda: None),
    ]
    session, joining, identities = 99, "some thing", ANONYMOUS
    for number, (code, mend) in enumerate(steps):
        found = judge(ensemble, joining, 8, session, identities)
        assert found == ErrorTxn(code), f"step {number}"
        mend()
        session = ANN
        joining = joining if number < 3 else "server.256=d:1:2;d:5"
        identities = identities if number < 5 else SUPER
    _, second = ensemble.log.take()
    assert "server ids go from 0 to 255" in second.text


def test_the_acl_of_the_configuration_allows_reconfig():
    world = Preparing()
    acl = [ACL(Perm.READ, "world", "anyone"), ACL(Perm.WRITE, *JANE[1])]
    asked = OpCode.SET_ACL, records.SetACLRequest("/zookeeper/config", acl, -1)
    world.propose(asked, identities=SUPER)
    world.apply_all()
    assert isinstance(judge(Ensemble(), identities=JANE, world=world), SetDataTxn)
    assert judge(Ensemble(), session=BOB, identities=ANONYMOUS, world=world) == ErrorTxn(
        ErrorCode.NO_AUTH
    )


@pytest.mark.parametrize("voters_min", [1, 2])
def test_how_many_voters_must_be_left(voters_min):
    world = Preparing()
    world.preparer._ensemble = Ensemble(voters_min=voters_min)
    body = records.ReconfigRequest("", "1,2", "", -1)
    txn = world.propose((OpCode.RECONFIG, body), ANN, SUPER)
    assert isinstance(txn, SetDataTxn if voters_min == 1 else ErrorTxn)


def test_a_standalone_server_with_reconfig_enabled_says_that_it_cannot():
    world = Preparing(Rules(reconfig_enabled=True))
    assert judge(None, world=world) == ErrorTxn(ErrorCode.UNIMPLEMENTED)
