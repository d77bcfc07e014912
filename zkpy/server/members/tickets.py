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
from zkpy.server.members.logins import NO_ID, Attempt, Check


class Tickets:
    """GSSAPI."""

    def __init__(self, access: MembersAccess, logins: tuple[KerberosLogin, KerberosLogin]) -> None:
        """Raises ConfigError."""
        self.name = b"GSSAPI"
        self.hint = ""
        self._accepting, self._own = (Keys(each.principal, each.key_table) for each in logins)
        self._service = access.service

    def check(self, directory: Directory, sid: int) -> Check:
        return MemberExchange(self._accepting, partial(self._find_member, directory, sid))

    def _find_member(self, directory: Directory, sid: int, principal: str) -> str:
        """Accept the principal of this server, which all members may share, or one that differs
        from it only by naming a host of the line `server.sid`."""
        own = self._own.full_name
        if principal == own:
            return principal
        service, host, realm = _parts_of(principal)
        if (service, realm) != _parts_of(own)[::2]:
            raise NoName(f"{principal} is no member: its service or realm is not that of {own}")
        if sid == NO_ID:
            sid = _find_host(directory, host, principal)
        spec = directory.specs.get(sid)
        if spec is None:
            raise NoName(
                f"{principal} is no member yet: add server.{sid} as an observer first, "
                "with `zkpy reconfig`"
            )
        if host.lower() not in [address.host.lower() for address in spec.addresses]:
            raise NoName(f"{principal} is no member: the line server.{sid} names another host")
        return principal

    async def begin(self, sid: int, host: str) -> tuple[Attempt, bytes]:
        service = self._service.replace("_HOST", host)
        if "@" not in service:
            service += "@" + self._own.principal.rpartition("@")[2]
        ticket = Ticket(self._own, service)
        return ticket, await aside(partial(ticket.respond, b""), "zkpy-ticket")


def _find_host(directory: Directory, host: str, principal: str) -> int:
    for sid, spec in directory.specs.items():
        if host.lower() in [address.host.lower() for address in spec.addresses]:
            return sid
    raise NoName(f"{principal} is no member yet: add its host with `etcdctl member add` first")


def _parts_of(principal: str) -> tuple[str, str, str]:
    """Split `service/host@realm`."""
    name, _, realm = principal.rpartition("@")
    service, _, host = name.partition("/")
    return service, host, realm
