"""The console in a real browser, against an ensemble: what an operator does with it."""

import json

import pytest
from kazoo.security import make_acl, make_digest_acl

from tests.console.browser import Browser, find_browser
from tests.console.ensemble import Consoles
from tests.console.scene import shop

pytestmark = [
    pytest.mark.slow,
    pytest.mark.served,
    pytest.mark.skipif(
        find_browser() is None,
        reason="there is no Chromium: apt-get install chromium",
    ),
]
ROW = "[role=treeitem]"
HOSTILE = "<img src=x onerror=document.title='caught'>"
TURNED = "invoice\u202efdp.exe"


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory):
    with Consoles(tmp_path_factory.mktemp("console")) as ensemble:
        ensemble.start()
        yield ensemble


@pytest.fixture(scope="module")
def client(ensemble):
    with shop(ensemble.hosts) as clients:
        clients[0].create("/names", b"")
        yield clients[0]


@pytest.fixture(scope="module")
def browser():
    with Browser() as browser:
        yield browser
        assert browser.messages == [], "no page reported an error"


@pytest.fixture
def page(browser, ensemble, client):
    page = browser.open(ensemble.follower.url)
    page.see("live")
    yield page
    page.close()


def log_in(page, user, password):
    page.click("Log in")
    page.type(user)
    page.click("Password")
    page.type(password)
    page.press("Enter")
    page.see(f"Log out {user}")


def test_the_tree_is_browsed_by_keyboard_and_mouse(page):
    page.click("Keys")
    page.click("config", ROW)
    page.see("/config")
    page.press("ArrowRight")
    page.see("shop")
    page.press("ArrowDown")
    page.wait("location.hash.startsWith('#/tree/config/')")
    page.press("/")
    page.type("/locks/reports")
    page.press("Enter")
    page.see("held by worker-7, 1 wait")
    page.press("/")
    page.type("limit")
    page.press("Enter")
    page.click("/app/limits")
    page.see('"owner": "shop"')


def test_what_znodes_are_used_for_is_shown(page):
    page.click("In use")
    page.see("held by worker-7", "2 of 3 in service", "revision 2 is in force", "2 brokers")


def test_changes_appear_as_they_happen(browser, ensemble, client):
    client.create("/live", b"first")
    page = browser.open(f"{ensemble.follower.url}#/tree/live")
    page.see("first")
    client.set("/live", b"second")
    page.see("second", "changed 1 time")
    client.create("/live/below", b"")
    page.see("1 child")
    page.click("live", ROW)
    page.press("ArrowRight")
    page.see("below")
    client.delete("/live", recursive=True)
    page.see("There is no such znode")
    client.create("/live", b"third")
    page.see("third")
    page.close()


def test_markup_and_odd_characters_in_znodes_are_text(page, client):
    for name in (HOSTILE, TURNED, " spaced"):
        client.create(f"/names/{name}", HOSTILE.encode())
    page.run("location.hash = '#/tree/names'")
    page.click("names", ROW)
    page.press("ArrowRight")
    page.see(HOSTILE, "invoiceU+202Efdp.exe", "U+0020spaced")
    page.run(f"location.hash = '#/tree/names/' + encodeURIComponent({json.dumps(HOSTILE)})")
    page.wait(f"document.querySelector('pre.data')?.innerText === {json.dumps(HOSTILE)}")
    assert page.run("document.querySelectorAll('main img').length") == 0
    assert page.run("document.title") != "caught"


def test_a_user_sees_and_edits_what_the_acl_allows(page, ensemble, client):
    acl = [make_digest_acl("ann", "secret", all=True), make_acl("world", "anyone", create=True)]
    client.create("/private", b"one\ntwo\n", acl=acl)
    page.run("location.hash = '#/tree/private'")
    page.see("The ACL of this znode does not allow this")
    log_in(page, "ann", "secret")
    page.see("one\ntwo", "User ann may do everything")
    kept = "JSON.stringify([location.href, document.cookie, localStorage, sessionStorage])"
    assert "secret" not in page.run(kept)

    page.click("Edit")
    page.click("Data of /private")
    page.press("a", modifiers=2)
    page.type("one\nthree\n")
    client.add_auth("digest", "ann:secret")
    client.set("/private", b"zero\none\ntwo\n")
    page.see("Another client has changed it")
    assert page.run("dispatchEvent(new Event('beforeunload', { cancelable: true }))") is False
    page.click("Compare")
    page.see("This replaces version 0", "- two", "+ three")
    page.click("Save")
    page.see(
        "Another client changed this znode", "Their change", "+ zero", "Your change", "+ three"
    )
    assert client.get("/private")[0] == b"zero\none\ntwo\n"

    page.click("Edit yours")
    page.click("Compare")
    page.click("Save")
    page.see("version 2")
    assert client.get("/private")[0] == b"one\nthree\n"

    page.click("Add child")
    page.type("below")
    page.press("Enter")
    page.wait("document.querySelector('.crumbs')?.innerText === '/private/below'")
    page.see("User ann may do everything")
    client.delete("/private/below")
    page.run("location.hash = '#/tree/private'")
    page.see("one\nthree")

    page.click("Delete")
    page.see("It cannot be brought back")
    page.press("Escape")
    page.wait("!document.querySelector('dialog')")
    assert client.exists("/private")
    page.click("Delete")
    page.click("Delete it")
    page.see("There is no such znode")
    assert not client.exists("/private")
    log = ensemble.follower.log.read_text()
    assert "console: delete '/private' by 'ann'" in log and "secret" not in log


def test_json_is_compared_value_by_value(page):
    page.run("location.hash = '#/tree/app/limits'")
    page.click("Edit")
    page.click("Data of /app/limits")
    page.press("a", modifiers=2)
    page.type('{"owner": "shop", "limits": {"orders": 300, "mails": 50}, "open": true}')
    page.click("Compare")
    page.see('-     "orders": 200,\n+     "orders": 300,\n')


def test_a_follower_that_is_killed_and_returns_is_shown(browser, ensemble, client):
    victim = ensemble.follower
    page, its = browser.open(ensemble.leader.url), browser.open(victim.url)
    page.see(f"Server {victim.number}\tfollower\t✔ serving")
    its.see("live")
    victim.end()
    page.see(f"Server {victim.number} does not answer", "One more failure stops all writes")
    its.see("This server has not answered since")
    victim.start()
    page.see(f"Server {victim.number}\tfollower\t✔ serving")
    its.see("live")
    page.close()
    its.close()


def test_why_the_last_leader_lost_its_role_is_shown(browser, ensemble, client):
    page, old = browser.open(ensemble.follower.url), ensemble.leader
    page.see("live")
    old.end()
    page.see(f"followed server {old.number} until", "the link to the leader was closed")
    old.start()
    old.until_serving()
    page.close()
