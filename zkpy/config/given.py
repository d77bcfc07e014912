"""The settings that a server was given: what each means by itself, and where it is written."""

import re
from collections.abc import Iterable
from typing import Any, Final, TypeVar

import attrs

from zkpy.base.config_keys import KEYS, keys_of_field, present_name
from zkpy.base.config_values import Corrected
from zkpy.base.errors import ConfigError
from zkpy.base.membership import ClientAddress
from zkpy.config.ignored import IGNORED, ignored, judge, meant_by
from zkpy.config.properties import PREFIX, Setting

_Section = TypeVar("_Section", bound=attrs.AttrsInstance)

MEMBER: Final = re.compile(r"(server|group|weight)\.(.*)", re.DOTALL)
SASL_PROVIDER: Final = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
ENSEMBLE_PROVIDER: Final = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"
PROVIDERS: Final = (
    SASL_PROVIDER,
    ENSEMBLE_PROVIDER,
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
    "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
)
"""Classes that `authProvider.N` may name.  The last three are always there, as in ZooKeeper."""


@attrs.define
class Given:
    source: str = "the command line"
    lines: dict[str, Setting] = attrs.Factory(dict)
    """Every key, by its present name -> the setting that counts, with or without an effect."""
    in_effect: dict[str, Setting] = attrs.Factory(dict)
    """The settings that have one, each with the value that counts."""
    warnings: list[str] = attrs.Factory(list)
    _values: dict[str, object] = attrs.Factory(dict)
    _implied: set[str] = attrs.Factory(set)

    @classmethod
    def of(cls, settings: Iterable[Setting], source: str) -> "Given":
        """Raises ConfigError, which names file, line and key."""
        given = cls(source)
        for setting in settings:
            given._add(setting)
        for setting in given.lines.values():
            if _has_effect(setting):
                given._take(setting)
            elif (warning := judge(setting)) is not None:
                given.warnings.append(warning)
        return given

    def _add(self, setting: Setting) -> None:
        """The later setting wins; options come after the file."""
        name = present_name(setting.key)
        earlier = self.lines.get(name)
        if earlier is not None and earlier.key != setting.key and earlier.value != setting.value:
            raise setting.error(
                f"{earlier.key} is another name for this key, and has the value {earlier.shown} "
                f"({earlier.where}): use only one of the two names"
            )
        if earlier is not None and setting.prefixed and not earlier.prefixed:
            without = f"has no effect: {earlier.where} sets {setting.key}"
            self.warnings.append(f"{setting.where}: {PREFIX}{setting.key} {without}")
            return
        if earlier is not None and earlier.value != setting.value:
            self.warnings.append(setting.warning(f"replaces the value at {earlier.where}"))
        self.lines[name] = setting

    def _take(self, setting: Setting) -> None:
        name = present_name(setting.key)
        self.in_effect[name] = setting
        key = KEYS.get(setting.key)
        if key is not None:
            value = setting.read(key.parse)
            if isinstance(value, Corrected):
                self.warnings.append(setting.warning(value.how))
                shown = value.text or setting.value
                self.in_effect[name] = attrs.evolve(setting, value=shown)
                value = value.value
            self._values[key.name] = value
        self._compare_with_zookeeper(setting, key.read_instead(setting.key) if key else "")

    def _compare_with_zookeeper(self, setting: Setting, reads: str) -> None:
        """Warn of a line that takes effect here and not in ZooKeeper: it may be an old file."""
        if setting.note:
            self.warnings.append(setting.warning(setting.note))
        if setting.in_file and (setting.prefixed or reads):
            self.warnings.append(
                f"{setting.where}: {PREFIX * setting.prefixed}{setting.key} takes effect here, "
                "while ZooKeeper ignores this line: it reads "
                f"{reads or f'{setting.key}, without the prefix'}"
            )

    def imply(self, setting: Setting) -> None:
        """Take a setting that another one stands for, unless its key is set."""
        if setting.key not in self.lines:
            self.lines[setting.key] = self.in_effect[setting.key] = setting
            self._values[setting.key] = setting.read(KEYS[setting.key].parse)
            self._implied.add(setting.key)

    def read(self, section: type[_Section], prefix: str = "", /, **made: object) -> _Section:
        """The section, with what its keys say.  `made` are the fields that no key sets."""
        for field in attrs.fields(section):
            keys = [each.name for each in keys_of_field(field, prefix)]
            if keys and field.name not in made:
                made[field.name] = self._listen(*keys) if len(keys) > 1 else self.value(*keys)
        return section(**made)

    def value(self, key: str) -> Any:
        return self._values.get(key, KEYS[key].unset)

    def _listen(self, port: str, host: str) -> ClientAddress | None:
        if self.value(port) is None:
            return None
        lines = [str(self.lines.get(key, "")) for key in (port, host)]
        return ClientAddress(self.value(host), self.value(port), *lines)

    def set_idle(self, keys: Iterable[str], why: str) -> None:
        """Warn that settings have no effect beside the others."""
        for key in [key for key in self.in_effect if key in keys]:
            del self.in_effect[key]
            if key not in self._implied:
                self.warn(key, f"has no effect{why}")

    def warn(self, key: str, text: str) -> None:
        self.warnings.append(self.lines[key].warning(text))

    def error(self, key: str, why: str) -> ConfigError:
        """An error at the line of `key`, or of the whole file if the key is not set."""
        setting = self.lines.get(key)
        return setting.error(why) if setting else ConfigError(f"{self.source}: {key}: {why}")

    def lacks(self, key: str, example: str) -> ConfigError:
        """An error for a missing key.  It names a line that may have been meant (`clientport`)."""
        others = [each for each in self.lines.values() if each.key not in KEYS]
        lines = {each.key.lower(): each for each in others if ignored(each.key) is None}
        slip = meant_by(key, lines)
        hint = f" ({lines[slip].key} at {lines[slip].where} is another key)" if slip else ""
        return ConfigError(
            f"{self.source}: {key} is not set{hint}: add a line like {key}={example}"
        )


def _has_effect(setting: Setting) -> bool:
    key = setting.key
    return (
        key in KEYS
        or is_member(setting)
        or key.startswith("superUser.")
        or (key.startswith("authProvider.") and setting.value in PROVIDERS)
    )


def is_member(setting: Setting) -> bool:
    """Whether it is a line `server.N`, `group.N` or `weight.N`."""
    return MEMBER.fullmatch(setting.key) is not None and setting.key not in IGNORED
