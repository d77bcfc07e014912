"""The parts of the differential test that need no server."""

from xml.etree import ElementTree

import pytest

from tests.differential import known
from tests.differential.duel import only, units_of
from tests.differential.generator import generate
from tests.differential.player import Line, Names
from tests.differential.run import write_junit
from tests.differential.trace import Ask, Batch, Connect, How, size_of
from zkpy.wire import operations, records
from zkpy.wire.codes import ErrorCode, OpCode

PING = Ask(OpCode.PING)
STAT = records.Stat(5, 7, 100, 200, 1, 0, 0, 42, 3, 0, 5)


def told(ask, error=0, what=None):
    return Line(1, "reply", ask, error, what, "z1")


def shown(steps, root):
    return [str(step).replace(root, "") for step in steps]


@pytest.mark.parametrize("seed", range(20))
def test_a_trace_depends_only_on_its_seed(seed):
    steps = generate(seed, "/one", 100)
    assert 100 <= size_of(steps) < 110
    assert shown(steps, "/one") == shown(generate(seed, "/two", 100), "/two")
    assert shown(steps, "/one") != shown(generate(seed + 1, "/one", 100), "/one")


def test_every_generated_request_can_be_encoded():
    for seed in range(30):
        for step in generate(seed, "/one", 100):
            for ask in step.asks if isinstance(step, Batch) else ():
                assert ask.body is None or isinstance(ask.body.encode(), bytes)


def test_the_generator_makes_every_operation():
    steps = [step for seed in range(40) for step in generate(seed, "/one", 100)]
    asked = {ask.opcode for step in steps if isinstance(step, Batch) for ask in step.asks}
    left_out = {OpCode.CHECK, OpCode.DELETE_CONTAINER, OpCode.RECONFIG, OpCode.SASL}
    left_out.add(OpCode.PING)  # the player sends them; their replies overtake those of writes (C2)
    assert operations.REQUESTS.keys() - left_out <= asked


def test_any_units_of_a_trace_are_a_trace():
    steps = [Connect(0, How.FRESH), Batch(0, (PING, Ask(OpCode.WHO_AM_I)))]
    units = [(0, -1), (1, 0), (1, 1)]
    assert units_of(steps) == units
    assert only(steps, units) == steps
    assert only(steps, [(1, 1)]) == [Batch(0, (Ask(OpCode.WHO_AM_I),))]


def test_zxids_are_named_in_order_of_appearance_and_sessions_by_number():
    names = Names()
    names.sessions[42] = "session 0"
    stat = names.stat(STAT)
    assert stat[:3] == ("z0", "z1", "z0")
    assert stat[3:5] == ("its time", "its time")
    assert stat[8] == "session 0"
    assert [names.zxid(zxid) for zxid in (9, 7, 0, -1)] == ["z2", "z1", 0, -1]


def test_one_transaction_has_one_time():
    names = Names()
    names.stat(STAT)
    assert names.time(100, 5) == "its time"
    assert names.time(101, 5) == "101, not 100"


def test_only_orders_of_hash_tables_are_not_compared():
    names = Names()
    children = records.GetChildrenResponse(["b", "a"])
    assert names.shape(children) == ("GetChildrenResponse", ["a", "b"])
    results = [operations.MultiResult(2, 0, None), operations.MultiResult(1, 0, None)]
    assert [each[1] for each in names.shape(operations.MultiResponse(results))[1]] == [2, 1]


def test_known_differences_match_nothing_else():
    exists = Ask(OpCode.EXISTS, records.ExistsRequest("/a", False))
    get = Ask(OpCode.GET_DATA, records.GetDataRequest("/a", False))
    check = Ask(OpCode.CHECK_WATCHES, records.CheckWatchesRequest("/a", 1))
    for theirs, ours in (
        (told(exists, ErrorCode.NO_AUTH), told(exists)),
        (told(exists), told(exists, ErrorCode.NO_NODE)),
        (told(get), told(get, ErrorCode.NO_AUTH)),
        (told(exists), told(get, ErrorCode.NO_AUTH)),
        (told(check, ErrorCode.NO_WATCHER), told(check)),
        (told(check), told(check, ErrorCode.NO_WATCHER)),
        (told(exists), told(exists, ErrorCode.NO_AUTH)),
        (None, told(exists)),
        (told(exists), None),
    ):
        assert known.find(theirs, ours) is None, (theirs, ours)


@pytest.mark.parametrize(("flags", "is_known"), [(0, False), (99, True)])
def test_a_refused_multi_may_differ_only_if_it_has_unknown_flags(flags, is_known):
    create = records.CreateRequest("/a", b"", [], flags)
    multi = Ask(OpCode.MULTI, operations.MultiRequest([(int(OpCode.CREATE), create)]))
    refusal = ("MultiResult", OpCode.ERROR, ErrorCode.BAD_ARGUMENTS, None)
    theirs = told(multi, ErrorCode.MARSHALLING_ERROR)
    ours = told(multi, 0, ("MultiResponse", [refusal]))
    assert (known.find(theirs, ours) is not None) == is_known


@pytest.mark.parametrize(
    ("outcome", "counts"), [("", ("0", "0")), ("failure", ("1", "0")), ("skipped", ("0", "1"))]
)
def test_the_junit_report_counts_failures_and_skips(tmp_path, outcome, counts):
    write_junit(tmp_path, outcome, 'a <difference> "\x01\ud800"')
    suite = ElementTree.parse(tmp_path / "junit.xml").getroot()[0]
    assert (suite.get("failures"), suite.get("skipped")) == counts
