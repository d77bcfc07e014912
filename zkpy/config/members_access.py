"""How members authenticate each other by SASL: ZooKeeper's keys `quorum.auth.*`.

An ensemble switches it on in three rounds, one member after the other: each can check the others,
each authenticates, each requires that of the others.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, section
from zkpy.config.access import KerberosLogin
from zkpy.config.given import Given

ENABLED: Final = "quorum.auth.enableSasl"
LEARNER: Final = "quorum.auth.learnerRequireSasl"
SERVER: Final = "quorum.auth.serverRequireSasl"


@attrs.frozen
class MemberLogins:
    """What the JAAS file says (`zkpy.config.logins`): passwords, or `kerberos`."""

    users: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """User -> password, of members that connect to this one."""
    own: tuple[str, str] = attrs.field(default=("", ""), repr=False)
    """The user and the password by which this server connects to others."""
    kerberos: tuple[KerberosLogin, KerberosLogin] | None = None
    """What this server is to members that connect to it, and to those that it connects to."""


@section()
@attrs.frozen
class MembersAccess:
    enabled: bool = key(ENABLED, config_values.flag, "false")
    """If true, this member accepts logins of other members, by password or Kerberos. See
    docs/guides/operations/authentication.md."""
    authenticates: bool = key(LEARNER, config_values.flag, "false")
    """If true, this member logs in when it connects to another member, and requires the other
    member to prove its identity too. It needs `quorum.auth.enableSasl`."""
    requires: bool = key(SERVER, config_values.flag, "false")
    """If true, this member refuses other members that do not log in. It needs
    `quorum.auth.learnerRequireSasl`."""
    server_section: str = key(
        "quorum.auth.server.saslLoginContext", config_values.string, "QuorumServer"
    )
    """The section of the JAAS file with the logins that this member accepts from others."""
    learner_section: str = key(
        "quorum.auth.learner.saslLoginContext", config_values.string, "QuorumLearner"
    )
    """The section of the JAAS file with this member's own login."""
    service: str = key(
        "quorum.auth.kerberos.servicePrincipal", config_values.string, "zkquorum/localhost"
    )
    """The Kerberos principal of the other members. `_HOST` stands for the host in each member's
    `server.N` line."""
    logins: MemberLogins | None = None


def read_members_access(given: Given, *, is_alone: bool) -> MembersAccess:
    """Raises ConfigError for what ZooKeeper refuses, too."""
    access = given.read(MembersAccess)
    if access.authenticates and not access.enabled:
        raise given.error(LEARNER, f"needs {ENABLED}=true")
    if access.requires and not access.authenticates:
        raise given.error(SERVER, f"needs {LEARNER}=true: no member could connect to another one")
    if access.enabled and is_alone:
        given.set_idle([ENABLED, LEARNER, SERVER], ": this server is alone")
        return MembersAccess()
    return access
