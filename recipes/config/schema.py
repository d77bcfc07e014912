"""Typed values and their plain form, which JSON can hold (pure).

A schema is a *record* (an attrs class, a dataclass, a TypedDict or a NamedTuple), a model of
pydantic 2, or a dict.  `reader_of` has the types of a record's fields.  Reading is strict: no int
for a str, no bool for an int (but an int for a float). Unknown keys are ignored, so that publishers
may be newer than subscribers. Missing keys get the field's default, so that publishers may be
older; a missing key without a default is an error.

The class's own validators run as part of reading, and all errors are reported together.  msgspec
would stop at the first error, and cattrs would need a hook for each scalar to be as strict.
"""

import collections
import contextlib
import dataclasses
import enum
import math
import types
import typing
from collections import abc
from collections.abc import Callable
from datetime import timedelta
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, Final, Generic, TypeVar

import attrs

from zkpy.recipes.config.errors import InvalidConfigError, describe_problem, join
from zkpy.recipes.config.redaction import hide_secrets
from zkpy.recipes.config.text_forms import PARSE_ERRORS, parser_of, to_text

T = TypeVar("T")
Reader = Callable[[Any, str], Any]
"""reader(plain value, its place) -> value. Raises InvalidConfigError."""


class Schema(Generic[T]):
    """Converts the values of `kind` to and from JSON.  `kind` is an attrs class, a dataclass, a
    model of pydantic 2 or a dict.  Raises TypeError for a field of an unsupported type."""

    def __init__(self, kind: type[T]) -> None:
        self._class: type = kind
        if _is_typed_dict(kind) or (typing.get_origin(kind) or kind) in _MAPPINGS:
            self._class = abc.Mapping
        elif not (is_record(kind) or is_model(kind)):
            raise TypeError(
                f"{kind!r} is not an attrs class, a dataclass or a model of pydantic 2, nor a dict"
            )
        self.kind = kind
        try:
            self._read = reader_of(kind)
        except RecursionError:
            raise TypeError(f"a schema cannot hold itself, as {kind!r} does") from None

    def read(self, plain: object) -> T:
        """Build a value from its form in JSON.  Raises InvalidConfigError."""
        try:
            value: T = self._read(plain, "")
        except InvalidConfigError as why:
            problems = without_secrets(why.problems, plain, self.kind)
        except RecursionError:
            problems = ["the values are nested too deeply"]
        else:
            return value
        # This is outside the handler, so that no traceback shows the message of a validator.
        raise InvalidConfigError(problems)

    def write(self, value: T) -> dict[str, Any]:
        """Return a value's form in JSON.  Raises InvalidConfigError if that form is invalid or
        would be read back as another value, as when an attribute does not match its annotation."""
        if not isinstance(value, self._class):
            raise InvalidConfigError([f"not a {self.kind.__name__}"])
        plain = read_mapping(plain_of(value), "")
        read_back = self.read(plain)
        if read_back != value:
            _refuse(_find_difference(value, read_back, ""), "a value does not match its type")
        return plain


def plain_of(value: Any, field: tuple[type, str] | None = None) -> Any:
    """The plain form. A value that JSON cannot hold stays as it is, and reading refuses it.

    `field` is the class and the name of the record's field that holds the value."""
    if type(value) in (str, int, float, bool):
        return value
    kind = type(value)
    if isinstance(value, tuple) and is_record(kind) and field and _holds_bare_tuples(field):
        return [plain_of(item, field) for item in value]
    if is_record(kind):
        return {name: plain_of(part, (kind, name)) for name, part in _parts_of(value).items()}
    if isinstance(value, enum.Enum):
        return value.value
    if _is_of_pydantic(kind):
        from zkpy.recipes.config import pydantic_types

        try:
            return pydantic_types.write(value)
        except ValueError as why:
            _refuse("", str(why))
    if isinstance(value, list | tuple | collections.deque):
        return [plain_of(item, field) for item in value]
    if isinstance(value, abc.Set):
        return sorted((plain_of(item, field) for item in value), key=repr)
    if isinstance(value, abc.Mapping):
        return {str(plain_of(key)): plain_of(item, field) for key, item in value.items()}
    if isinstance(value, timedelta):
        return value.total_seconds()
    return to_text(value)


@lru_cache(maxsize=256)
def _holds_bare_tuples(field: tuple[type, str]) -> bool:
    """Whether a field's type names no NamedTuple, so that such a value is only a tuple there."""
    owner, name = field
    try:
        return not _may_hold_named_tuple(typing.get_type_hints(owner).get(name))
    except NameError:  # A converter has made this record, which is no part of the schema.
        return False


def _may_hold_named_tuple(kind: Any) -> bool:
    if parts := typing.get_args(kind):
        return any(map(_may_hold_named_tuple, parts))
    if isinstance(kind, type):
        return is_record(kind) and issubclass(kind, tuple | dict)
    return kind is not Ellipsis


def _parts_of(value: Any) -> dict[Any, Any]:
    """Return the fields or items of a value, by name, key or index."""
    if is_record(type(value)):
        return {field.name: getattr(value, field.name) for field in fields_of(type(value))}
    if is_model(type(value)):
        return dict(vars(value))
    if isinstance(value, abc.Mapping):
        return dict(value)
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    return {}


def _find_difference(value: Any, other: Any, place: str) -> str:
    """Return the innermost place at which two unequal values differ."""
    other_parts = _parts_of(other)
    for key, part in _parts_of(value).items():
        if key not in other_parts or part != other_parts[key]:
            inner = join(place, key) if isinstance(key, str) else f"{place}[{key}]"
            return _find_difference(part, other_parts.get(key), inner)
    return place


def without_secrets(problems: list[str], plain: object, kind: type) -> list[str]:
    """Return the messages without the secrets in `plain`, which is the plain form of a `kind`."""
    return hide_secrets(problems, plain, _find_secret_keys(kind, []))


def _find_secret_keys(kind: Any, visited: list[Any]) -> set[str]:
    """Return the keys of the fields, at any depth, whose values `repr` does not show."""
    if kind in visited:
        return set()
    visited.append(kind)
    keys, inner = set(), list(typing.get_args(kind))
    if is_model(kind):
        for name, info in kind.model_fields.items():
            inner.append(info.annotation)
            if not info.repr or _holds_secret(info.annotation):
                keys |= {name, info.alias or name, str(info.validation_alias or name)}
    elif is_record(kind):
        with contextlib.suppress(NameError):  # Only pydantic can resolve some names in a model.
            hints = typing.get_type_hints(kind)
            inner += hints.values()
            keys = {name for name, hint in hints.items() if _holds_secret(hint)}
            keys |= {field.name for field in fields_of(kind) if not field.is_shown}
    for inner_kind in inner:
        keys |= _find_secret_keys(inner_kind, visited)
    return keys


def _holds_secret(kind: Any) -> bool:
    return hasattr(kind, "get_secret_value") or any(map(_holds_secret, typing.get_args(kind)))


def is_record(kind: object) -> bool:
    if not isinstance(kind, type):
        return False
    if issubclass(kind, tuple):
        return hasattr(kind, "_fields")
    return attrs.has(kind) or dataclasses.is_dataclass(kind) or _is_typed_dict(kind)


def _is_typed_dict(kind: object) -> bool:
    return hasattr(kind, "__required_keys__")  # typing.is_typeddict misses typing_extensions' kind.


def _is_of_pydantic(kind: type) -> bool:
    return is_model(kind) or hasattr(kind, "__get_pydantic_core_schema__")


def is_model(kind: object) -> bool:
    return isinstance(kind, type) and hasattr(kind, "model_validate_json")


@attrs.frozen
class Field:
    """A field that the constructor of a record takes."""

    name: str
    argument: str
    is_needed: bool
    is_shown: bool = True
    """Whether the record's `repr` shows the value."""


def fields_of(kind: Any) -> list[Field]:
    if _is_typed_dict(kind):
        # `__required_keys__` overlooks a NotRequired in an annotation that is a string.
        hints = typing.get_type_hints(kind, include_extras=True)
        optional = {name for name in hints if typing.get_origin(hints[name]) is typing.NotRequired}
        return [Field(name, name, name in kind.__required_keys__ - optional) for name in hints]
    if hasattr(kind, "_field_defaults"):
        return [Field(name, name, name not in kind._field_defaults) for name in kind._fields]
    if attrs.has(kind):
        return [
            Field(field.name, field.alias, field.default is attrs.NOTHING, field.repr is True)
            for field in attrs.fields(kind)
            if field.init
        ]
    missing = dataclasses.MISSING
    return [
        Field(field.name, field.name, field.default is field.default_factory is missing, field.repr)
        for field in dataclasses.fields(kind)
        if field.init
    ]


def reader_of(kind: Any) -> Reader:
    """The reader of a type. A schema makes each reader once."""
    origin = typing.get_origin(kind) or kind
    if origin in SCALARS:
        return SCALARS[origin]
    if origin in COMPOUNDS:
        return COMPOUNDS[origin](kind)
    if origin in (typing.Annotated, typing.Final):
        return reader_of(typing.get_args(kind)[0])
    if isinstance(kind, typing.NewType):
        return reader_of(kind.__supertype__)
    if hasattr(kind, "__value__"):  # The statement `type` has made this alias.
        return reader_of(kind.__value__)
    if is_record(kind):
        return record_reader(kind)
    if isinstance(origin, type):
        if issubclass(origin, enum.Enum):
            return enum_reader(kind)
        if _is_of_pydantic(origin):
            return model_reader(kind)
        if parse := parser_of(origin):
            return partial(_read_text, origin, parse)
    raise TypeError(f"a schema cannot hold {kind!r}")


# --- scalars ---------------------------------------------------------------------------------


def _refuse(place: str, problem: str) -> typing.NoReturn:
    raise InvalidConfigError([describe_problem(place, problem)])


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


def _read_seconds(plain: Any, place: str) -> timedelta:
    try:
        return timedelta(seconds=read_float(plain, place))
    except (InvalidConfigError, OverflowError):
        _refuse(place, "not a number of seconds")


def _read_text(kind: type, parse: Callable[[str], Any], plain: Any, place: str) -> Any:
    if kind is Decimal and type(plain) in (int, float):
        plain = str(plain)
    try:
        return parse(read_str(plain, place))
    except PARSE_ERRORS:  # The parser's message would quote the value.
        _refuse(place, "not base64" if kind is bytes else f"not a valid {kind.__name__}")


def _read_any(plain: Any, place: str) -> Any:
    """Return a copy, so that a program that changes its value does not change the document."""
    if isinstance(plain, dict):
        return {key: _read_any(item, f"{place}[{key}]") for key, item in plain.items()}
    if isinstance(plain, list):
        return [_read_any(item, f"{place}[{index}]") for index, item in enumerate(plain)]
    is_number = isinstance(plain, float) and math.isfinite(plain)
    if not (is_number or isinstance(plain, str | int | None)):
        _refuse(place, f"JSON cannot hold this {type(plain).__name__}")
    return plain


SCALARS: Final[dict[Any, Reader]] = {
    bool: read_bool,
    int: read_int,
    float: read_float,
    str: read_str,
    type(None): read_none,
    timedelta: _read_seconds,
    Any: _read_any,
    object: _read_any,
}


def enum_reader(kind: type[enum.Enum]) -> Reader:
    if not all(type(each.value) in (str, int, float) for each in kind):
        raise TypeError(f"a schema cannot hold {kind!r}, only enums of strings or numbers")

    def read(plain: Any, place: str) -> enum.Enum:
        try:
            return kind(plain)
        except ValueError:
            known = ", ".join(str(each.value) for each in kind)
            _refuse(place, f"must be one of {known}")

    return read


def _literal_reader(kind: Any) -> Reader:
    choices = [(plain_of(choice), choice) for choice in typing.get_args(kind)]

    def read(plain: Any, place: str) -> Any:
        for form, choice in choices:
            if type(form) is type(plain) and form == plain:
                return choice
        _refuse(place, f"must be one of {', '.join(str(form) for form, _ in choices)}")

    return read


# --- compounds -------------------------------------------------------------------------------


class _Sequence(tuple[Any, ...]):
    """The value of a field `Sequence[X]`.  It equals the list or the tuple that was published."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, list | tuple) and list(self) == list(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = tuple.__hash__


_COLLECTIONS: Final[dict[Any, Callable[[list[Any]], Any]]] = {
    list: list,
    set: set,
    frozenset: frozenset,
    collections.deque: collections.deque,
    abc.Sequence: _Sequence,
    abc.Collection: _Sequence,
    abc.MutableSequence: list,
    abc.Set: frozenset,
}
_MAPPINGS: Final = (dict, collections.OrderedDict, abc.Mapping, abc.MutableMapping)


def list_reader(kind: Any) -> Reader:
    (of,) = typing.get_args(kind) or (Any,)
    return _items_reader(_COLLECTIONS[typing.get_origin(kind) or kind], reader_of(of))


def tuple_reader(kind: Any) -> Reader:
    kinds = typing.get_args(kind) or (Any, ...)
    if kinds[-1] is Ellipsis:
        return _items_reader(tuple, reader_of(kinds[0]))
    readers = list(map(reader_of, kinds))

    def read(plain: Any, place: str) -> tuple[Any, ...]:
        if not isinstance(plain, list) or len(plain) != len(readers):
            _refuse(place, f"not a list of length {len(readers)}")
        items = [(f"{place}[{at}]", item, readers[at]) for at, item in enumerate(plain)]
        return tuple(read_all(items))

    return read


def _items_reader(make: Callable[[list[Any]], Any], read_one: Reader) -> Reader:
    def read(plain: Any, place: str) -> Any:
        if not isinstance(plain, list):
            _refuse(place, "not a list")
        items = [(f"{place}[{at}]", each, read_one) for at, each in enumerate(plain)]
        try:
            return make(read_all(items))
        except TypeError:
            _refuse(place, "a set cannot hold lists or mappings")

    return read


def dict_reader(kind: Any) -> Reader:
    read_key, read_one = map(reader_of, typing.get_args(kind) or (str, Any))
    is_ordered = (typing.get_origin(kind) or kind) is collections.OrderedDict

    def read(plain: Any, place: str) -> dict[Any, Any]:
        keys = [_read_key(read_key, key, f"key of {place}") for key in read_mapping(plain, place)]
        items = [(f"{place}[{key}]", item, read_one) for key, item in plain.items()]
        pairs = zip(keys, read_all(items), strict=True)
        return collections.OrderedDict(pairs) if is_ordered else dict(pairs)

    return read


def _read_key(read: Reader, key: Any, place: str) -> Any:
    """JSON has only strings as keys, so a key may be the text of an int."""
    try:
        return read(key, place)
    except InvalidConfigError:
        with contextlib.suppress(ValueError):
            return read(int(str(key)), place)
        raise


def read_mapping(plain: Any, place: str) -> dict[Any, Any]:
    return plain if isinstance(plain, dict) else _refuse(place, "not a mapping")


def union_reader(kind: Any) -> Reader:
    """A reader of `X | Y`.  If several members can read a plain form, the first one is taken that
    knows the most of its keys."""
    members = typing.get_args(kind)
    readers = [reader_of(member) for member in members if member is not type(None)]

    def read(plain: Any, place: str) -> Any:
        if type(plain) in members and isinstance(plain, str | int | None):
            return plain
        values, problems = [], []
        for read_member in readers:
            try:
                values.append(read_member(plain, place))
            except InvalidConfigError as why:
                problems += why.problems
        if not values:
            raise InvalidConfigError(dict.fromkeys(problems))
        if len(values) > 1 and isinstance(plain, dict):
            return max(values, key=lambda value: len(plain.keys() & _parts_of(value)))
        return values[0]

    return read


COMPOUNDS: Final[dict[Any, Callable[[Any], Reader]]] = {
    **dict.fromkeys(_COLLECTIONS, list_reader),
    **dict.fromkeys(_MAPPINGS, dict_reader),
    tuple: tuple_reader,
    typing.Literal: _literal_reader,
    typing.Union: union_reader,
    types.UnionType: union_reader,
}


def record_reader(kind: type[Any]) -> Reader:
    hints = typing.get_type_hints(kind)
    fields = {}
    for field in fields_of(kind):
        try:
            fields[field.name] = field, reader_of(hints.get(field.name, Any))
        except TypeError as why:
            raise TypeError(f"{kind.__name__}.{field.name}: {why}") from None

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
    from zkpy.recipes.config import pydantic_types

    return partial(pydantic_types.read, kind)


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
