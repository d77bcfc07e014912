"""Typed values and their plain form, which JSON can hold (pure).

A schema is an attrs class or a dataclass. Its fields are bool, int, float, str, an Enum (by its
value), another schema, `list[X]`, `tuple[X, ...]`, `dict[str, X]` of these, or `X | None`. Reading
is strict: no int for a str, no bool for an int (but an int for a float). Unknown keys are ignored,
so that publishers may be newer than subscribers. Missing keys get the field's default, so that
publishers may be older; a missing key without a default is an error.

The class's own validators run as part of reading, and all errors are reported together.

A schema may also be a model of pydantic 2, which reads and writes its JSON by its own rules. Such a
model is recognised by its methods, so pydantic is never imported here.
"""

import dataclasses
import enum
import json
import math
import types
import typing
from collections.abc import Callable
from typing import Any, Final, Generic, TypeVar

import attrs

from zkpy.recipes.config.errors import InvalidConfigError

T = TypeVar("T")
Reader = Callable[[Any, str], Any]
"""reader(plain value, its place) -> value. Raises InvalidConfigError."""


class Schema(Generic[T]):
    """Converts the values of `kind` to and from JSON.  `kind` is an attrs class, a dataclass or a
    model of pydantic 2.  Raises TypeError for a field of an unsupported type."""

    def __init__(self, kind: type[T]) -> None:
        if not (is_record(kind) or is_model(kind)):
            raise TypeError(f"{kind!r} is not an attrs class, a dataclass or a model of pydantic 2")
        self.kind = kind
        self._read = reader_of(kind)

    def read(self, plain: object) -> T:
        """Build a value from its form in JSON.  Raises InvalidConfigError."""
        value: T = self._read(plain, "")
        return value

    def write(self, value: T) -> dict[str, Any]:
        """Return a value's form in JSON.  Raises InvalidConfigError if that form is invalid or
        would be read back as another value, as when an attribute does not match its annotation."""
        if not isinstance(value, self.kind):
            raise InvalidConfigError([f"not a {self.kind.__name__}"])
        plain = read_mapping(plain_of(value), "")
        if self.read(plain) != value:
            raise InvalidConfigError(["a value does not match its type"])
        return plain


def plain_of(value: Any) -> Any:
    """The plain form. A value that JSON cannot hold stays as it is, and reading refuses it."""
    if is_record(type(value)):
        return {each.name: plain_of(getattr(value, each.name)) for each in fields_of(type(value))}
    if is_model(type(value)):
        try:
            return json.loads(value.model_dump_json(by_alias=True, round_trip=True, warnings=False))
        except ValueError as why:
            _refuse("", str(why))
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, list | tuple):
        return [plain_of(each) for each in value]
    if isinstance(value, dict):
        return {key: plain_of(each) for key, each in value.items()}
    return value


def is_record(kind: object) -> bool:
    return isinstance(kind, type) and (attrs.has(kind) or dataclasses.is_dataclass(kind))


def is_model(kind: object) -> bool:
    return isinstance(kind, type) and hasattr(kind, "model_validate_json")


@attrs.frozen
class Field:
    """A field that the constructor of an attrs class or a dataclass takes."""

    name: str
    argument: str
    is_needed: bool


def fields_of(kind: type) -> list[Field]:
    if attrs.has(kind):
        given = [each for each in attrs.fields(kind) if each.init]
        return [Field(each.name, each.alias, each.default is attrs.NOTHING) for each in given]
    return [
        Field(each.name, each.name, each.default is each.default_factory is dataclasses.MISSING)
        for each in dataclasses.fields(kind)
        if each.init
    ]


def reader_of(kind: Any) -> Reader:
    """The reader of a type. A schema makes each reader once."""
    if kind in SCALARS:
        return SCALARS[kind]
    origin = typing.get_origin(kind)
    if origin in COMPOUNDS:
        return COMPOUNDS[origin](kind)
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return enum_reader(kind)
    if is_record(kind):
        return record_reader(kind)
    if is_model(kind):
        return model_reader(kind)
    raise TypeError(f"a schema cannot hold {kind!r}")


# --- scalars ---------------------------------------------------------------------------------


def _refuse(place: str, problem: str) -> typing.NoReturn:
    raise InvalidConfigError([f"{place}: {problem}" if place else problem])


def read_bool(plain: Any, place: str) -> bool:
    return plain if isinstance(plain, bool) else _refuse(place, "not a bool")


def read_int(plain: Any, place: str) -> int:
    return plain if type(plain) is int else _refuse(place, "not an int")


def read_float(plain: Any, place: str) -> float:
    if not isinstance(plain, int | float) or isinstance(plain, bool):
        _refuse(place, "not a float")
    try:
        number = float(plain)
    except OverflowError:
        number = math.inf
    # JSON has neither infinities nor NaN, and NaN is not equal to itself.
    return number if math.isfinite(number) else _refuse(place, "not a float")


def read_str(plain: Any, place: str) -> str:
    return plain if isinstance(plain, str) else _refuse(place, "not a str")


def read_none(plain: Any, place: str) -> None:
    return None if plain is None else _refuse(place, "not None")


SCALARS: Final[dict[Any, Reader]] = {
    bool: read_bool,
    int: read_int,
    float: read_float,
    str: read_str,
    type(None): read_none,
}


def enum_reader(kind: type[enum.Enum]) -> Reader:
    if not all(type(each.value) in (str, int) for each in kind):
        raise TypeError(f"a schema cannot hold {kind!r}, only enums of str or int")

    def read(plain: Any, place: str) -> enum.Enum:
        try:
            return kind(plain)
        except ValueError:
            known = ", ".join(str(each.value) for each in kind)
            _refuse(place, f"must be one of {known}")

    return read


# --- compounds -------------------------------------------------------------------------------


def list_reader(kind: Any) -> Reader:
    (of,) = typing.get_args(kind)
    return _items_reader(list, reader_of(of))


def tuple_reader(kind: Any) -> Reader:
    of, *more = typing.get_args(kind)
    if more != [Ellipsis]:
        raise TypeError(f"a schema cannot hold {kind!r}, only tuple[X, ...]")
    return _items_reader(tuple, reader_of(of))


def _items_reader(make: Callable[[list[Any]], Any], read_one: Reader) -> Reader:
    def read(plain: Any, place: str) -> Any:
        if not isinstance(plain, list):
            _refuse(place, "not a list")
        items = [(f"{place}[{at}]", each, read_one) for at, each in enumerate(plain)]
        return make(read_all(items))

    return read


def dict_reader(kind: Any) -> Reader:
    of_keys, of_values = typing.get_args(kind)
    if of_keys is not str:
        raise TypeError(f"a schema cannot hold {kind!r}, only dict[str, X]")
    read_one = reader_of(of_values)

    def read(plain: Any, place: str) -> dict[str, Any]:
        keys = [read_str(key, f"key of {place}") for key in read_mapping(plain, place)]
        items = [(f"{place}[{key}]", plain[key], read_one) for key in keys]
        return dict(zip(keys, read_all(items), strict=True))

    return read


def read_mapping(plain: Any, place: str) -> dict[Any, Any]:
    return plain if isinstance(plain, dict) else _refuse(place, "not a mapping")


def union_reader(kind: Any) -> Reader:
    """A reader of `X | None`. With more than one X, two of them might read the same plain form."""
    others = [each for each in typing.get_args(kind) if each is not type(None)]
    if len(others) != 1:
        raise TypeError(f"a schema cannot hold {kind!r}, only X | None")
    read_one = reader_of(others[0])
    return lambda plain, place: None if plain is None else read_one(plain, place)


COMPOUNDS: Final[dict[Any, Callable[[Any], Reader]]] = {
    list: list_reader,
    tuple: tuple_reader,
    dict: dict_reader,
    typing.Union: union_reader,
    types.UnionType: union_reader,
}


def record_reader(kind: type[Any]) -> Reader:
    hints = typing.get_type_hints(kind)
    fields = {each.name: (each, reader_of(hints[each.name])) for each in fields_of(kind)}

    def read(plain: Any, place: str) -> Any:
        given = read_mapping(plain, place)
        present = [name for name in fields if name in given]
        needed = [name for name, (field, _) in fields.items() if field.is_needed]
        missing = [name for name in needed if name not in given]
        items = [(join(place, name), given[name], fields[name][1]) for name in present]
        values = read_all(items, [f"{join(place, name)}: missing" for name in missing])
        names = [fields[name][0].argument for name in present]
        # Any error of the class's validators is an error in the values: the validators are the
        # user's.
        try:
            return kind(**dict(zip(names, values, strict=True)))
        except Exception as why:
            text = str(why.args[0]) if why.args else repr(why)
            _refuse(place, text)

    return read


def model_reader(kind: type[Any]) -> Reader:
    def describe(error: dict[str, Any], place: str) -> str:
        for step in error["loc"]:
            place = f"{place}[{step}]" if isinstance(step, int) else join(place, step)
        return f"{place}: {error['msg']}" if place else str(error["msg"])

    def read(plain: Any, place: str) -> Any:
        try:
            return kind.model_validate_json(json.dumps(plain, allow_nan=False))
        except Exception as why:  # as above; pydantic collects only some errors of validators
            if not hasattr(why, "errors"):
                _refuse(place, str(why))
            raise InvalidConfigError(describe(each, place) for each in why.errors()) from None

    return read


def join(place: str, name: str) -> str:
    return f"{place}.{name}" if place else name


def read_all(items: list[tuple[str, Any, Reader]], problems: list[str] | None = None) -> list[Any]:
    """Read each (place, plain form, reader). Raises all errors together, with those already
    known."""
    found, values = list(problems or []), []
    for place, plain, read in items:
        try:
            values.append(read(plain, place))
        except InvalidConfigError as why:
            found.extend(why.problems)
    if found:
        raise InvalidConfigError(found)
    return values
