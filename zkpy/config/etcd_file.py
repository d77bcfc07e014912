"""etcd's YAML file, read as etcd reads it: YAML 1.1 with anchors and merge keys, or JSON.

Keys may be in any case.  A scalar stays the text that it is in the file, so `name: 007` is no
number, and `zkpy.config.etcd_flags` says which flags are switches or numbers.
"""

import re
from collections.abc import Iterator
from fractions import Fraction
from typing import Final, NamedTuple

import yaml

from zkpy.base.errors import ConfigError
from zkpy.config.ignored import meant_by
from zkpy.config.text import read_text

SECTIONS: Final = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""The sections of the file, and what the flags for their entries begin with."""
_RENAMED: Final = {
    "crl-file": "client-crl-file",
    "allowed-hostname": "client-cert-allowed-hostname",
    "peer-allowed-cn": "peer-cert-allowed-cn",
    "peer-allowed-hostname": "peer-cert-allowed-hostname",
}
"""Entries whose flags have other names."""
_SWITCHES: Final = dict.fromkeys(("y", "yes", "on"), "true") | dict.fromkeys(
    ("n", "no", "off"), "false"
)
_TAG: Final = "tag:yaml.org,2002:"


class Entry(NamedTuple):
    flag: str
    text: str | None
    """A list is joined by commas.  None stands for a mapping, such as the place of an anchor."""
    section: str
    """Empty at the top of the file."""
    key: str


class _Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]
    """etcd's parser is a port of libyaml, which takes tabs where the one in Python does not."""

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """In etcd, `<<` replaces the keys above it.  In YAML, they stay.  Either reading can switch
        a protection off, so a file in which they differ is refused."""
        merges = [n for n, (key, _) in enumerate(node.value) if key.tag == f"{_TAG}merge"]
        above = node.value[: max(merges, default=0)]
        super().flatten_mapping(node)
        for key, value in above:
            others = [each for name, each in node.value if name.value == key.value]
            if any(each.value != value.value for each in others):
                why = f"in etcd, the `<<` below replaces {key.value}: write `<<` first"
                raise yaml.MarkedYAMLError(problem=why, problem_mark=key.start_mark)


for _kind in ("bool", "int", "float", "timestamp", "value"):
    _Loader.add_constructor(_TAG + _kind, _Loader.construct_scalar)


def read_entries(path: str) -> Iterator[Entry]:
    """The entries that have a value.  Raises ConfigError."""
    top = _load(path)
    for key, value in _in_etcds_order(top):
        name = str(key).lower()
        if name in SECTIONS and isinstance(value, dict):
            for inner, each in _in_etcds_order(value):
                yield from _to_entries(SECTIONS[name] + str(inner).lower(), each, name, str(inner))
        elif name in SECTIONS and value:
            raise ConfigError(f"{path}: {key} must have indented lines such as `cert-file: a.crt`")
        elif isinstance(value, dict) and (meant := _find_missing_section(name, top)):
            raise ConfigError(f"{path}: etcd has no section {key} (did you mean {meant}?)")
        elif name not in SECTIONS:
            yield from _to_entries(name, value, "", str(key))


def _in_etcds_order(entries: dict[object, object]) -> list[tuple[object, object]]:
    """Of two entries for one flag, the later one in this order counts, wherever it is written."""
    return sorted(
        entries.items(), key=lambda each: (str(each[0]).lower() in SECTIONS, str(each[0]))
    )


def _find_missing_section(name: str, top: dict[object, object]) -> str | None:
    """The section of which `name` may be a misspelling, unless the file has that section, too."""
    meant = meant_by(name, SECTIONS)
    return None if meant in [str(key).lower() for key in top] else meant


def _to_entries(flag: str, value: object, section: str, key: str) -> Iterator[Entry]:
    text = ",".join(map(str, value)) if isinstance(value, list) else str(value or "")
    if text := text.strip():
        yield Entry(
            _RENAMED.get(flag, flag), None if isinstance(value, dict) else text, section, key
        )


def _load(path: str) -> dict[object, object]:
    try:
        documents = [each for each in yaml.load_all(read_text(path), _Loader) if each is not None]
    except yaml.MarkedYAMLError as why:
        line = f":{why.problem_mark.line + 1}" if why.problem_mark else ""
        raise ConfigError(f"{path}{line}: the YAML cannot be read: {why.problem}") from None
    except yaml.YAMLError as why:
        raise ConfigError(f"{path}: the YAML cannot be read: {str(why).splitlines()[0]}") from None
    if len(documents) > 1:
        raise ConfigError(f"{path}: etcd ignores all settings after the line `---`: remove it")
    if not documents or not isinstance(documents[0], dict):
        raise ConfigError(f"{path} must have lines such as `name: default`")
    return documents[0]


def to_switch(text: str) -> str:
    """YAML's words for true and false, as a flag takes them."""
    return _SWITCHES.get(text.lower(), text)


def to_number(text: str) -> str:
    """YAML's forms of a whole number, such as `8_000` and `8e+09`, as a flag takes them."""
    digits = text.replace("_", "")
    if re.fullmatch("0[0-7]+|0x[0-9a-fA-F]+", digits):
        return str(int(digits, 16 if "x" in digits else 8))
    if re.fullmatch(r"[0-9]+(\.[0-9]*)?([eE][-+]?[0-9]{1,2})?", digits):
        return str(Fraction(digits)) if Fraction(digits).denominator == 1 else text
    return text
