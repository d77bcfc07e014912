"""What a member's main process and its readers do alike for their clients."""

from abc import ABC, abstractmethod

from zkpy.replica.operator_log import LogRecord
from zkpy.replica.zookeeper.connections import Clients
from zkpy.wire.forwarding import Identities


class ClientServer(ABC):
    clients: Clients
    _now: int

    @abstractmethod
    def _advance(self, now: int) -> None:
        """Note the time of an input, and do first what has to come before it."""

    def client_up(self, link: int, address: str, now: int, subject: str | None = None) -> None:
        """A client connected from `host:port`; `link` is a new number for the connection.

        `subject` is the subject of its verified certificate, if it has shown one.
        """
        self._advance(now)
        self.clients.up(link, address, now, subject)

    def adopt_client(self, link: int, identities: Identities) -> None:
        """The connection is this server's own.  It has these identities alone, and its session gets
        exactly the timeout that it asks for.  Call it right after `client_up`.

        With the timeout 0, the session is a brief one: it takes no log entry, owns no ephemerals,
        and ends with the connection."""
        self.clients.adopt(link, identities)

    def receive_client(self, link: int, data: bytes, now: int) -> bool:
        """Handle bytes from a client.  Replies come with the next `ready`.

        True if the shell should stop reading from this client until it is not `overloaded`.
        """
        self._advance(now)
        return self.clients.receive(link, data, now)

    def set_send_buffer_full(self, link: int, is_full: bool, now: int) -> None:
        """A client stopped reading its replies, or reads them again."""
        self._advance(now)
        self.clients.links.set_send_buffer_full(link, is_full)

    def client_down(self, link: int, now: int) -> None:
        """The connection is closed; not needed for links that were in `closes`."""
        self._advance(now)
        self.clients.down(link)

    def overloaded(self, link: int) -> bool:
        """Whether the shell should still not read from this client; ask in each pass."""
        return self.clients.overloaded(link, self._now)

    def weigh_client(self, link: int) -> int:
        """The memory that a client holds here: its requests, its replies and its watches."""
        found = self.clients.links.by_id.get(link)
        if found is None:
            return 0
        return found.weigh() + self.clients.watches.weigh(link)

    def take_log(self) -> list[LogRecord]:
        """The lines for the operator's log since the last call."""
        return self.clients.log.take()

    def take_audit(self, ending: bool = False) -> list[str]:
        """Lines of the audit log since the last call; none unless `audited` is set.

        `ending`: the server stops, so outstanding writes have an unknown result."""
        audit = self.clients.audit
        if audit is None:
            return []
        if ending:
            audit.log_all_as_unknown()
        lines = audit.lines
        audit.lines = []
        return lines
