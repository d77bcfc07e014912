"""Reads the values for `zkpy config publish` from a file in JSON, TOML or YAML, or a text file.

No error quotes a line of the file, because a line may hold a secret.
"""

import json
import re
import tomllib
from collections.abc import Iterable
from typing import Any, Final

from zkpy.formats.configurations import MAX_BYTES, TEXT_KEY
from zkpy.recipes.config.schema import plain_of

FORMATS: Final = {".json": "json", ".toml": "toml", ".yaml": "yaml", ".yml": "yaml"}
FILE_BYTES_MAX: Final = 10 * MAX_BYTES
"""A file may be longer than its revision, because of comments, indentation and its encoding."""
_YAML_TAG: Final = "tag:yaml.org,2002:"
_AMBIGUOUS_IN_YAML: Final = re.compile(
    r"yes|no|on|off|[-+]?(0[o\d]\d*|[1-9]\d*(:[0-5]?\d)+(\.\d*)?)", re.IGNORECASE
)
_EXPONENT: Final = re.compile(r"[-+]?\d+(\.\d*)?[eE][-+]?\d+")


def read_values(data: bytes, format: str) -> dict[str, Any]:
    """Return the values in their plain form.  Raises ValueError."""
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"the file has more than {FILE_BYTES_MAX:,} bytes")
    try:
        if format == "text":
            if not data:
                raise ValueError("the file is empty: to publish no settings, put a line end in it")
            return {TEXT_KEY: data.decode()}
        text = re.sub("\r\n?", "\n", data.decode(json.detect_encoding(data)))
    except UnicodeDecodeError as why:
        line = data.count(b"\n", 0, why.start) + 1
        raise ValueError(f"line {line} is not UTF-8: save the file as UTF-8") from None
    try:
        if format == "json":
            values = json.loads(text, object_pairs_hook=_make_mapping)
        elif format == "toml":
            values = tomllib.loads(text) or None  # An empty file must not erase a configuration.
        else:
            values = _read_yaml(text)
        if not isinstance(values, dict):
            raise ValueError("the file has no keys with values at its top")
        _check_size(values)
        return dict(plain_of(values))
    except (json.JSONDecodeError, tomllib.TOMLDecodeError) as why:
        raise ValueError(f"not {format.upper()}: {why}") from None
    except RecursionError:
        raise ValueError("the values are nested too deeply") from None


def _make_mapping(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    mapping = {}
    for key, value in pairs:
        if key in mapping:
            raise ValueError(f"the key {key!r} appears twice")
        mapping[key] = value
    return mapping


def _check_size(values: dict[str, Any]) -> None:
    """Stop early, because the aliases of a short YAML file can stand for gigabytes."""
    encoder, size = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=str), 0
    for piece in encoder.iterencode(values):
        size += len(piece)
        if size > MAX_BYTES:
            raise ValueError(f"the values have more than {MAX_BYTES:,} bytes as JSON")


def _read_yaml(text: str) -> Any:
    try:
        import yaml
    except ImportError:
        raise ValueError("YAML needs an extra: pip install 'zkpy-server[yaml]'") from None
    try:
        top = yaml.compose(text, yaml.SafeLoader)
        if top is None:
            return None
        _settle_types(top, set())
        return yaml.SafeLoader("").construct_document(top)
    except yaml.MarkedYAMLError as why:
        where = f" in line {why.problem_mark.line + 1}" if why.problem_mark else ""
        # A password that begins with `!` or `*` would be quoted as a tag or an alias.
        problem = re.sub(r"(tag|alias|handle) ['\"].*", r"\1", why.problem or "")
        raise ValueError(f"not YAML{where}: {problem}") from None
    except yaml.YAMLError:
        raise ValueError("not YAML: the file has a control character") from None


def _settle_types(node: Any, visited: set[Any]) -> None:
    """Keep keys and times as they are written, and refuse words that versions 1.1 and 1.2 of YAML
    read differently: PyYAML would turn the country `NO` into false, and `10:30` into 630."""
    if node in visited:
        return
    visited.add(node)
    if node.id == "mapping":
        for key, value in node.value:
            if key.tag != f"{_YAML_TAG}merge":
                key.tag = f"{_YAML_TAG}str"
            _settle_types(value, visited)
        _make_mapping((key.value, value) for key, value in node.value if key.id == "scalar")
    elif node.id == "sequence":
        for item in node.value:
            _settle_types(item, visited)
    elif node.tag == f"{_YAML_TAG}timestamp":
        node.tag = f"{_YAML_TAG}str"
    elif not node.style and _EXPONENT.fullmatch(node.value):
        node.tag = f"{_YAML_TAG}float"
    elif not node.style and _AMBIGUOUS_IN_YAML.fullmatch(node.value):
        raise ValueError(
            f"the value in line {node.start_mark.line + 1} has two meanings in YAML: put it in"
            " quotes, or write true, false or a decimal number"
        )
