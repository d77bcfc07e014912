"""What a Kerberos principal is called in ACLs: ZooKeeper's rules.

The name is the first part of the principal, then its host and its realm, unless
`kerberos.removeHostFromPrincipal` and `kerberos.removeRealmFromPrincipal` take them away.
`security.auth_to_local` may change the first part, with the rules that Hadoop has, too:

    RULE:[2:$1@$0](hbase@EXAMPLE\\.COM)s/.*/db/
    DEFAULT

The first rule that fits counts.  `[N:FORMAT]` fits principals with N parts; in the format, `$0` is
the realm, `$1` the first part.  The result has to match the pattern in parentheses, and then
`s/FROM/TO/` replaces a part of it (with `g`, each).  DEFAULT fits the server's own realm.
"""

import re
from collections.abc import Sequence
from typing import Final

import attrs

_PRINCIPAL: Final = re.compile(r"([^/@]+)(?:/([^/@]+))?@([^/@]+)")
_RULE: Final = re.compile(
    r"\s*(?:DEFAULT|RULE:\[(\d+):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?)"
)
_PARAMETER: Final = re.compile(r"\$(\d)")


class NoName(Exception):
    """No rule gives a principal a name."""


@attrs.frozen
class Rule:
    parts: int = 0
    """0: the rule DEFAULT."""
    form: str = ""
    wanted: re.Pattern[str] | None = None
    replaced: re.Pattern[str] | None = None
    by: str = ""
    count: int = 1
    """How many are replaced; 0: all."""

    def apply(self, realm: str, parts: Sequence[str], own_realm: str) -> str | None:
        """The name; None if the rule does not fit."""
        if not self.parts:
            return parts[0] if realm == own_realm else None
        if len(parts) != self.parts:
            return None
        values = (realm, *parts)
        name = _PARAMETER.sub(lambda found: values[int(found[1])], self.form)
        if self.wanted is not None and not self.wanted.fullmatch(name):
            return None
        if self.replaced is not None:
            name = self.replaced.sub(lambda _: self.by, name, count=self.count)
        return name


def parse_rules(text: str) -> tuple[Rule, ...]:
    """A parser for `zkpy.base.config_keys`."""
    rules, at, text = [], 0, text.strip()
    while at < len(text):
        found = _RULE.match(text, at)
        if found is None:
            raise ValueError(
                f'must be rules like RULE:[1:$1](.*)s/a/b/ or DEFAULT, not "{text[at : at + 40]}"'
            )
        rules.append(_make_rule(*found.groups()))
        at = found.end()
    return tuple(rules)


def _make_rule(
    parts: str | None,
    form: str | None,
    wanted: str | None,
    replaced: str | None,
    by: str | None,
    every: str | None,
) -> Rule:
    if parts is None or form is None:
        return Rule()
    number = int(parts)
    if number not in (1, 2) or any(int(each) > number for each in _PARAMETER.findall(form)):
        raise ValueError(f"must have one part or two, and $0 to $2 for them: [{parts}:{form}]")
    return Rule(number, form, _compile(wanted), _compile(replaced), by or "", 0 if every else 1)


def _compile(pattern: str | None) -> re.Pattern[str] | None:
    try:
        return None if pattern is None else re.compile(pattern)
    except re.error as why:
        raise ValueError(f"must have valid regular expressions: {why}") from None


DEFAULT: Final = parse_rules("DEFAULT")


@attrs.frozen
class Names:
    """Principal -> name."""

    own_realm: str
    """The realm of the server."""
    keeps_host: bool = True
    keeps_realm: bool = True
    rules: tuple[Rule, ...] = DEFAULT

    def find(self, principal: str) -> str:
        """Raises NoName."""
        found = _PRINCIPAL.fullmatch(principal)
        if found is None:
            raise NoName(f"{principal!r} is not NAME@REALM or NAME/HOST@REALM")
        first, host, realm = found.groups()
        parts = (first,) if host is None else (first, host)
        names = [name for rule in self.rules if (name := rule.apply(realm, parts, self.own_realm))]
        if not names:
            raise NoName(f"no rule of security.auth_to_local gives {principal!r} a name")
        if re.search("[/@]", names[0]):
            raise NoName(f"security.auth_to_local makes {names[0]!r} of {principal!r}")
        name = names[0]
        if host is not None and self.keeps_host:
            name += f"/{host}"
        return f"{name}@{realm}" if self.keeps_realm else name
