"""Consul's filter expressions."""

from importlib.util import find_spec

import pytest

from zkpy.consul.errors import Refusal
from zkpy.consul.filters import compile_filter

needs_re2 = pytest.mark.skipif(not find_spec("re2"), reason="it needs the extra `filters`")

ENTRY = {
    "Node": {"Node": "n1", "Meta": {}},
    "Service": {
        "Port": 80,
        "Tags": ["v2", "a b"],
        "Meta": {"zone": "x", "a.b": "1"},
        "On": True,
        "TaggedAddresses": {"lan": {"Address": "10.0.0.5", "Port": 80}},
    },
    "Checks": [{"Status": "passing"}, {"Status": "critical"}],
}


@pytest.mark.parametrize(
    ("expression", "wanted"),
    [
        ("Service.Port == 80", True),
        ("Service.Port != 80", False),
        ('Node.Node == "n1"', True),
        ("Node.Node==`n2`", False),
        ("v2 in Service.Tags", True),
        ('"a b" in Service.Tags', True),
        ('"v3" not in Service.Tags', True),
        ("Service.Tags contains v2", True),
        ("Service.Tags not contains v2", False),
        ("Service.Meta.zone == x", True),
        ('Service.Meta["a.b"] == 1', True),
        ("Service.Meta.a.b == 1", True),
        ("Service.Meta.none == x", False),
        ("zone in Service.Meta", True),
        ("Node.Meta is empty", True),
        ("Service.Tags is not empty", True),
        ("Service.On == true", True),
        ("Checks.Status == critical", True),
        ("Checks.Status == warning", False),
        ('Checks.Status != "critical"', True),
        pytest.param('Checks.Status not matches "crit"', True, marks=needs_re2),
        ('Service.TaggedAddresses["lan"].Address == "10.0.0.5"', True),
        ('Service.TaggedAddresses["wan"].Address == "10.0.0.5"', False),
        ("Service.Meta.none != x", True),
        ("Service.Meta.none is empty", True),
        pytest.param('Node.Node matches "^n[0-9]$"', True, marks=needs_re2),
        pytest.param('Node.Node not matches "^n"', False, marks=needs_re2),
        ("not Service.Port == 80 or Node.Node == n1", True),
        ("Service.Port == 80 and not (Node.Node == n1 or Service.Port == 1)", False),
        ("Node.Node != ``", True),
    ],
)
def test_an_expression_selects_entries(expression, wanted):
    assert compile_filter(expression)(ENTRY) is wanted


@needs_re2
def test_no_regular_expression_takes_long():
    for pattern in ("(a|a)*b", "(a+)+b", ".*.*.*.*b"):
        test = compile_filter(f'Meta.x matches "{pattern}"')
        assert not test({"Meta": {"x": "a" * 10_000}})


@pytest.mark.parametrize(
    "expression",
    [
        "not a valid expression((",
        "Service.Port ==",
        "Service.Port",
        "Service.Port == 80 Service.Port == 81",
        "(Service.Port == 80",
        "Service.Port = 80",
        'Node.Node matches "("',
        r'Node.Node matches "(a)\\1"',
        "not " * 100 + "Service.Port == 80",
        "Service.Port == 80 and " * 1000,
        '"open',
        "==",
    ],
)
def test_an_expression_with_an_error_is_refused(expression):
    with pytest.raises(Refusal):
        compile_filter(expression)


@pytest.mark.parametrize(
    ("term", "entry"),
    [
        ("x in Tags", {"Tags": ["a"] * 100_000}),
        ("x in Text", {"Text": "a" * 1_000_000}),
        pytest.param("Text matches x", {"Text": "a" * 500_000}, marks=needs_re2),
        ("List.Name == x", {"List": [{"Name": "a"}] * 1000}),
    ],
)
def test_the_work_for_one_entry_is_limited(term, entry):
    short, long = (compile_filter(" or ".join([term] * count)) for count in (4, 200))
    assert not any(short(entry) for _ in range(30))
    with pytest.raises(Refusal, match="too many tags"):
        long(entry)


@needs_re2
def test_the_regular_expressions_of_a_filter_are_limited_together():
    term = "Text matches `[a-z]{1000}`"
    compile_filter(term)
    with pytest.raises(Refusal, match="repeat too much"):
        compile_filter(" or ".join([term] * 100))
