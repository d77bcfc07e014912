"""Where the requests for an instance go."""

import pytest

from zkpy.recipes.calls.target import NotHttpError, Target, target_of
from zkpy.recipes.registry import ServiceInstance


def target(scheme="http", port=80, ssl_port=None, **settings):
    settings = {"address": "10.0.0.5", "port": port, "ssl_port": ssl_port, **settings}
    return target_of(ServiceInstance("orders", id="a", **settings), scheme)


def test_url_chooses_between_the_ports_of_an_instance():
    assert target("http", 8080, 8443) == Target("http", "10.0.0.5", 8080)
    assert target("https", 8080, 8443) == Target("https", "10.0.0.5", 8443)


def test_address_of_ipv6_has_brackets_in_a_url():
    assert target("http", 8080, address="::1").url == "http://[::1]:8080"
    found = target("http", address="::1", uri="http://[{address}]:{port}/shop")
    assert (found.host, found.url) == ("::1", "http://[::1]:80/shop")


def test_instance_without_a_uri_takes_requests_at_its_port():
    assert target("http", 8080, uri=None) == Target("http", "10.0.0.5", 8080)


def test_https_never_becomes_http():
    assert target("https", 8080) == Target("https", "10.0.0.5", 8080)
    assert target("http", None, 8443) == Target("https", "10.0.0.5", 8443)
    assert target("https", uri="http://{address}:{port}/shop").scheme == "https"


def test_uri_of_an_instance_has_its_base_path():
    found = target("http", 8080, uri="{scheme}://{address}:{port}/shop/")
    assert found == Target("http", "10.0.0.5", 8080, "/shop")
    assert target("http", uri="https://api.example.org/v1") == Target(
        "https", "api.example.org", 443, "/v1"
    )


def test_redirect_below_the_base_path_leads_back_through_the_service():
    found = Target("http", "10.0.0.5", 8080, "/shop")
    assert found.place("/shop/login?next=/") == "/login?next=/"
    for other in ("/shopping", "/login", "http://10.0.0.5:8080/shop/login", "login", "//x/shop/"):
        assert found.place(other) == other
    assert Target("http", "10.0.0.5", 8080).place("//shop/x") == "//shop/x"


@pytest.mark.parametrize(
    ("location", "placed"),
    [
        ("http://Orders/shop/login", "http://Orders/login"),
        ("//orders/shop/login?next=/shop/", "//orders/login?next=/shop/"),
        ("http://stock/shop/login", "http://stock/shop/login"),
        ("http://orders:81/shop/login", "http://orders:81/shop/login"),
        ("/shop//stock/login", "//orders//stock/login"),
    ],
)
def test_redirect_keeps_its_host(location, placed):
    assert Target("http", "10.0.0.5", 8080, "/shop").place(location, "orders") == placed


@pytest.mark.parametrize(
    "settings",
    [
        {"uri": "dubbo://{address}:{port}"},
        {"uri": "http://{address}:{unknown}"},
        {"port": None},
        {"address": None},
        {"address": "10.0.0.5:8080"},
        {"address": "http://10.0.0.5"},
        {"address": "[::1]"},
        {"address": "a..b"},
    ],
    ids=str,
)
def test_instance_without_http_is_refused(settings):
    """The call then goes to another one. The clients' own errors would reach the caller."""
    with pytest.raises(NotHttpError, match="orders: instance a"):
        target(**settings)
