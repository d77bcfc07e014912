"""Values in their plain form and back; each error names its place."""

import contextlib
import dataclasses
import datetime
import enum
import json

import attrs
import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.recipes.config.settings import Mode, Pool, Settings, Wider
from zkpy.recipes.config import InvalidConfigError, Schema

SCHEMA = Schema(Settings)
TEXTS = st.text(st.characters(exclude_categories=["Cs"]), max_size=5)
SETTINGS = st.builds(
    Settings,
    left=st.integers(),
    rate=st.floats(allow_nan=False, allow_infinity=False),
    mode=st.sampled_from(Mode),
    pools=st.lists(st.builds(Pool, TEXTS, st.integers(min_value=1)), max_size=3).map(tuple),
    labels=st.dictionaries(TEXTS, TEXTS, max_size=3),
    limit=st.none() | st.integers(),
)
PLAIN = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=3),
    lambda of: st.lists(of, max_size=3) | st.dictionaries(st.text(max_size=3), of, max_size=3),
    max_leaves=6,
)


@given(SETTINGS)
def test_written_values_are_read_unchanged(settings):
    assert SCHEMA.read(json.loads(json.dumps(SCHEMA.write(settings)))) == settings


@given(st.dictionaries(st.sampled_from([each.name for each in attrs.fields(Settings)]), PLAIN))
def test_other_input_raises_no_unexpected_error(plain):
    with contextlib.suppress(InvalidConfigError):
        settings = SCHEMA.read(plain)
        assert SCHEMA.read(SCHEMA.write(settings)) == settings


@pytest.mark.parametrize(
    ("plain", "problems"),
    [
        ([], ["not a mapping"]),
        ({"left": "1"}, ["left: not an int"]),
        ({"left": True}, ["left: not an int"]),
        ({"left": 1.0}, ["left: not an int"]),
        ({"rate": False}, ["rate: not a float"]),
        ({"rate": float("nan")}, ["rate: not a float"]),
        ({"rate": 10**400}, ["rate: not a float"]),
        ({"mode": "slow"}, ["mode: must be one of fast, safe"]),
        ({"limit": "x"}, ["limit: not an int"]),
        ({"labels": {"a": 1, "b": 2}}, ["labels[a]: not a str", "labels[b]: not a str"]),
        ({"pools": [{}, {"name": 1}]}, ["pools[0].name: missing", "pools[1].name: not a str"]),
        ({"pools": [{"name": "a", "size": 0}]}, ["pools[0]: 'size' must be >= 1: 0"]),
    ],
)
def test_errors_name_their_place(plain, problems):
    with pytest.raises(InvalidConfigError) as caught:
        SCHEMA.read(plain)
    assert caught.value.problems == problems


def test_float_accepts_a_whole_number():
    rate = SCHEMA.read({"rate": 3}).rate
    assert rate == 3
    assert isinstance(rate, float)


def test_newer_and_older_programs_read_each_other():
    assert SCHEMA.read(Schema(Wider).write(Wider(left=1, more=2))) == Settings(left=1)
    assert Schema(Wider).read(SCHEMA.write(Settings(left=1))) == Wider(left=1, more=7)


def test_value_that_does_not_match_its_annotation_is_not_written():
    with pytest.raises(InvalidConfigError, match="left: not an int"):
        SCHEMA.write(Settings(left="1"))
    with pytest.raises(InvalidConfigError, match="does not match its type"):
        SCHEMA.write(Settings(pools=[Pool("a")]))
    with pytest.raises(InvalidConfigError, match="not a Settings"):
        SCHEMA.write(Pool("a"))


class Pairs(enum.Enum):
    BOTH = (1, 2)


@pytest.mark.parametrize("kind", [complex, list[complex], type[int], Pairs])
def test_unsupported_type_is_refused_at_once(kind):
    holder = attrs.make_class("Holder", {"it": attrs.field(type=kind)})
    with pytest.raises(TypeError, match=r"Holder\.it: a schema cannot hold"):
        Schema(holder)


@pytest.mark.parametrize("kind", [int, Settings()])
def test_schema_needs_a_class_with_fields(kind):
    with pytest.raises(TypeError, match="not an attrs class, a dataclass or a model"):
        Schema(kind)


@dataclasses.dataclass(frozen=True)
class Shop:
    name: str
    pools: list[Pool] = dataclasses.field(default_factory=list)
    rate: float = 1.0
    derived: int = dataclasses.field(default=0, init=False)

    def __post_init__(self):
        if self.rate <= 0:
            raise ValueError("the rate must be positive")


class Depot(pydantic.BaseModel):
    size: int = pydantic.Field(1, ge=1, alias="depotSize")
    opens: datetime.time = datetime.time(8)


class Chain(pydantic.BaseModel):
    name: str
    depots: list[Depot] = []
    rate: float = 1.0

    @pydantic.field_validator("name")
    @classmethod
    def look_up(cls, name):
        return {"a": "a"}[name]


@dataclasses.dataclass
class Mixed:
    shop: Shop
    chain: Chain


def test_dataclasses_and_models_are_read_unchanged():
    value = Mixed(Shop("a", [Pool("p")]), Chain(name="a", depots=[Depot(depotSize=2)]))
    plain = Schema(Mixed).write(value)
    assert plain["shop"] == {"name": "a", "pools": [{"name": "p", "size": 1}], "rate": 1.0}
    assert plain["chain"]["depots"] == [{"depotSize": 2, "opens": "08:00:00"}]
    assert Schema(Mixed).read(plain) == value


@pytest.mark.parametrize("kind", [Shop, Chain])
def test_dataclasses_and_models_can_grow(kind):
    assert Schema(kind).read({"name": "a", "newer": 1}) == kind(name="a")


@pytest.mark.parametrize(
    ("shop", "chain", "problems"),
    [
        ({}, {}, ["shop.name: missing", "chain.name: Field required"]),
        (
            {"name": "a", "rate": 0},
            {"name": "a", "depots": [{"depotSize": 0}]},
            [
                "shop: the rate must be positive",
                "chain.depots[0].depotSize: Input should be greater than or equal to 1",
            ],
        ),
        ({"name": "a"}, {"name": "b"}, ["chain: 'b'"]),
    ],
)
def test_errors_of_dataclasses_and_models_name_their_place(shop, chain, problems):
    with pytest.raises(InvalidConfigError) as caught:
        Schema(Mixed).read({"shop": shop, "chain": chain})
    assert caught.value.problems == problems


@pytest.mark.parametrize(
    "changes",
    [
        {"rate": "x"},
        {"rate": float("inf")},
        {"rate": object()},
    ],
)
def test_model_that_would_be_read_as_another_is_not_written(changes):
    with pytest.raises(InvalidConfigError):
        Schema(Chain).write(Chain(name="a").model_copy(update=changes))
