"""Who may authenticate by SASL, as the JAAS file says that a configuration names.

`java.security.auth.login.config` is the file, and `sasl.serverconfig` the section in it.  Each
option `user_NAME="PASSWORD"` of a DigestLoginModule is a user.  A Krb5LoginModule has the server's
own principal and key table; Kerberos knows the users.
"""

import os
import re
import stat
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config.access import Access, KerberosLogin
from zkpy.config.config import Config
from zkpy.config.given import SASL_PROVIDER, Given
from zkpy.config.jaas import USER, LoginModule, parse_jaas, show_option
from zkpy.config.text import read_text

DIGEST_MODULE: Final = "org.apache.zookeeper.server.auth.DigestLoginModule"
PRINCIPAL: Final = re.compile(r"[^/@\s]+/[^/@\s]+@[^/@\s]+")
SUPER: Final = "super"
"""The user that `SASLAuthenticationProvider.superPassword` concerns."""
JAAS_KEY: Final = "java.security.auth.login.config"
KERBEROS_MODULE: Final = "com.sun.security.auth.module.Krb5LoginModule"


@attrs.frozen
class JaasUsers:
    passwords: dict[str, str] = attrs.field(repr=False)
    warnings: list[str]
    kerberos: KerberosLogin | None = None


def with_users(config: Config) -> Config:
    """The configuration with the users in its JAAS file.

    Raises ConfigError as `read_users` does, and if clients have to authenticate by SASL and there
    are no users.
    """
    access = config.access
    if access.jaas_file:
        found = read_users(access.jaas_file, access.jaas_section, access.sasl_super_password)
        if config.members_access.enabled and not access.sasl and not found.passwords:
            found = attrs.evolve(found, warnings=[])  # the file is for members
    else:
        found = JaasUsers({}, [])
    if set(access.required_schemes) == {"sasl"} and not (found.passwords or found.kerberos):
        raise ConfigError(
            f"{config.source}: clients have to authenticate by SASL, and there are no users: set "
            f"{JAAS_KEY} to a JAAS file with users"
        )
    judge = _judge_users if access.jaas_file else _judge_without_file
    return attrs.evolve(
        config,
        access=attrs.evolve(access, sasl_users=found.passwords, kerberos=found.kerberos),
        warnings=(*config.warnings, *found.warnings, *judge(config.given, access, found)),
    )


def _judge_without_file(given: Given, access: Access, found: JaasUsers) -> Iterator[str]:
    if access.sasl:
        # In ZooKeeper's installations the key is often an option of the JVM, and not in zoo.cfg.
        yield (
            f"{given.source}: no client can authenticate by SASL: set {JAAS_KEY}, in zoo.cfg "
            "or by -D, to the file with the users"
        )
    keys = _super_keys(given)
    if access.sasl_super_password:
        keys.append("SASLAuthenticationProvider.superPassword")
    if access.sasl_keeps_failed:
        keys.append("allowSaslFailedClients")
    for key in keys:
        yield f"{given.source}: {key} has no effect without {JAAS_KEY}"


def _judge_users(given: Given, access: Access, found: JaasUsers) -> Iterator[str]:
    """Warn of settings that do not fit the users in the file."""
    if not found.passwords and not found.kerberos:
        if access.sasl and not found.warnings:
            yield f"{access.jaas_file}: no client can authenticate by SASL: the file is empty"
        return
    if not access.sasl:
        yield (
            f"{given.source}: clients can authenticate by SASL, but no ACL can name them: add "
            f"authProvider.1={SASL_PROVIDER}"
        )
    for key in _super_keys(given):
        if not found.kerberos and given.lines[key].value not in found.passwords:
            yield f"{given.source}: {key} has no effect: {access.jaas_file} has no such user"


def _super_keys(given: Given) -> list[str]:
    return [key for key in given.lines if key == "superUser" or key.startswith("superUser.")]


def read_users(path: str, section: str, super_password: str | None) -> JaasUsers:
    """The users of `section` in the JAAS file `path`; none if the file is empty.

    Raises ConfigError for an unreadable or wrong file, and for a section with another login module
    than DIGEST-MD5, such as Kerberos: a weaker check must not take its place.
    """
    sections = parse_jaas(read_text(path), path)
    warnings: list[str] = []
    passwords: dict[str, str] = {}
    if section in sections and any(m.name == KERBEROS_MODULE for m in sections[section]):
        return JaasUsers({}, [], read_login(sections[section]))
    if section in sections:
        passwords = users_of(sections[section], warnings)
        if not passwords:
            warnings.append(f'{path}: the section {section} has no user (user_NAME="PASSWORD")')
        elif is_for_all(path):
            warnings.append(f"{path}: every user of this machine can read it: chmod 600 {path}")
    elif sections:
        there = ", ".join(sections)
        warnings.append(f"{path}: no section {section}, only {there}: SASL is off")
    if super_password:
        _set_super(passwords, super_password, warnings)
    return JaasUsers(passwords, warnings)


def read_login(modules: Sequence[LoginModule]) -> KerberosLogin:
    """The server's own login.  Other options, such as `storeKey`, ask for what happens anyway."""
    module = modules[0]
    if len(modules) > 1:
        raise ConfigError(f"{modules[1].where}: beside {KERBEROS_MODULE}, no module is supported")
    given = {key: option.value for key, option in module.options.items()}
    for key in ("keyTab", "principal"):
        if not given.get(key):
            raise ConfigError(f"{module.where}: {KERBEROS_MODULE} needs the option {key}")
    if PRINCIPAL.fullmatch(given["principal"]) is None:
        raise ConfigError(
            f"{module.options['principal'].where}: principal must look like "
            f'zookeeper/HOST@REALM, not "{given["principal"]}"'
        )
    return KerberosLogin(given["principal"], given["keyTab"].removeprefix("file:"))


def users_of(modules: Iterable[LoginModule], warnings: list[str]) -> dict[str, str]:
    passwords: dict[str, str] = {}
    for module in modules:
        if module.name != DIGEST_MODULE:
            raise ConfigError(
                f"{module.where}: {module.name}: only {DIGEST_MODULE} and {KERBEROS_MODULE} are "
                "supported"
            )
        for key, option in module.options.items():
            if not key.startswith(USER):
                shown = show_option(key)
                warnings.append(f"{option.where}: {shown} has no effect: only {USER}NAME does")
                continue
            user = key.removeprefix(USER)
            if "${" in option.value:
                raise ConfigError(
                    f"{option.where}: {key}: ${{...}} is not replaced: write the password itself"
                )
            if not user or not option.value:
                raise ConfigError(f"{option.where}: {key}: a user needs a name and a password")
            if user in passwords:
                raise ConfigError(f"{option.where}: {key} is given twice")
            passwords[user] = option.value
    return passwords


def _set_super(passwords: dict[str, str], password: str, warnings: list[str]) -> None:
    """Replace the password of the user `super`, if the file has that user; as ZooKeeper does."""
    if SUPER in passwords:
        passwords[SUPER] = password
    else:
        warnings.append(
            "SASLAuthenticationProvider.superPassword has no effect: "
            f"the JAAS file has no {USER}{SUPER}"
        )


def is_for_all(path: str) -> bool:
    return bool(os.stat(path).st_mode & stat.S_IROTH)
