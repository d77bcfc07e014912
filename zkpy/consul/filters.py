"""Consul's filter expressions: `Service.Port == 80 and "v2" in Service.Tags`.

    match     SELECTOR == VALUE, !=, VALUE in SELECTOR, VALUE not in SELECTOR,
              SELECTOR contains VALUE, SELECTOR not contains VALUE, SELECTOR is empty, is not empty,
              SELECTOR matches REGEX, SELECTOR not matches REGEX
    combined  not, and, or, parentheses

A selector names a field of the answer's entries: `Service.Meta.version`, `Service.Meta["a.b"]`.  On
a list of objects, as in `Checks.Status`, a match of one of them is enough, also for `!=` and `not`:
`Checks.Status != "critical"` is true if any check is not critical.

An expression is compiled once into a function, and errors in it are found before any entry is.
A list pauses after each entry that it tests, and the work for one entry is limited.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, Final, NoReturn

import attrs

from zkpy.consul.errors import bad_request
from zkpy.consul.query import Query

Test = Callable[[Mapping[str, Any]], bool]
Selector = Callable[[Mapping[str, Any]], list[Any]]
"""Finds the values of a field in an entry."""

LENGTH_MAX: Final = 4096
DEPTH_MAX: Final = 32
PATTERN_MAX: Final = 256
PROGRAM_MAX: Final = 50_000
"""The instructions of all regular expressions of a filter, which are compiled in one step."""
_PATTERN_BYTES: Final = 1024 * 1024
"""The memory that re2 may take for one of them."""
WORK_MAX: Final = 5_000_000
"""The work of testing one entry.  The unit is an element of a list that `in` searches."""
_SELECTED: Final = 64
"""The work for an object of a list that a selector goes through."""
_CHARACTERS_A_UNIT: Final = 16
_TOKEN: Final = re.compile(
    r'\s*(?:(?P<text>"(?:[^"\\]|\\.)*"|`[^`]*`)|(?P<sign>==|!=|[()\[\]])'
    r"|(?P<word>[^\s()\[\]=!\"`]+))"
)
_OPEN_MAPS: Final = tuple(
    "Meta ServiceMeta NodeMeta TaggedAddresses ServiceTaggedAddresses".split()
)
"""Objects whose keys are the users': a missing one is empty, and no error."""
_MISSING: Final = object()
"""The value of such a key."""


@attrs.frozen
class _Token:
    kind: str
    text: str


class _Meter:
    """Counts the work of testing one entry: terms times checks times tags can be billions."""

    work = 0

    def add(self, work: int) -> None:
        self.work += work
        if self.work > WORK_MAX:
            _refuse("it goes through too many tags, checks or characters of one entry: shorten it")


def filter_of(query: Query) -> Test | None:
    """The test that `?filter` asks for, if any.  Raises Refusal."""
    expression = query.first("filter")
    return compile_filter(expression) if expression.strip() else None


def compile_filter(expression: str) -> Test:
    """Raises Refusal."""
    if len(expression) > LENGTH_MAX:
        _refuse(f"it is longer than {LENGTH_MAX} characters")
    reader = _Reader(list(_tokens(expression)))
    test = reader.either(0)
    if reader.tokens:
        _refuse(f"unexpected {reader.tokens[0].text!r}")

    def test_anew(entry: Mapping[str, Any]) -> bool:
        reader.meter.work = 0
        return test(entry)

    return test_anew


def _refuse(why: str) -> NoReturn:
    raise bad_request(f"Failed to create boolean expression evaluator: {why}")


def _tokens(expression: str) -> Iterator[_Token]:
    at, end = 0, len(expression.rstrip())
    while at < end:
        found = _TOKEN.match(expression, at)
        if found is None:
            _refuse(f"cannot read {expression[at : at + 20]!r}")
        at = found.end()
        kind = found.lastgroup or ""
        text = found[kind]
        if kind == "text":
            text = text[1:-1] if text[0] == "`" else re.sub(r"\\(.)", r"\1", text[1:-1])
        yield _Token(kind, text)


class _Reader:
    """Reads an expression from left to right, by recursive descent."""

    def __init__(self, tokens: list[_Token]) -> None:
        self.tokens = tokens
        self.meter = _Meter()
        self._instructions = 0

    def _take(self) -> _Token:
        if not self.tokens:
            _refuse("it ends too early")
        return self.tokens.pop(0)

    def _skips(self, *words: str) -> bool:
        """Skip these words if they are next."""
        found = [each.text for each in self.tokens[: len(words)] if each.kind != "text"]
        if found != list(words):
            return False
        del self.tokens[: len(words)]
        return True

    def either(self, depth: int) -> Test:
        parts = [self._all(depth)]
        while self._skips("or"):
            parts.append(self._all(depth))
        return parts[0] if len(parts) == 1 else partial(_is_one, parts, True)

    def _all(self, depth: int) -> Test:
        parts = [self._one(depth)]
        while self._skips("and"):
            parts.append(self._one(depth))
        return parts[0] if len(parts) == 1 else lambda entry: not _is_one(parts, False, entry)

    def _one(self, depth: int) -> Test:
        if depth > DEPTH_MAX:
            _refuse(f"it is nested deeper than {DEPTH_MAX}")
        if self._skips("not"):
            inner = self._one(depth + 1)
            return lambda entry: not inner(entry)
        if self._skips("("):
            inner = self.either(depth + 1)
            if not self._skips(")"):
                _refuse("a parenthesis is not closed")
            return inner
        return self._match()

    def _match(self) -> Test:
        if len(self.tokens) > 1 and self.tokens[0].kind == "text":
            return self._inside(self._take().text)
        first = self._take()
        if first.kind != "word":
            _refuse(f"unexpected {first.text!r}")
        if self.tokens and self.tokens[0].text in ("in", "not") and self._is_inside():
            return self._inside(first.text)
        return self._compare(self._selector(first.text))

    def _is_inside(self) -> bool:
        following = [each.text for each in self.tokens[:2]]
        return following[0] == "in" or following == ["not", "in"]

    def _inside(self, value: str) -> Test:
        negated = self._skips("not", "in")
        if not negated and not self._skips("in"):
            _refuse(f'expected "in" after {value!r}')
        selector = self._selector(self._take().text)
        return _any(selector, partial(self._has, value), negated)

    def _has(self, value: str, found: Any) -> bool:
        if isinstance(found, list):
            self.meter.add(len(found))
        elif isinstance(found, str):
            self.meter.add(len(found) // _CHARACTERS_A_UNIT)
        return has(found, value)

    def _selector(self, word: str) -> Selector:
        path = word.split(".")
        while self._skips("["):
            path.append(self._take().text)
            if not self._skips("]"):
                _refuse("a bracket is not closed")
            if self.tokens and self.tokens[0].kind == "word" and self.tokens[0].text[0] == ".":
                path += self._take().text[1:].split(".")
        if not all(path):
            _refuse(f"{word!r} is not the name of a field")
        return lambda entry: select(entry, path, self.meter)

    def _compare(self, selector: Selector) -> Test:
        if self._skips("is", "not", "empty"):
            return _any(selector, _is_empty, True)
        if self._skips("is", "empty"):
            return _any(selector, _is_empty, False)
        negated = self._skips("not")
        if self._skips("contains"):
            return _any(selector, partial(self._has, self._value()), negated)
        if self._skips("matches"):
            return _any(selector, self._pattern(), negated)
        differs = not negated and self._skips("!=")
        if differs or (not negated and self._skips("==")):
            value = self._value()
            return _any(selector, lambda found: is_same(found, value), differs)
        unexpected = self.tokens[0].text if self.tokens else "the end"
        _refuse(f"expected an operator such as == or contains, not {unexpected!r}")

    def _pattern(self) -> Callable[[Any], bool]:
        text = self._value()
        if len(text) > PATTERN_MAX:
            _refuse(f"a regular expression may have {PATTERN_MAX} characters")
        pattern = _compile_pattern(text)
        size = pattern.programsize
        self._instructions += size
        if self._instructions > PROGRAM_MAX:
            _refuse("its regular expressions repeat too much: use smaller counts in {}")

        def matches(found: Any) -> bool:
            if not isinstance(found, str):
                return False
            self.meter.add(_SELECTED + len(found) * size // _CHARACTERS_A_UNIT)
            return bool(pattern.search(found))

        return matches

    def _value(self) -> str:
        token = self._take()
        if token.kind == "sign":
            _refuse(f"expected a value, not {token.text!r}")
        return token.text


def _compile_pattern(text: str) -> Any:
    """With `re`, `(a|a)*b` and a text of forty letters would hold the server for days.  The time
    of re2, which Consul's expressions are made for, grows with the text times the
    instructions, at worst."""
    try:
        import re2
    except ImportError:
        _refuse('"matches" needs the package google-re2 on the server')
    options = re2.Options()
    options.log_errors = False
    options.max_mem = _PATTERN_BYTES
    try:
        return re2.compile(text, options=options)
    except re2.error as why:
        _refuse(f"{text!r} is not a regular expression: {why}")


def _any(selector: Selector, is_match: Callable[[Any], bool], negated: bool) -> Test:
    """Whether one of the values matches, or does not if `negated`."""

    def test(entry: Mapping[str, Any]) -> bool:
        for found in selector(entry):  # noqa: SIM110 - a generator would double the time
            if is_match(found) != negated:
                return True
        return False

    return test


def _is_one(parts: list[Test], wanted: bool, entry: Mapping[str, Any]) -> bool:
    """Whether one of the parts has this result."""
    for part in parts:  # noqa: SIM110 - as above
        if part(entry) == wanted:
            return True
    return False


def _is_empty(found: Any) -> bool:
    return found is _MISSING or not found


def select(value: Any, path: list[str], meter: _Meter | None = None) -> list[Any]:
    """The values of a field: several if a list of objects lies on the way.  Raises Refusal if
    there is no such field."""
    if not path:
        return [value]
    if len(path) == 1 and type(value) is dict and path[0] in value:
        return [value[path[0]]]
    if isinstance(value, list):
        if meter is not None:
            meter.add(_SELECTED * len(value))
        return [found for each in value for found in select(each, path, meter)]
    name = path[0]
    if not isinstance(value, dict) or name not in value:
        _refuse(f'Selector "{".".join(path)}" is not valid')
    inner = value[name]
    if name in _OPEN_MAPS and len(path) > 1:
        key = ".".join(path[1:]) if ".".join(path[1:]) in inner else path[1]
        rest = path[2:] if key == path[1] else []
        return select(inner[key], rest, meter) if key in inner else [_MISSING]
    return select(inner, path[1:], meter)


def has(found: Any, value: str) -> bool:
    """Whether a list or text contains the value, or an object the key."""
    return isinstance(found, list | dict | str) and value in found


def is_same(found: Any, value: str) -> bool:
    if isinstance(found, str):
        return found == value
    if isinstance(found, bool):
        return value.lower() in (("true", "1", "t") if found else ("false", "0", "f"))
    return isinstance(found, int) and str(found) == value
