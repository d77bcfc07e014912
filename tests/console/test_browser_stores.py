"""etcd's and Consul's parts of the console in a real browser."""

import json

import pytest

from tests.console.browser import Browser
from tests.console.ensemble import ConsoleServer
from tests.console.test_browser import FOCUS_ON, HAS_ROW, HOSTILE, ROW, log_in, pytestmark
from zkpy.testing.realserver import free_ports, opens_session

__all__ = ["pytestmark"]
TOO_WIDE = """[...document.querySelectorAll('html, .wide')]
  .filter(each => each.scrollWidth > each.clientWidth).map(each => each.innerText)"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = ConsoleServer(1, tmp_path_factory.mktemp("stores"), free_ports(3))
    server.write_files("")
    server.start()
    try:
        server.until(lambda _: opens_session(server.client_port))
        yield server.url, server.etcd, server.consul
    finally:
        server.end()


@pytest.fixture(scope="module")
def browser():
    with Browser() as browser:
        yield browser
        assert browser.messages == [], "no page reported an error"


def test_a_key_is_found_edited_and_compared_with_its_past(browser, server):
    url, etcd, _ = server
    odd = b"/odd ?%#\xff/" + HOSTILE.encode()
    etcd("kv/put", {"key": odd, "value": b"one"})
    page = browser.open(f"{url}#/etcd/?find=odd")
    page.click("onerror", "[role=status] a")
    page.see("one", "at revision 2", "odd ?%#0xFF/")
    shared = page.run("location.href")
    page.close()

    page = browser.open(shared)
    page.click("Edit")
    page.type(" and mine")
    etcd("kv/put", {"key": odd, "value": b"two"})
    page.see("Another client has changed it: revision 3")
    page.click("Compare")
    page.click("Save")
    page.click("Edit yours")
    page.click("Compare")
    page.click("Save")
    page.see("Revision 4", "- two", "and mine", "Revision 2", "The key was created")
    assert page.run("document.querySelectorAll('main img').length") == 0
    page.close()


def test_consuls_keys_are_browsed_by_keyboard_and_change_live(browser, server):
    url, _, consul = server
    consul("kv/shop/colour", b"red")
    page = browser.open(f"{url}#/consul/")
    page.click("shop/", ROW)
    page.wait(HAS_ROW % "shop/colour")
    page.press("ArrowDown")
    page.see("red")
    consul("kv/shop/colour", b"green")
    consul("kv/shop/size", b"9")
    page.see("green", "size")
    page.click("Delete")
    page.wait(FOCUS_ON % "Cancel")
    page.press("Enter")
    page.wait(FOCUS_ON % "Delete")
    assert consul("kv/shop/colour?raw", method="GET") == "green"
    page.press("Enter")
    page.click("Delete it")
    page.see("There is no such key")
    page.close()


def test_a_failing_service_is_shown_with_its_output_until_it_heals(browser, server):
    url, _, consul = server
    consul("agent/service/register", {"Name": "web", "Tags": [HOSTILE], "Check": {"TTL": "1h"}})
    consul("agent/check/update/service:web", {"Status": "critical", "Output": HOSTILE})
    page = browser.open(url)
    page.see("1 health check is critical", "Requests per second")
    page.click("1 check")
    page.see("web\t✖ critical\t1\t")
    page.click("web")
    page.wait(f"document.querySelector('pre.data')?.innerText === {json.dumps(HOSTILE)}")
    consul("agent/check/pass/service:web", b"")
    page.see("1 instance: 1 passing")
    page.close()


def test_every_page_fits_a_phone(browser, server):
    url, etcd, consul = server
    long = "a-very-long-name-" * 5
    consul("agent/service/register", {"Name": long, "Tags": [long], "Check": {"TTL": "1h"}})
    consul("session/create", {"Name": long})
    etcd("lease/grant", {"ID": 7, "TTL": 600})
    etcd("kv/put", {"key": f"{long}/7".encode(), "lease": 7})
    page = browser.open(url, width=375)
    for address, *texts in (
        ("", "in critical state"),
        ("services/", long),
        (f"services/{long}", "Deregister"),
        ("sessions/", f"{long}/7", "its locks are released", "this console"),
        (f"etcd/{long}/", "Delete folder"),
    ):
        page.go(f"#/{address}")
        page.see(*texts)
        assert page.run(TOO_WIDE) == [], address
    rows = "[...document.querySelectorAll('nav a')].map(each => each.offsetTop)"
    assert len(set(page.run(rows))) == 1
    assert page.run("document.querySelector('header').offsetHeight") < 90, "it has two rows"
    page.close()


def test_a_user_of_etcd_logs_in_and_sees_only_the_own_keys(browser, server):
    """It comes last, because it switches etcd's users on."""
    url, etcd, _ = server
    for name in ("root", "ann"):
        etcd("kv/put", {"key": f"of-{name}/a".encode()})
        etcd("auth/user/add", {"name": name, "password": "pw"})
        etcd("auth/role/add", {"name": name})
        etcd("auth/user/grant", {"user": name, "role": name})
    etcd("auth/role/grant", {"name": "ann", "perm": {"key": b"of-ann/", "range_end": b"of-ann0"}})
    etcd("auth/enable", {})
    page = browser.open(f"{url}#/etcd/")
    page.see("etcd's users are switched on")
    log_in(page, "ann", "pw")
    page.see("of-ann/")
    assert "of-root" not in page.text
    page.click("Log out")
    page.see("etcd's users are switched on")
    assert "of-ann" not in page.text
    page.close()
