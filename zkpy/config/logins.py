"""The logins of members, from two sections of the JAAS file.  `QuorumServer` has those that this
server accepts, and `QuorumLearner` its own at the others.  Both use passwords:

    QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_zk="secret"; };
    QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required
        username="zk" password="secret"; };

or both have a Krb5LoginModule with this server's principal and key table.
"""

from collections.abc import Sequence

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config.config import Config
from zkpy.config.jaas import LoginModule, parse_jaas
from zkpy.config.members_access import ENABLED, MemberLogins
from zkpy.config.sasl import (
    DIGEST_MODULE,
    JAAS_KEY,
    KERBEROS_MODULE,
    is_for_all,
    read_login,
    users_of,
)
from zkpy.config.text import read_text


def with_logins(config: Config) -> Config:
    """The configuration with the logins in its JAAS file.  Raises ConfigError."""
    access, path = config.members_access, config.access.jaas_file
    names = access.server_section, access.learner_section
    if not path:
        raise config.given.error(
            ENABLED,
            f"needs {JAAS_KEY}, in zoo.cfg or by -D: a JAAS file with the sections "
            f"{' and '.join(names)}",
        )
    sections = parse_jaas(read_text(path), path)
    for name in names:
        if not sections.get(name):
            there = ", ".join(sections) or "none"
            raise ConfigError(
                f"{path}: no section {name}, by which members authenticate ({ENABLED}=true); the "
                f"file has {there}"
            )
    warnings: list[str] = []
    server, learner = (sections[name] for name in names)
    logins = _read_logins(server, learner, warnings)
    if logins.kerberos is None and is_for_all(path):
        warnings.append(f"{path}: every user of this machine can read it: chmod 600 {path}")
    return attrs.evolve(
        config,
        members_access=attrs.evolve(access, logins=logins),
        warnings=tuple(dict.fromkeys((*config.warnings, *warnings))),
    )


def _read_logins(
    server: Sequence[LoginModule], learner: Sequence[LoginModule], warnings: list[str]
) -> MemberLogins:
    if server[0].name != learner[0].name:
        raise ConfigError(
            f"{learner[0].where}: {learner[0].name} here and {server[0].name} at "
            f"{server[0].where}: members need one and the same module in both sections"
        )
    if server[0].name == KERBEROS_MODULE:
        return MemberLogins(kerberos=(read_login(server), read_login(learner)))
    users = users_of(server, warnings)
    if not users:
        raise ConfigError(f'{server[0].where}: no member can log in: add user_NAME="PASSWORD"')
    options = learner[0].options
    for key in ("username", "password"):
        if key not in options or not options[key].value:
            raise ConfigError(f"{learner[0].where}: {DIGEST_MODULE} needs the option {key} here")
    return MemberLogins(users, (options["username"].value, options["password"].value))
