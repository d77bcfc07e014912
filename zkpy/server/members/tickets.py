"""Members that authenticate by Kerberos.

As in ZooKeeper, the principal of a member names the host in its `server.N` line.  Tickets come from
the KDC in a thread of their own: it may hang, and a server must stop at once.
"""

from functools import partial

from zkpy.config.access import KerberosLogin
from zkpy.config.members_access import MembersAccess
from zkpy.config.principals import NoName
from zkpy.server.blocking_calls import aside
from zkpy.server.kerberos import Keys, MemberExchange, Ticket
from zkpy.server.members.addresses import Directory
from zkpy.server.members.logins import Attempt, Check


class Tickets:
    """GSSAPI."""

    def __init__(
        self,
        access: MembersAccess,
        logins: tuple[KerberosLogin, KerberosLogin],
        *,
        members_change: bool,
    ) -> None:
        """Raises ConfigError."""
        self.name = b"GSSAPI"
        self.hint = ""
        self._accepting, self._own = (Keys(each.principal, each.key_table) for each in logins)
        self._service = access.service
        self._members_change = members_change

    def check(self, directory: Directory) -> Check:
        return MemberExchange(self._accepting, partial(self._find_member, directory))

    def _find_member(self, directory: Directory, principal: str) -> str:
        """A server that is about to join has no line yet: its principal needs the same service."""
        service, _, host = principal.partition("@")[0].partition("/")
        specs = directory.specs.values()
        hosts = {address.host.lower() for spec in specs for address in spec.addresses}
        joins = self._members_change and service == self._own.principal.partition("/")[0]
        if host.lower() not in hosts and not joins:
            raise NoName(f"{principal} is no member: no server.N line names its host")
        return principal

    async def begin(self, sid: int, host: str) -> tuple[Attempt, bytes]:
        service = self._service.replace("_HOST", host)
        if "@" not in service:
            service += "@" + self._own.principal.rpartition("@")[2]
        ticket = Ticket(self._own, service)
        return ticket, await aside(partial(ticket.respond, b""), "zkpy-ticket")
