"""Each client calls services by name."""

import asyncio
import contextlib
import copy
import pickle
import ssl

import pytest

from tests.recipes.calls.clients import CLIENTS, Aiohttp, AsyncHttpx
from tests.recipes.calls.sites import consumer_of, show, sites
from tests.server.authority import Authority
from zkpy.recipes.calls import (
    CallFailedError,
    Calls,
    FailBack,
    FailCache,
    FailFast,
    FailOver,
    options,
)
from zkpy.recipes.registry import Access, NoInstanceError, NotAdmittedError, ServiceRules


@pytest.fixture(params=CLIENTS, ids=lambda kind: kind.__name__.lower())
def connect(request):
    with contextlib.ExitStack() as stack:

        def connect(calls, **settings):
            return stack.enter_context(contextlib.closing(request.param(calls, **settings)))

        yield connect


@pytest.fixture
def three():
    with sites("a", "b", "c") as made:
        yield made


def calls_to(found, **settings):
    return Calls(consumer_of(*[each.instance for each in found]), **settings)


def test_calls_go_to_the_instances_in_turn(connect, three):
    http = connect(calls_to(three))
    found = [http.request("GET", "http://orders/items/%C3%A9?full=1&x=%26") for _ in range(6)]
    assert "".join(each.text for each in found) == "abcabc"
    assert found[0].url == "http://orders/items/%C3%A9?full=1&x=%26"
    asked, again = three[0].requests
    assert (asked.path, asked.headers["Host"]) == ("/items/%C3%A9?full=1&x=%26", "orders")
    assert again.connection is asked.connection


def test_dead_instance_is_seen_by_no_caller(connect, three):
    http = connect(calls_to(three))
    three[1].close()
    found = [http.request("POST", "http://orders/", b"new").text for _ in range(9)]
    assert found.count("a") + found.count("c") == 9
    assert all(each.content == b"new" for each in three[0].requests)


def test_failing_instance_is_seen_by_no_reader(connect, three):
    http = connect(calls_to(three))
    three[0].status = 503
    three[1].cuts = True
    assert [http.request("GET", "http://orders/").text for _ in range(4)] == ["c"] * 4
    assert [len(each.requests) for each in three] == [2, 2, 4]


def test_connections_to_many_instances_are_kept(connect):
    with sites(*[f"site-{n}" for n in range(12)]) as found:
        http = connect(calls_to(found))
        for _ in range(24):
            http.request("GET", "http://orders/")
        assert [len({each.connection for each in one.requests}) for one in found] == [1] * 12


def test_dropped_answers_keep_their_connection(connect, three):
    http = connect(calls_to(three[:2]))
    three[0].status = 503
    assert [http.request("GET", "http://orders/").text for _ in range(4)] == ["b"] * 4
    assert len({each.connection for each in three[0].requests}) == 1
    assert len(three[0].requests) == 2


def test_write_that_may_have_happened_is_not_repeated(connect, three):
    http = connect(calls_to(three))
    three[0].cuts = True
    with pytest.raises(http.broken):
        http.request("POST", "http://orders/", b"new")
    assert [len(each.requests) for each in three] == [1, 0, 0]


def test_call_that_must_not_happen_twice_is_not_repeated(connect, three):
    """aiohttp would repeat it by itself."""
    http = connect(calls_to(three))
    three[0].cuts = True
    with options(idempotent=False), pytest.raises((http.error, http.broken)):
        http.request("PUT", "http://orders/", b"new")
    assert [len(each.requests) for each in three] == [1, 0, 0]


def test_hanging_instance_costs_one_timeout(connect, three):
    http = connect(calls_to(three), timeout=0.6)  # enough for the next one
    three[0].answers.clear()
    assert http.request("GET", "http://orders/").text == "b"
    three[0].answers.set()


@pytest.mark.parametrize("kind", [AsyncHttpx, Aiohttp], ids=lambda kind: kind.__name__.lower())
def test_cancelled_call_ends_and_blames_no_instance(kind, three):
    calls = calls_to(three[:1])
    consumer = calls._services["orders"].consumer
    three[0].answers.clear()

    async def cancel():
        task = asyncio.create_task(http.send("GET", "http://orders/", None))
        await asyncio.to_thread(three[0].asked.wait, 10)
        assert consumer._chooser.active == {"a": 1}
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    with contextlib.closing(kind(calls)) as http:
        http.run(cancel())
    assert consumer._chooser.active == {}
    assert consumer._chooser._ejection.is_idle


def test_other_hosts_are_called_as_usual(connect, three):
    http = connect(calls_to(three[:1]))
    port = three[1].instance.port
    assert http.request("GET", f"http://127.0.0.1:{port}/x").text == "b"
    assert three[1].requests[0].headers["Host"] == f"127.0.0.1:{port}"


def test_no_instance_is_an_error_of_the_client_too(connect, three):
    calls = calls_to(three[:1])
    consumer = calls._services["orders"].consumer
    http = connect(calls)
    consumer._no_rules = ServiceRules(consumers=Access(allow=["shop"]))
    with pytest.raises(http.error, match="orders: its rules do not admit") as found:
        http.request("GET", "http://orders/")
    assert isinstance(found.value, NotAdmittedError)
    consumer._no_rules = ServiceRules()
    show(consumer, three[0].instance.put_in_service(False))
    with pytest.raises(http.error, match="orders: 1 registered, 0 in service") as found:
        http.request("GET", "http://orders/")
    assert isinstance(found.value, NoInstanceError)
    for each in copy.copy(found.value), pickle.loads(pickle.dumps(found.value)):
        assert (type(each), str(each)) == (type(found.value), str(found.value))


def test_strategy_of_a_block_holds_for_its_calls(connect, three):
    http = connect(calls_to(three))
    three[0].status = three[1].status = 503
    with options(FailFast()):
        assert http.request("GET", "http://orders/").status == 503
    with options(FailOver(retries=1)):
        assert http.request("GET", "http://orders/").text == "c"
    three[2].status = 503
    with options(FailBack()), pytest.raises(CallFailedError, match="status 503"):
        http.request("POST", "http://orders/")
    for each in three:
        each.close()
    http = connect(calls_to(three))  # without idle connections, which might take the request
    with options(FailBack()), pytest.raises(CallFailedError) as found:
        http.request("POST", "http://orders/")
    assert not found.value.was_sent


def test_body_of_a_generator_is_sent_once(connect, three):
    http = connect(calls_to(three))
    three[0].status = 503
    assert http.request("PUT", "http://orders/", (each for each in (b"one", b"two"))).status == 503
    three[1].close()
    assert http.request("PUT", "http://orders/", (each for each in (b"one", b"two"))).text == "c"
    assert three[2].requests[0].content == b"onetwo"


def test_instance_with_a_base_path(connect):
    with sites("a", uri="http://{address}:{port}/shop") as (one,):
        http = connect(calls_to([one]))
        one.status, one.headers = 302, {"Location": "/shop/login"}
        found = http.request("GET", "http://orders/items?id=7")
        assert one.requests[0].path == "/shop/items?id=7"
        # aiohttp has no way to change the headers of an answer.
        expected = "/shop/login" if isinstance(http, Aiohttp) else "/login"
        assert found.headers["Location"] == expected


@pytest.mark.parametrize(
    ("host", "by_address", "is_trusted"),
    [("orders", False, True), ("orders", True, False), ("localhost", True, True)],
)
def test_certificate_has_the_name_of_the_service(connect, tmp_path, host, by_address, is_trusted):
    authority = Authority(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority.issue(hosts=(host,)).save("site"))
    with sites("a", tls=tls, address="localhost") as found:
        http = connect(calls_to(found, tls_by_address=by_address), ca=authority.path)
        if is_trusted:
            assert http.request("GET", "https://orders/").text == "a"
            assert found[0].requests[0].headers["Host"] == "orders"
        else:
            with pytest.raises(http.error, match=r"(?i)certificate|mismatch"):
                http.request("GET", "https://orders/")


def test_deadline_bounds_attempts(connect, three):
    http = connect(calls_to(three[:1]))
    three[0].answers.clear()
    with options(FailCache(deadline=0.2)), pytest.raises(http.timed_out):
        http.request("GET", "http://orders/", timeout=None)
    three[0].answers.set()
