"""Asks a running member who the members are, where the log has their addresses (`reconfigEnabled`).

A server without data learns its id in this way (`joining`), and a member that has missed a change
learns the address of its leader.  The server connects to the member's quorum port, with TLS if the
members use it, and sends `QUESTION` in place of a Hello.  The member answers behind its own Hello
with the text of `/zookeeper/config` and a line end, and closes the connection.  A member that
demands a login by SASL does not answer, and neither does one of an earlier release.
"""

import socket
import ssl
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final

import attrs

from zkpy.base.membership import Configuration, PeerAddress, parse_configuration, version_in
from zkpy.server.members.links import GREETING_S, QUESTION

if TYPE_CHECKING:
    from zkpy.server.certificates.contexts import Certificates

ANSWER_BYTES_MAX: Final = 1024 * 1024


@attrs.frozen
class Answer:
    members: Configuration
    version: int
    """0 if the member that answered knows only its own files."""


def ask_for_members(certificates: "Certificates | None", address: PeerAddress) -> Answer | str:
    """The answer of the member at that address, or why there is none.  The call blocks."""
    try:
        data = _exchange(certificates, address)
        text = data[4 + int.from_bytes(data[:4], "big") :].decode()
        if "\nversion=" in text and text.endswith("\n"):
            return Answer(parse_configuration(text), version_in(text))
    except (OSError, ValueError) as why:
        return str(why)
    return "the server there does not list its members"


def _exchange(certificates: "Certificates | None", address: PeerAddress) -> bytes:
    with ExitStack() as stack:
        place = address.host, address.quorum_port
        link = stack.enter_context(socket.create_connection(place, GREETING_S))
        if certificates is not None:
            assert certificates.dialling is not None, "members' certificates are for both sides"
            link = secured = stack.enter_context(certificates.dialling.wrap_socket(link))
            if certificates.tls.hostnames:
                _check_host(secured, address.host)
        link.sendall(QUESTION)
        return stack.enter_context(link.makefile("rb")).read(ANSWER_BYTES_MAX)


def _check_host(link: ssl.SSLSocket, host: str) -> None:
    """The certificate must name the member's host, as on a link between members."""
    from zkpy.server.certificates.facts import CertificateError, host_of, hosts_of

    try:
        names = hosts_of(link.getpeercert(True) or b"")
    except CertificateError as why:
        raise ValueError(f"cannot read its certificate: {why}") from None
    if host_of(host) not in names:
        raise ValueError(f"its certificate does not name {host}")
