"""The examples of docs/guides/programs/calls.md, run from top to bottom against real instances."""

import contextlib
import json
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from tests.recipes.calls.sites import sites
from tests.recipes.test_docs import EXAMPLE, ROOT
from zkpy.recipes.registry import ServiceInstance, ServiceRegistration


@pytest.fixture
def greeter():
    """The port of a gRPC server."""

    def greet(request, context):
        return b"Hello " + request

    server = grpc.server(ThreadPoolExecutor(1))
    handlers = {"SayHello": grpc.unary_unary_rpc_method_handler(greet)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Greeter", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield port
    server.stop(None).wait()


def test_examples_of_the_page_run(connect, root, greeter):
    client = connect()
    client.ensure_path(root)
    client.chroot = root
    page = ROOT / "docs/guides/programs/calls.md"
    with sites("a", "b") as found, contextlib.ExitStack() as stack:
        grpc_instance = ServiceInstance("greeter", "127.0.0.1", greeter)
        for each in [grpc_instance, *[each.instance for each in found]]:
            stack.enter_context(ServiceRegistration(client, "/services", each))
        for each in found:
            each.body = b'{"id": 7}'
        names = {"__name__": "example", "client": client}
        for example in EXAMPLE.findall(page.read_text(encoding="utf-8")):
            exec(compile(example, str(page), "exec"), names)
        posted = [each for one in found for each in one.requests if each.method == "POST"]
        assert sorted(json.loads(each.content)["id"] for each in posted) == [8]
        names["http"].close()
        for channel in names["channels"].values():
            channel.close()
        for consumer in (names["orders"], names["greeter"]):
            consumer.stop()
