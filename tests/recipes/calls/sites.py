"""Instances with small HTTP servers in this process, and consumers that know them without a
registry."""

import contextlib
import http.server
import select
import socket
import threading
from email.message import Message

import attrs
from kazoo.client import KazooClient

from zkpy.recipes.registry import RoundRobin, ServiceConsumer, ServiceInstance


@attrs.frozen(eq=False)
class Request:
    method: str
    path: str
    headers: Message
    content: bytes
    connection: socket.socket


class Site:
    """One instance: what it does with its next requests, and the requests that it got."""

    def __init__(self, name, tls=None, address="127.0.0.1", **settings):
        self.status, self.headers, self.body = 200, {}, name.encode()
        self.cuts = False
        """Whether it closes the connection after the request instead of an answer."""
        self.answers = threading.Event()
        """It hangs while this is not set."""
        self.answers.set()
        self.asked = threading.Event()
        """Set with its first request."""
        self.requests = []
        self.on_request = lambda request: None
        """Called with each request, before the answer."""
        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler_of(self))
        self._server.daemon_threads = True
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        port = self._server.server_address[1]
        ports = {"port": port} if tls is None else {"ssl_port": port}
        self.instance = ServiceInstance(
            "orders", address, id=name, registered_at=1, **ports, **settings
        )
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self._thread.start()

    def refuse(self):
        """Close the present connection after the answer, and refuse others."""
        self.headers = {**self.headers, "Connection": "close"}
        self._server.shutdown()
        self._server.socket.close()

    def close(self):
        """End all connections, and refuse others."""
        if self._thread.is_alive():
            self.answers.set()
            self._server.shutdown()
            self._thread.join()
        self._server.server_close()
        for each in {request.connection for request in self.requests}:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)


def handler_of(site):
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def log_message(self, *ignored):
            """Keep the test's output clean."""

        def handle(self):
            with contextlib.suppress(ConnectionError):
                super().handle()

        def handle_any(self):
            # One handler serves all requests of a connection.
            site.requests.append(
                Request(self.command, self.path, self.headers, self.read_body(), self.connection)
            )
            site.on_request(site.requests[-1])
            site.asked.set()
            site.answers.wait(10)
            if site.cuts:
                self.close_connection = True
                return
            self.send_response(site.status)
            for name, value in site.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(site.body)))
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else site.body)

        def do_CONNECT(self):
            """Be a proxy's tunnel to a port of this machine."""
            site.requests.append(Request("CONNECT", self.path, self.headers, b"", self.connection))
            self.close_connection = True
            port = int(self.path.rpartition(":")[2])
            with socket.create_connection(("127.0.0.1", port)) as far:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                other = {far: self.connection, self.connection: far}
                while True:
                    source = select.select(other, [], [])[0][0]
                    if not (data := source.recv(65_536)):
                        return
                    other[source].sendall(data)

        def read_body(self):
            if self.headers.get("Transfer-Encoding") != "chunked":
                return self.rfile.read(int(self.headers.get("Content-Length", 0)))
            found = b""
            while size := int(self.rfile.readline(), 16):
                found += self.rfile.read(size)
                self.rfile.readline()
            self.rfile.readline()
            return found

        do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = handle_any

    return Handler


@contextlib.contextmanager
def sites(*names, **settings):
    with contextlib.ExitStack() as stack:
        made = []
        for name in names:
            made.append(Site(name, **settings))
            stack.callback(made[-1].close)
        yield made


def consumer_of(*instances, kind=ServiceConsumer, **settings):
    """A consumer that takes turns among these instances. Its client never connects."""
    settings = {"balancer": RoundRobin(), **settings}
    consumer = kind(KazooClient(), "/services", instances[0].name, **settings)
    consumer.config.was_read = True
    show(consumer, *instances)
    return consumer


def show(consumer, *instances):
    """Replace the instances that the consumer knows."""
    present = {each.id: each for each in instances}
    consumer.view._deal(lambda: consumer.view._view.observe(0, present))
    assert consumer.view.instances == present
