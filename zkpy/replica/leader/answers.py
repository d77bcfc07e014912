"""Takes the leader's answers that need no log entry to the member that has asked."""

from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.requests import Requests
from zkpy.wire import forwarding
from zkpy.wire.codes import ErrorCode
from zkpy.wire.txn import TxnHeader
from zkpy.zab.zab import Zab


class Answers:
    """The leader's own clients get their answers by a call."""

    def __init__(self, zab: Zab, requests: Requests, handshakes: Handshakes) -> None:
        self._server_id = zab.me
        self._zab = zab
        self._requests = requests
        self._handshakes = handshakes

    def refused(self, header: TxnHeader, code: ErrorCode) -> None:
        """The answer promises nothing about the state, so even a deposed leader may give it."""
        if header.origin == self._server_id:
            self._requests.refused(header.number, code)
        else:
            self.send(header.origin, forwarding.Refused(header.number, code))

    def synced(self, server: int, number: int, barrier: int) -> None:
        if server == self._server_id:
            self._requests.synced(number, barrier)
        else:
            self.send(server, forwarding.Synced(number, barrier))

    def revalidated(self, server: int, request: forwarding.Revalidate, timeout_ms: int) -> None:
        if server == self._server_id:
            self._handshakes.revalidated(request.link, request.session, timeout_ms)
        else:
            self.send(server, forwarding.Revalidated(request.link, request.session, timeout_ms))

    def send(self, server: int, message: forwarding.Message) -> None:
        self._zab.send(server, forwarding.encode(message))
