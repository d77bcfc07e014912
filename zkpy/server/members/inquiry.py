"""Asks a running member who the members are, where the log has their addresses (`reconfigEnabled`).

A server without data learns its id in this way (`joining`), and a member that has missed a change
learns the address of its leader.  The server connects to the member's quorum port, with TLS if the
members use it, and logs in if they do that.  Then it sends `QUESTION` in place of a Hello.  The
member answers behind its own Hello with the text of `/zookeeper/config` and a line end, and closes
the connection.  The cluster's token follows in a second line `version=token HEX`, since that is the
only kind of line that 0.2.0 skips.
"""

import asyncio
import re
import socket
import ssl
from contextlib import ExitStack
from typing import IO, TYPE_CHECKING, Final

from zkpy.base.membership import PeerAddress, parse_configuration, show, version_in
from zkpy.config import Config
from zkpy.replica.zookeeper.digest_md5 import SaslError
from zkpy.server.members.links import GREETING_S, QUESTION
from zkpy.server.members.logins import NO_ID, Mechanism
from zkpy.start.facts import Answer
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import DECODERS, FRAME, TYPES, Hello, Login, Step, encode_message

if TYPE_CHECKING:
    from zkpy.server.certificates.contexts import Certificates

ANSWER_BYTES_MAX: Final = 1024 * 1024
NO_LIST: Final = "the server there does not list its members"
NO_GREETING: Final = "the server there closes the connection: does it take only TLS?"
_TOKEN: Final = re.compile(r"^version=token ([0-9a-f]+)$", re.MULTILINE)


def write_answer(members: str, version: int, token: str) -> str:
    line = f"\nversion=token {token.encode(errors='replace').hex()}" if token else ""
    return show(members, version) + line


def ask_for_members(
    config: Config,
    certificates: "Certificates | None",
    mechanism: Mechanism | None,
    address: PeerAddress,
) -> Answer | str:
    """The answer of the member at that address, or why there is none.  The call blocks.

    As on a link, a server with an http URL turns to TLS where a plain connection is closed."""
    answer = _ask(certificates if config.ssl_quorum else None, mechanism, address)
    if answer == NO_GREETING and certificates is not None and config.etcd.manages_members:
        return _ask(certificates, mechanism, address)
    return answer


def _ask(
    certificates: "Certificates | None", mechanism: Mechanism | None, address: PeerAddress
) -> Answer | str:
    try:
        with ExitStack() as stack:
            return _exchange(stack, certificates, mechanism, address)
    except (EOFError, ConnectionResetError):
        return NO_GREETING if certificates is None else NO_LIST
    except (OSError, ValueError, RemoteProtocolError, SaslError) as why:
        return str(why)


def _exchange(
    stack: ExitStack,
    certificates: "Certificates | None",
    mechanism: Mechanism | None,
    address: PeerAddress,
) -> Answer | str:
    place = address.host, address.quorum_port
    link = stack.enter_context(socket.create_connection(place, GREETING_S))
    if certificates is not None:
        assert certificates.dialling is not None, "members' certificates are for both sides"
        link = secured = stack.enter_context(certificates.dialling.wrap_socket(link))
        if certificates.tls.hostnames:
            _check_host(secured, address.host)
    incoming = stack.enter_context(link.makefile("rb"))
    if mechanism is not None:
        _log_in(link, incoming, mechanism, address.host)
    link.sendall(QUESTION)
    hello = _read_message(incoming)
    if not isinstance(hello, Hello):
        return "the server there demands a login: set quorum.auth.learnerRequireSasl=true"
    text = incoming.read(ANSWER_BYTES_MAX).decode()
    if "\nversion=" not in text or not text.endswith("\n"):
        return NO_LIST
    token = bytes.fromhex("".join(_TOKEN.findall(text))).decode()
    return Answer(parse_configuration(text), version_in(text), hello.cluster_id, token)


def _log_in(link: socket.socket, incoming: IO[bytes], mechanism: Mechanism, host: str) -> None:
    """Log in as on a link (`links_sasl`), although neither server id is known."""

    def say(token: bytes) -> Login:
        link.sendall(encode_message(Login(NO_ID, mechanism.name, Step.GOES_ON, token)))
        said = _read_message(incoming)
        if not isinstance(said, Login):
            raise SaslError("that server takes no login: it needs quorum.auth.enableSasl")
        if said.step == Step.REFUSED:
            raise SaslError("the server there refuses this server's login, and its log says why")
        return said

    attempt, first = asyncio.run(mechanism.begin(NO_ID, host))
    said = say(first)
    if not first:  # the other end begins, and the proof has to name that member
        attempt, _ = asyncio.run(mechanism.begin(said.sid, host))
    while said.step == Step.GOES_ON:
        said = say(attempt.respond(said.token))
    attempt.finish(said.token)


def _read_message(incoming: IO[bytes]) -> object:
    """A Login or a Hello."""
    head = incoming.read(FRAME.size)
    if len(head) < FRAME.size:
        raise EOFError
    length, number = FRAME.unpack(head)
    if TYPES.get(number) not in (Login, Hello) or not 0 < length <= ANSWER_BYTES_MAX:
        raise ValueError(NO_LIST)
    return DECODERS[TYPES[number]](incoming.read(length - 1))


def _check_host(link: ssl.SSLSocket, host: str) -> None:
    """The certificate must name the member's host, as on a link between members."""
    from zkpy.server.certificates.facts import CertificateError, host_of, hosts_of

    try:
        names = hosts_of(link.getpeercert(True) or b"")
    except CertificateError as why:
        raise ValueError(f"cannot read its certificate: {why}") from None
    if host_of(host) not in names:
        raise ValueError(f"its certificate does not name {host}")
