"""The types that a schema can hold, and the secrets that its errors must not show."""

import collections
import dataclasses
import datetime
import ipaddress
import json
import re
import traceback
import typing
import uuid
from collections.abc import Mapping, Sequence
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from typing import Any, Literal

import attrs
import pydantic
import pytest

from tests.recipes.config.settings import Mode, Pool
from zkpy.recipes.config import InvalidConfigError, Schema
from zkpy.recipes.config.publisher import check_value

SECRET = "open-sesame"


class Limits(typing.TypedDict):
    low: int
    high: "typing.NotRequired[int]"


class Address(typing.NamedTuple):
    host: str = "a"
    port: int = 80


class Version(typing.NamedTuple):
    major: int
    minor: int


TYPES = [
    (Literal["info", "debug"], "info", "info", SECRET),
    (Literal[1, Mode.FAST], Mode.FAST, "fast", True),
    (datetime.timedelta, datetime.timedelta(days=1, microseconds=1), 86400.000001, 1e300),
    (datetime.datetime, datetime.datetime(2030, 1, 2, 3), "2030-01-02T03:00:00", SECRET),
    (datetime.date, datetime.date(2030, 1, 2), "2030-01-02", 20300102),
    (datetime.time, datetime.time(8, tzinfo=datetime.UTC), "08:00:00+00:00", "25:00"),
    (Path, Path("srv"), "srv", 1),
    (Decimal, Decimal("0.10"), "0.10", SECRET),
    (Fraction, Fraction(1, 3), "1/3", "1/0"),
    (uuid.UUID, uuid.UUID(int=0), "00000000-0000-0000-0000-000000000000", SECRET),
    (ipaddress.IPv4Network, ipaddress.IPv4Network("10.0.0.0/8"), "10.0.0.0/8", SECRET),
    (ipaddress.IPv6Address, ipaddress.IPv6Address("::1"), "::1", 1),
    (re.Pattern[str], re.compile("a+"), "a+", "("),
    (bytes, b"\xff", "/w==", SECRET),
    (dict[str, Any], {"a": [1, None]}, {"a": [1, None]}, {"a": float("nan")}),
    (dict, {"a": 1}, {"a": 1}, []),
    (dict[int, str], {-1: "a"}, {"-1": "a"}, {"x": "a"}),
    (Mapping[Mode, int], {Mode.FAST: 1}, {"fast": 1}, {"slow": 1}),
    (list, [1, "a"], [1, "a"], SECRET),
    (Sequence[int], [1], [1], ["1"]),
    (Sequence[int], (1,), [1], SECRET),
    (collections.deque[int], collections.deque([1]), [1], [True]),
    (frozenset[str], frozenset("cab"), ["a", "b", "c"], [1]),
    (set, {1}, [1], [[]]),
    (tuple[str, int], ("a", 1), ["a", 1], ["a"]),
    (Path | str, "a", "a", 1),
    (Address | Pool | None, Pool("a"), {"name": "a", "size": 1}, 1),
    (typing.NewType("Port", int), 1, 1, "1"),
    (typing.Annotated[int, "port"], 1, 1, "1"),
    (Limits, {"low": 1}, {"low": 1}, {"high": 1}),
    (Address, Address("b"), {"host": "b", "port": 80}, {"port": SECRET}),
    (tuple[Address, ...], (Address(),), [{"host": "a", "port": 80}], [["a", 80]]),
    (tuple[str, int], Address(), ["a", 80], {"host": "a", "port": 80}),
    (set[tuple[int, int]], {Version(1, 2)}, [[1, 2]], [[1]]),
    (dict[str, list[tuple[int, ...]]] | None, {"a": [Version(1, 2)]}, {"a": [[1, 2]]}, 1),
    (pydantic.SecretStr, pydantic.SecretStr(SECRET), SECRET, [SECRET]),
]
"""A type, a value, the value's plain form, and a plain form that is refused."""


@pytest.mark.parametrize(("kind", "value", "plain", "wrong"), TYPES)
def test_a_type_is_written_and_read_strictly(kind, value, plain, wrong):
    holder = dataclasses.make_dataclass("Holder", [("field", kind)])
    schema = Schema(holder)
    assert json.loads(json.dumps(schema.write(holder(value)))) == {"field": plain}
    assert schema.read({"field": plain}) == holder(value)
    with pytest.raises(InvalidConfigError, match="field") as caught:
        schema.read({"field": wrong})
    assert SECRET not in str(caught.value)


@pytest.mark.parametrize("kind", [dict, dict[str, Any], dict[str, int], Limits])
def test_a_dict_is_a_schema(kind):
    assert Schema(kind).write({"low": 1}) == Schema(kind).read({"low": 1}) == {"low": 1}


def test_a_value_that_would_come_back_as_another_is_named():
    with pytest.raises(InvalidConfigError, match=r"^a\[1\].b: a value does not match"):
        Schema(dict).write({"a": [1, {"b": Path("x")}]})


def test_secrets_of_a_model_are_written_at_any_depth():
    class Vault(pydantic.BaseModel):
        keys: dict[int, list[pydantic.SecretStr]] = pydantic.Field(alias="Keys")
        seed: pydantic.SecretBytes
        stars: str

    plain = {"Keys": {"1": ["a", ""]}, "seed": "b", "stars": "*" * 10}
    assert Schema(Vault).write(Vault(**plain)) == plain


@attrs.frozen
class Login:
    pin: str = attrs.field(default="1", repr=False, validator=attrs.validators.matches_re(r"\d"))
    password: str = attrs.field(default="1", validator=attrs.validators.matches_re(r"\d"))
    url: str = attrs.field(default="1", validator=attrs.validators.matches_re(r"\d"))


class Door(pydantic.BaseModel):
    word: pydantic.SecretStr | None

    @pydantic.field_validator("word")
    @classmethod
    def is_a_number(cls, word):
        return int(word.get_secret_value())


@pytest.mark.parametrize(
    ("kind", "key", "text"),
    [
        (Login, "pin", SECRET),
        (Login, "password", f"{SECRET}\n"),
        (Login, "url", f"postgres://app:{SECRET}@db/shop"),
        (Door, "word", SECRET),
    ],
)
def test_a_validator_does_not_show_a_secret(kind, key, text):
    with pytest.raises(InvalidConfigError, match=key) as caught:
        Schema(dict[str, kind]).read({"a": {key: text}})
    assert SECRET not in "".join(traceback.format_exception(caught.value))


def test_a_check_does_not_show_a_secret():
    values = {"db": {"password": SECRET}}
    with pytest.raises(InvalidConfigError, match=r"\*\*\*") as caught:
        check_value(lambda value: int(value["db"]["password"]), values, values)
    assert SECRET not in "".join(traceback.format_exception(caught.value))
