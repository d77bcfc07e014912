"""How clients authenticate, and what protects znodes from them."""

from collections.abc import Mapping

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, section
from zkpy.config.given import ENSEMBLE_PROVIDER, SASL_PROVIDER, Given
from zkpy.config.ignored import LOUD
from zkpy.config.principals import Rule, parse_rules
from zkpy.config.tls import Tls


@attrs.frozen
class KerberosLogin:
    """The identity of this server."""

    principal: str
    key_table: str
    """The path of the file with its keys."""


@section()
@attrs.frozen
class Access:
    skip_acl: bool = key("skipACL", config_values.switch("yes", exact=True), "no")
    """With `yes`, this server checks no ACLs, so each of its clients may do everything. Use it only
    to repair ACLs that lock you out."""
    required_schemes: tuple[str, ...] = key("enforce.auth.schemes", config_values.names, unset=())
    """The schemes that satisfy `enforce.auth.enabled`, separated by commas: `digest`, `sasl`,
    `x509` or `ip`."""
    enforces_schemes: bool = key("enforce.auth.enabled", config_values.protection, "false")
    """If true, a client must authenticate by one of `enforce.auth.schemes` before any other
    request. See docs/guides/operations/authentication.md."""
    requires_sasl: bool = key("sessionRequireClientSASLAuth", config_values.protection, "false")
    """If true, a client must log in by SASL, with a password or Kerberos, before any other
    request."""

    digest: bool = key(
        "DigestAuthenticationProvider.enabled", config_values.system_property, "true"
    )
    """If true, clients may authenticate by the scheme `digest`, with a user and a password."""
    digest_hash: str = key(
        "DigestAuthenticationProvider.digestAlg", config_values.hash_name, "SHA1"
    )
    """The hash function for the passwords of the scheme `digest`: MD5, SHA-1, or a member of the
    SHA-2 or SHA-3 family. All members need the same value."""
    super_digest: str | None = key(
        "DigestAuthenticationProvider.superDigest", config_values.unicode
    )
    """Defines a superuser, whom no ACL restricts, as `super:DIGEST`. The command `printf
    super:PASSWORD | openssl dgst -sha1 -binary | base64` prints the digest."""

    x509: bool = False
    """Whether clients show certificates."""
    x509_super: str | None = key("X509AuthenticationProvider.superUser", config_values.string)
    """The subject of a client certificate whose owner no ACL restricts, such as
    `CN=admin,O=Example`."""

    ensemble: bool = False
    """Whether an `authProvider.N` names the EnsembleAuthenticationProvider."""
    ensemble_names: tuple[str, ...] = key("ensembleAuthName", config_values.names, unset=())
    """The names of this ensemble, separated by commas. A client that states another name by the
    scheme `ensemble` is disconnected, which catches clients with wrong addresses. It needs
    `authProvider.N=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider`."""

    sasl: bool = False
    """Whether an `authProvider.N` names the SASLAuthenticationProvider, so that ACLs may name SASL
    users."""
    jaas_file: str = key("java.security.auth.login.config", config_values.string, unset="")
    """The JAAS file, which holds the SASL users or the server's Kerberos principal, and the logins
    of members. See docs/guides/operations/authentication.md."""
    jaas_section: str = key("sasl.serverconfig", config_values.string, "Server")
    """The section of the JAAS file that applies to clients."""
    sasl_users: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """User -> password, if that file was read (`zkpy.config.sasl`).  Without users, there is no
    SASL."""
    kerberos: KerberosLogin | None = None
    """In place of `sasl_users`: clients authenticate by Kerberos, if that file says so."""
    drops_host: bool = key(
        "kerberos.removeHostFromPrincipal", config_values.system_property, "false"
    )
    """If true, ACLs name a Kerberos principal without its host: `kafka/b1@EXAMPLE.ORG` becomes
    `kafka@EXAMPLE.ORG`."""
    drops_realm: bool = key(
        "kerberos.removeRealmFromPrincipal", config_values.system_property, "false"
    )
    """If true, ACLs name a Kerberos principal without its realm: `kafka/b1@EXAMPLE.ORG` becomes
    `kafka/b1`."""
    name_rules: tuple[Rule, ...] = key("security.auth_to_local", parse_rules, "DEFAULT")
    """Rules that turn Kerberos principals into the names in ACLs, in the syntax of Hadoop's
    `auth_to_local`."""
    kerberos_file: str = key("java.security.krb5.conf", config_values.string, unset="")
    """The configuration file of the Kerberos library. Without this key, the library reads the
    system's file."""
    super_user: str = key("superUser", config_values.string, unset="")
    """A SASL user whom no ACL restricts. `superUser.1`, `superUser.2` and so on name further
    users."""
    sasl_super_users: tuple[str, ...] = ()
    """`superUser`, `superUser.N`: SASL users who may do everything."""
    sasl_super_password: str | None = key(
        "SASLAuthenticationProvider.superPassword", config_values.unicode
    )
    """The password of the SASL user `super`. It replaces the one in the JAAS file."""
    sasl_keeps_failed: bool = key("allowSaslFailedClients", config_values.system_property, "false")
    """If true, a client whose SASL login fails stays connected, without that identity. If false,
    the server closes its connection."""

    zookeeper_passwords: bool = key("zookeeperPasswords", config_values.flag, "false")
    """If true, new sessions get the password that ZooKeeper derives from the session id, so that
    they survive a move back to ZooKeeper. Any client that knows a session's id can then take the
    session over. See docs/guides/moving/zookeeper.md."""

    @property
    def asks_for_sasl(self) -> bool:
        """Whether any setting concerns SASL."""
        return bool(
            self.sasl
            or self.jaas_file
            or self.sasl_super_users
            or self.sasl_super_password
            or self.sasl_keeps_failed
        )

    @property
    def schemes(self) -> dict[str, bool]:
        """Scheme -> whether clients can authenticate by it."""
        return {"digest": self.digest, "ip": True, "sasl": self.sasl, "x509": self.x509}


def read_access(given: Given, tls: Tls | None) -> Access:
    """`tls` is that of clients."""
    providers = [line.value for key, line in given.lines.items() if key.startswith("authProvider.")]
    numbered = [line.value for key, line in given.lines.items() if key.startswith("superUser.")]
    access = given.read(
        Access,
        x509=tls is not None and tls.client_auth != "none",
        ensemble=ENSEMBLE_PROVIDER in providers,
        sasl=SASL_PROVIDER in providers,
    )
    if access.x509_super and not access.x509:
        given.set_idle(["X509AuthenticationProvider.superUser"], ": no client shows a certificate")
    if access.skip_acl:
        given.warn(
            "skipACL",
            "is on: NO ACL PROTECTS ANYTHING: every client of this server may read, change and "
            "delete all znodes. Remove the line as soon as you have repaired the ACLs",
        )
    return attrs.evolve(
        access,
        required_schemes=_find_required(given, access),
        sasl_super_users=tuple(filter(None, (access.super_user, *numbered))),
    )


def _find_required(given: Given, access: Access) -> tuple[str, ...]:
    """A scheme that clients have to use must be available, or no client could do anything."""
    if access.requires_sasl:
        if not access.sasl:
            raise given.error(
                "sessionRequireClientSASLAuth", f"needs authProvider.1={SASL_PROVIDER}"
            )
        return ("sasl",)
    if not access.enforces_schemes:
        given.set_idle(["enforce.auth.schemes"], f" without enforce.auth.enabled=true{LOUD}")
        return ()
    if not access.required_schemes:
        raise given.error("enforce.auth.enabled", "needs enforce.auth.schemes, for example digest")
    served = [scheme for scheme, is_on in access.schemes.items() if is_on]
    for scheme in access.required_schemes:
        if scheme not in served:
            raise given.error(
                "enforce.auth.schemes",
                f"clients cannot authenticate by {scheme} here, only by {' and '.join(served)}",
            )
    return access.required_schemes
