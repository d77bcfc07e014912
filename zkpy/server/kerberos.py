"""SASL GSSAPI (RFC 4752): clients and members that prove who they are by Kerberos.

In: the client's tokens.  Out: the tokens for it, and at the end its principal.

1. The client's ticket opens a security context.  The server answers with its own proof.
2. The client sends an empty token.  The server says that it protects nothing that follows
   (TLS does that), and the client agrees.

Members have a third step: the server sends a key, which both have then in common.

The library does the cryptography; the key table is read for each client, so that a renewed one
counts at once.  A server talks to a KDC only for its own tickets, with which it connects to other
members.
"""

import os
from collections.abc import Callable
from typing import Final

import gssapi
from gssapi import RequirementFlag as Flag
from gssapi.raw.misc import GSSError

from zkpy.base.errors import ConfigError
from zkpy.config.principals import NoName
from zkpy.replica.zookeeper.digest_md5 import SaslError

_NO_LAYER: Final = b"\x01\x00\x00\x00"
"""No protection of what follows, and no buffer for it."""
STEPS_MAX: Final = 8
"""Tokens in one exchange; Kerberos needs three."""
KEY_BYTES: Final = 32


class Keys:
    """The identity of this server, by which clients may check it."""

    def __init__(self, principal: str, key_table: str) -> None:
        """ConfigError if the key table has no key for the principal."""
        self.principal = principal
        self.key_table = key_table
        if not os.access(key_table, os.R_OK):
            raise ConfigError(f"{key_table}: this key table does not exist, or cannot be read")
        try:
            self.full_name = str(self.find().name)
            """The principal with its realm, as the other side sees it."""
        except GSSError as why:
            raise ConfigError(f"{key_table}: no key for {principal}: {describe(why)}") from None

    def find(self) -> gssapi.Credentials:
        name = gssapi.Name(self.principal, gssapi.NameType.kerberos_principal)
        return gssapi.Credentials(
            name=name, usage="accept", store={"keytab": f"FILE:{self.key_table}"}
        )

    def find_ticket(self) -> gssapi.Credentials:
        """To log in elsewhere.  The library gets a new one before the old one expires."""
        name = gssapi.Name(self.principal, gssapi.NameType.kerberos_principal)
        return gssapi.Credentials(
            name=name,
            usage="initiate",
            store={"client_keytab": f"FILE:{self.key_table}", "ccache": f"MEMORY:{self.principal}"},
        )


class Exchange:
    """One client's attempt."""

    __slots__ = ("_context", "_find_name", "_keys", "_offered", "_steps", "over", "user")

    def __init__(self, keys: Keys, find_name: Callable[[str], str]) -> None:
        """`find_name` returns the user's name for a principal, or raises NoName."""
        self._keys = keys
        self._find_name = find_name
        self._context: gssapi.SecurityContext | None = None
        self._offered = False
        self._steps = 0
        self.over = False
        self.user = ""

    def respond(self, token: bytes) -> bytes | None:
        self._steps += 1
        if self.over or self._steps > STEPS_MAX:
            raise SaslError("the exchange is over")
        self.over = True  # unless this step succeeds, and is not the last one
        try:
            answer = self._respond(token)
        except GSSError as why:
            raise SaslError(f"Kerberos: {describe(why)}") from None
        self.over = bool(self.user)
        return answer

    def _respond(self, token: bytes) -> bytes | None:
        if self._context is None:
            self._context = gssapi.SecurityContext(creds=self._keys.find(), usage="accept")
        context = self._context
        if not context.complete:
            answer: bytes = context.step(token) or b""
            if not context.complete or answer:  # in this order: the first raises errors of the step
                return answer
        elif self._offered:
            return self._finish(context, token)
        self._offered = True
        offer: bytes = context.wrap(_NO_LAYER, False).message
        return offer

    def _finish(self, context: gssapi.SecurityContext, token: bytes) -> bytes | None:
        """The client chooses a protection, and may ask to act as another user.

        ZooKeeper's client for Java goes on only after an answer without a token."""
        chosen = context.unwrap(token).message
        if chosen[:1] != _NO_LAYER[:1]:
            raise SaslError("it asks for a protection of what follows; only qop=auth is served")
        principal, asked = str(context.initiator_name), chosen[4:].decode("utf-8", "replace")
        if asked not in ("", principal):
            raise SaslError(f"{principal!r} may not act as {asked[:100]!r} (authzid)")
        try:
            self.user = self._find_name(principal)
        except NoName as why:
            raise SaslError(str(why)) from None
        return None


class MemberExchange(Exchange):
    """A member's attempt."""

    __slots__ = ("key",)

    def __init__(self, keys: Keys, find_name: Callable[[str], str]) -> None:
        super().__init__(keys, find_name)
        self.key = b""

    def _finish(self, context: gssapi.SecurityContext, token: bytes) -> bytes:
        super()._finish(context, token)
        self.key = os.urandom(KEY_BYTES)
        sealed: bytes = context.wrap(self.key, True).message
        return sealed


class Ticket:
    """The side of a member that connects to another one, and asks it for the same proof."""

    __slots__ = ("_context", "_keys", "_service")

    def __init__(self, keys: Keys, service: str) -> None:
        """`service` is the principal of the other member."""
        self._keys = keys
        self._service = service
        self._context: gssapi.SecurityContext | None = None

    def respond(self, token: bytes) -> bytes:
        """The next token.  The first one needs the KDC, and may take long."""
        try:
            if self._context is None:
                self._context = gssapi.SecurityContext(
                    name=gssapi.Name(self._service, gssapi.NameType.kerberos_principal),
                    creds=self._keys.find_ticket(),
                    flags=Flag.mutual_authentication | Flag.integrity | Flag.confidentiality,
                    usage="initiate",
                )
            if not self._context.complete:
                return self._context.step(token or None) or b""
            self._context.unwrap(token)  # what the server offers to protect
            chosen: bytes = self._context.wrap(_NO_LAYER, False).message
            return chosen
        except GSSError as why:
            text = describe(why)
            if "reauthentication failed" in text or "integrity check" in text:
                text += f": {self._keys.key_table} has old keys: export them again (ktadd)"
            raise SaslError(f"{self._keys.principal} to {self._service}: {text}") from None

    def finish(self, token: bytes) -> bytes:
        """The key that both ends have now."""
        if self._context is None or not self._context.complete:
            raise SaslError("the other side has not proved what it is")
        try:
            opened = self._context.unwrap(token)
        except GSSError as why:
            raise SaslError(f"Kerberos: {describe(why)}") from None
        if not opened.encrypted or len(opened.message) != KEY_BYTES:
            raise SaslError("the other side has sent no key")
        key: bytes = opened.message
        return key


def describe(why: GSSError) -> str:
    """The library's text without its codes; the cause is in the second part."""
    said = why.get_all_statuses(why.min_code, False) or why.get_all_statuses(why.maj_code, True)
    text = "; ".join(said)
    if "skew" in text:
        text += ": the clocks of client and server are more than five minutes apart"
    return text
