"""One client's way to the server, with its faults."""

import collections
import itertools
import select
import struct
from functools import partial

from kazoo.client import KazooClient
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.retry import KazooRetry

from zkpy.wire.codes import OpCode

T = 12
"""The timeout of sessions.  The server's clock stands still, so only `expire` ends a session."""
Request = collections.namedtuple("Request", "time xid type frame")
_numbers = itertools.count(10**6)


class Network:
    """It passes requests on at once, unless it `is_silent`.  Its client is not started yet, and
    tries to connect once a second."""

    def __init__(self, clock, server):
        self.clock, self.server, self.link = clock, server, None
        self.refuses = self.is_silent = self.is_read_only = False
        self.errors = {}
        """The type of a request -> the error that answers it."""
        self.seen, self.held = [], collections.deque()
        self._faults, self._session = [], None
        retry = KazooRetry(-1, delay=1, backoff=1, max_jitter=0, sleep_func=clock.sleep)
        self.client = KazooClient(timeout=T, handler=Handler(self), connection_retry=retry)

    def times_of(self, kind):
        return [each.time for each in self.seen if each.type == kind]

    def before(self, kind, do, *, loses=None, skip=0):
        """At the next request of that type, call `do`.  With `loses`, the connection breaks first,
        and the "request" or its "answer" is lost."""
        self._faults.append((kind, len(self.times_of(kind)) + skip, do, loses))

    def pass_one(self):
        request = self.held.popleft()
        if error := self.errors.get(request.type):
            self.link.take(struct.pack(">iiqi", 16, request.xid, 0, error.code))
        else:
            self.link.forward(request.frame)

    def flow(self):
        self.is_silent = self.refuses = False
        while self.held:
            self.pass_one()

    def cut(self, *, refuses=False):
        self.link.close()
        self.held.clear()
        self.refuses = refuses

    def expire(self):
        self.cut(refuses=self.refuses)
        self.server.connect(**self._session).ask(OpCode.CLOSE_SESSION)

    def close(self):
        self.flow()
        self.client.stop()
        self.client._connection.connection_stopped.wait()
        self.client.close()

    def greet(self, answer):
        session, password = struct.unpack_from(">q4x16s", answer, 12)
        self._session = {"session_id": session, "password": password}
        return answer[:-1] + bytes([self.is_read_only])

    def receive(self, frame):
        request = Request(self.clock.time, *struct.unpack_from(">ii", frame, 4), frame)
        place = request.type, len(self.times_of(request.type))
        self.seen.append(request)
        self.held.append(request)
        for do, loses in [each[2:] for each in self._faults if each[:2] == place]:
            if loses:
                self.link.is_cut = True
                if loses == "answer":
                    self.pass_one()
                self.cut()
            do()
        if self.held and not self.is_silent:
            self.pass_one()


class Link:
    """The client's socket.  As with TLS, a read takes in all that has arrived, and `select` knows
    nothing of the rest."""

    def __init__(self, network, address):
        self._address = address
        self._network, self._server, self._number = network, network.server, next(_numbers)
        self._data = bytearray()
        self._is_new = True
        self.is_readable = self.is_cut = False
        self._server.clients[self._number] = self
        self._server.replica.client_up(self._number, "127.0.0.1:1", self._server.now)

    def forward(self, frame):
        self._server.replica.receive_client(self._number, frame, self._server.now)
        self._server.run()

    def take(self, data):
        if not self.is_cut:
            self._data += self._network.greet(data) if self._is_new else data
            self._is_new, self.is_readable = False, True

    def send(self, message):
        if self.is_cut:
            raise BrokenPipeError
        if not self._is_new:
            self._network.receive(bytes(message))
        elif not self._network.is_silent:
            self.forward(bytes(message))
        return len(message)

    def sendall(self, isro):
        self._data += b"ro" if self._network.is_read_only else b"rw"

    def recv(self, size):
        data, self._data = self._data[:size], self._data[size:]
        self.is_readable = self.is_cut
        return bytes(data)

    def pending(self):
        return len(self._data)

    def getpeername(self):
        return self._address

    def setblocking(self, blocks):
        """It never blocks."""

    def close(self):
        self.is_cut = self.is_readable = True
        if self._server.clients.pop(self._number, None) and self._number not in self._server.closed:
            self._server.replica.client_down(self._number, self._server.now)


class Handler(SequentialThreadingHandler):
    def __init__(self, network):
        self._network, clock = network, network.clock
        self.sleep_func, self.spawn = clock.sleep, clock.spawn
        self.queue_impl, self.event_object = clock.Queue, clock.Event
        super().__init__()

    def async_result(self):
        result = super().async_result()
        result._condition.wait = partial(self._network.clock.until, result.ready)
        return result

    def select(self, readers, writers, errors, timeout):
        def readable():
            return [each for each in readers if is_readable(each)]

        if not writers and not any(map(is_link, readable())):
            self._network.clock.until(readable, timeout)
        return readable(), writers, []

    def create_connection(self, address, timeout, **options):
        if self._network.refuses:
            raise ConnectionRefusedError
        link = Link(self._network, address)
        if options:  # Without options, kazoo only asks whether the server is read-only.
            self._network.link = link
            self._network.held.clear()
        return link


def is_link(socket):
    return isinstance(socket, Link)


def is_readable(socket):
    return socket.is_readable if is_link(socket) else select.select([socket], [], [], 0)[0]
