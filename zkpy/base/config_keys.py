"""Declares a key of zoo.cfg at the field that it sets, in one of the sections of the configuration:

    @section()
    @attrs.frozen
    class Backups:
        kept: int = key("backups.kept", config_values.whole(1), "3")

A new key needs nothing else.  Errors with file and line, `zkpy check` and the commands of the admin
server follow from the declaration.  `zkpy.base.config_values` has the parsers.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final, TypeVar

import attrs

from zkpy.base import config_values
from zkpy.base.config_values import Corrected

_T = TypeVar("_T")
_Section = TypeVar("_Section", bound=attrs.AttrsInstance)


@attrs.frozen
class Key:
    name: str
    parse: Callable[[str], object]
    default: str = ""
    """What counts without the key, as one would write it; "" if nothing does."""
    unset: object = None
    """The value without the key."""
    also: str = ""
    """Another name for the key, which ZooKeeper does not read."""
    option: bool = False
    """ZooKeeper reads it as an option (`-D`), and ignores it in a file."""
    former: str = ""
    """The name that the key had in zkpy 0.1.  It means the same."""

    def read_instead(self, written: str) -> str:
        """What ZooKeeper reads instead of this line of a file; "" if it reads the line."""
        return self.name if written == self.also else f"-D{written}" * self.option


KEYS: Final[dict[str, Key]] = {}
"""Every key that has an effect, by each of its names."""


def present_name(written: str) -> str:
    """`consulPort` for `catalogPort`.  Any name that is not a former one stays as it is."""
    found = KEYS.get(written)
    return found.name if found is not None and written == found.former else written


def section(*prefixes: str) -> Callable[[type[_Section]], type[_Section]]:
    """Make the keys of a class known.  A name that begins with a dot follows each prefix."""

    def register(declared: type[_Section]) -> type[_Section]:
        for prefix in prefixes or ("",):
            for each in keys_of(declared, prefix):
                KEYS.update(dict.fromkeys(filter(None, (each.name, each.also, each.former)), each))
        return declared

    return register


def keys_of(declared: type[attrs.AttrsInstance], prefix: str = "") -> Iterator[Key]:
    for field in attrs.fields(declared):
        yield from keys_of_field(field, prefix)


def keys_of_field(field: "attrs.Attribute[Any]", prefix: str) -> list[Key]:
    keys = field.metadata.get("keys", ())
    return [attrs.evolve(k, name=prefix * k.name.startswith(".") + k.name) for k in keys]


def key(
    name: str,
    parse: Callable[[str], _T | Corrected],
    default: str = "",
    *,
    unset: _T | None = None,
    also: str = "",
    option: bool = False,
    former: str = "",
) -> _T:
    """A field that one key sets.  `unset` is its value without the key, if no `default` says it."""
    value = parse(default) if default else unset
    keys = (Key(name, parse, default, value, also, option, former),)
    field: Any = attrs.field(default=value, repr=not is_secret(name), metadata={"keys": keys})
    return field  # type: ignore[no-any-return]


def listen(
    port: str,
    host: str,
    default_port: str = "",
    default_host: str = "",
    *,
    former: tuple[str, str] = ("", ""),
) -> Any:
    """A field for the `ClientAddress` on which the server listens; None without a port.  Two keys
    set it."""
    unset = config_values.port(default_port) if default_port else None
    keys = (
        Key(port, config_values.port, default_port, unset, former=former[0]),
        Key(host, config_values.listen_host, default_host, default_host, former=former[1]),
    )
    return attrs.field(default=None, metadata={"keys": keys})


_PUBLIC: Final = (
    "DigestAuthenticationProvider.digestAlg",
    "DigestAuthenticationProvider.enabled",
    "digest.enabled",
)


def is_secret(key: str) -> bool:
    """Whether the value may be a secret; the key may be misspelt."""
    lowered = key.lower()
    return key not in _PUBLIC and any(word in lowered for word in ("password", "digest", "secret"))
