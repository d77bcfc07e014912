"""One program in a chain of calls: `python hop.py SERVERS PORT NAME [CLIENT NEXT]`.

It registers as the service NAME. Each request to it makes it call the service NEXT, and ends with
the names of all services behind it. It has nothing of OpenTelemetry but what
docs/guides/programs/calls.md shows, and the instrumentation of its own server.
"""

import contextlib
import sys
from wsgiref.simple_server import WSGIRequestHandler, make_server

import httpx
import requests
from kazoo.client import KazooClient
from opentelemetry.instrumentation.wsgi import OpenTelemetryMiddleware

from zkpy.recipes.calls import Calls
from zkpy.recipes.calls.httpx import ServiceTransport
from zkpy.recipes.calls.requests import ServiceAdapter
from zkpy.recipes.calls.telemetry import Telemetry
from zkpy.recipes.registry import RoundRobin, ServiceConsumer, ServiceInstance, ServiceRegistration

HOST = "127.0.0.1"


class Quiet(WSGIRequestHandler):
    def log_message(self, *ignored):
        """Keep the test's output clean."""


def client_of(kind, calls):
    if kind == "httpx":
        return httpx.Client(transport=ServiceTransport(calls))
    http = requests.Session()
    http.mount("http://", ServiceAdapter(calls))
    return http


def main(servers, port, name, client="", after=""):
    with contextlib.ExitStack() as stack:
        zookeeper = KazooClient(servers)
        zookeeper.start()
        stack.callback(zookeeper.stop)
        if after:
            following = ServiceConsumer(zookeeper, "/services", after, balancer=RoundRobin())
            stack.enter_context(following)
            following.wait(timeout=30)
            http = client_of(client, Calls(following, observers=[Telemetry()]))

        def answer(request, start):
            start("200 OK", [("Content-Type", "text/plain")])
            behind = http.get(f"http://{after}/").text if after else ""
            return [f"{name} {behind}".strip().encode()]

        server = make_server(HOST, int(port), OpenTelemetryMiddleware(answer), handler_class=Quiet)
        instance = ServiceInstance(name, HOST, int(port))
        stack.enter_context(ServiceRegistration(zookeeper, "/services", instance))
        server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
