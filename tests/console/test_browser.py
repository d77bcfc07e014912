"""The console in a real browser, against an ensemble: what an operator does with it."""

import json

import pytest
from kazoo.client import KazooState
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential

from tests.console.browser import Browser, find_browser
from tests.console.ensemble import Consoles
from tests.console.scene import shop
from tests.waiting import until
from zkpy import __version__
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber

pytestmark = [
    pytest.mark.slow,
    pytest.mark.served,
    pytest.mark.skipif(
        find_browser() is None,
        reason="there is no Chromium: apt-get install chromium",
    ),
]
SUPERUSER = make_digest_acl_credential("super", "pw")
ROW = "[role=treeitem]"
FOCUS_ON = "document.activeElement.innerText === '%s'"
HAS_ROW = "!!document.querySelector('[data-path=\"%s\"]')"
NO_DIALOG = "!document.querySelector('dialog')"
HOSTILE = "<img src=x onerror=document.title='caught'>"
TURNED = "invoice\u202efdp.exe"


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory):
    with Consoles(tmp_path_factory.mktemp("console")) as ensemble:
        for each in ensemble.members:
            each.add_settings(f"DigestAuthenticationProvider.superDigest={SUPERUSER}")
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


def test_a_configuration_is_edited_and_rolled_back(page, client):
    first = {"rate": 1, "id": 2**63 + 1}
    publisher = ConfigPublisher(client, "/till", dict)
    publisher.publish(first)
    page.go("#/tree/till")
    page.see("No subscriber with a name")
    with ConfigSubscriber(client, "/till", dict[str, int], name=HOSTILE) as subscriber:
        page.see("1 current", HOSTILE)
        page.click("Edit the values")
        text = page.wait("document.querySelector('textarea')?.value")
        assert json.loads(text) == first
        page.press("a", modifiers=2)
        page.type(text.replace('"rate": 1', '"rate": "fast"'))
        page.click("Compare")
        page.click("Note for the history")
        page.type(HOSTILE)
        page.click("Save")
        page.see("revision 2 is in force", "1 refused", "not an int")
        assert (publisher.at(2).value, publisher.at(2).note) == (first | {"rate": "fast"}, HOSTILE)
        page.click("Changes of revision 2")
        page.see('+   "rate": "fast"')
        page.click("Close")
        page.click("Roll back to revision 1")
        page.see("as revision 3", '-   "rate": "fast"')
        page.click("Roll back")
        page.see("rollback to 1", "1 current")
        assert (subscriber.revision, subscriber.value) == (3, first)
        assert page.run("document.querySelectorAll('main img').length") == 0
    page.see("No subscriber with a name")
    for port in (80, 81):
        publisher.publish({"zkpy:text": f"{HOSTILE}\nlisten {port};\n"})
    page.see("revision 5 is in force")
    page.click("Changes of revision 5")
    page.see("+ listen 81;")
    page.click("Close")
    client.delete("/till", recursive=True)


def test_the_tree_is_browsed_by_keyboard_and_mouse(page):
    page.click("Keys")
    page.click("config", ROW)
    page.see("/config")
    page.press("ArrowRight")
    page.wait(HAS_ROW % "/config/shop")
    visited = page.run("history.length")
    page.press("ArrowDown")
    page.wait("/^. .config.[a-z]+ · Keys · server [1-3]$/.test(document.title)")
    assert page.run("history.length") == visited
    page.press("/")
    page.type("/locks/reports")
    page.press("Enter")
    page.see("held by worker-7, 1 waiting")
    page.press("/")
    page.type("limit")
    page.press("Enter")
    page.click("/app/limits")
    page.see('"owner": "shop"')


def test_both_sides_say_that_they_wait_for_the_server(page):
    page.run("fetch = () => new Promise(() => {})")
    page.go("#/tree/app")
    for side in ("[role=tree]", "article"):
        assert "Looking" in page.run(f"document.querySelector('{side}').textContent")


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
    page.wait(HAS_ROW % "/live/below")
    page.wait("document.querySelector('article .names')?.innerText === 'below'")
    client.delete("/live", recursive=True)
    page.see("There is no such znode")
    client.create("/live", b"third")
    page.see("third")
    page.close()


def test_markup_and_odd_characters_in_znodes_are_text(page, client):
    for name in (HOSTILE, TURNED, " spaced"):
        client.create(f"/names/{name}", HOSTILE.encode())
    page.run("location.hash = '#/tree/names'")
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
    client.sync("/private")
    assert client.get("/private")[0] == b"one\nthree\n"

    page.click("Add child")
    page.type("below")
    page.press("Enter")
    page.wait("document.querySelector('.crumbs')?.innerText === '/private/below'")
    page.see("User ann may do everything")
    client.delete("/private/below")
    page.run("location.hash = '#/tree/private'")
    page.see("one\nthree", "all deleted")

    page.click("Delete")
    page.see("This cannot be undone")
    page.press("Escape")
    page.wait(NO_DIALOG)
    assert client.exists("/private")
    page.click("Delete")
    page.click("Delete it")
    page.see("There is no such znode")
    client.sync("/")
    assert not client.exists("/private")
    log = ensemble.follower.log
    until(lambda: "console: delete '/private' by 'ann'" in log.read_text())
    assert "secret" not in log.read_text()


@pytest.mark.parametrize("blank", ["", " "])
def test_json_is_edited_on_many_lines_and_keeps_its_form(page, client, blank):
    stored = '{"a":_"x, y: z",_"b":_[1,_{}]}'.replace("_", blank)
    path = client.create("/json-", stored.encode(), sequence=True)
    page.run(f"location.hash = '#/tree{path}'")
    page.see('"x, y: z"')
    page.click("Edit")
    text = page.wait("document.querySelector('textarea')?.value")
    assert text == json.dumps(json.loads(stored), indent=2)
    page.press("a", modifiers=2)
    page.type(text.replace("1", "2"))
    for key in ("Tab", "Enter"):
        page.press(key)
    page.see("-     1,\n+     2,\n")
    page.press("Enter")
    assert client.get(path)[0] == stored.encode()
    for key in ("Tab", "Enter"):
        page.press(key)
    page.wait(FOCUS_ON % "Edit")
    client.sync(path)
    assert client.get(path)[0] == stored.replace("1", "2").encode()


def test_a_subtree_is_deleted_after_a_look_at_its_size(page, client):
    client.create(f"/old/{HOSTILE}/a", b"", makepath=True)
    page.run("location.hash = '#/tree/old'")
    page.see("1 child")
    page.click("Delete")
    page.see("This deletes 3 znodes")
    assert page.run(FOCUS_ON % "Cancel")
    client.create("/old/new", b"")
    page.click("Delete 3 znodes")
    page.see("Nothing was deleted")
    page.click("Count again")
    page.click("Delete 4 znodes")
    page.see("There is no such znode")
    page.wait(f"{NO_DIALOG} && document.activeElement.matches('main, article')")
    client.sync("/")
    assert not client.exists("/old")


def test_an_acl_is_edited(page, client):
    client.create("/guarded", b"", acl=[make_acl("world", "anyone", all=True)])
    page.run("location.hash = '#/tree/guarded'")
    page.click("Edit ACL")
    page.wait(FOCUS_ON % "Cancel")
    page.click("change the ACL", "label")
    page.click("Add entry")
    page.type(HOSTILE)
    page.press("Tab")
    page.type("pw")
    page.click("Save")
    page.see("you can no longer change the ACL")
    assert page.run(FOCUS_ON % "Cancel")
    page.click("Save anyway")
    page.see("Anyone may read, write, create, delete\n", f"User {HOSTILE} may read")
    page.wait(FOCUS_ON % "Edit ACL")


def test_folders_instances_sessions_and_leases_go_at_a_follower(page, ensemble):
    leader = ensemble.leader
    leader.etcd("lease/grant", {"ID": 0xABCDEF12, "TTL": 600})
    leader.etcd("kv/put", {"key": b"old/a"})
    leader.consul("kv/old/a")
    leader.consul("agent/service/register", {"Name": "web", "ID": HOSTILE})
    session = leader.consul("session/create")["ID"]
    client = ensemble.add_client(leader.hosts)
    states = []
    client.add_listener(states.append)
    held = f"{client.client_id[0]:#x}"
    for address, opener, verb, result in (
        ("etcd/old/", "Delete folder", "Delete 1 key", "There are no keys here"),
        ("consul/old/", "Delete folder", "Delete 1 key", "There are no keys here"),
        ("services/web", "Deregister", "Deregister it", "This service has no instance"),
        ("sessions/abcdef12", "End lease abcdef12", "End the lease", "No lease fits"),
        (f"sessions/{session}", f"End session {session}", "End the session", "No session fits"),
        (f"sessions/{held}", f"End session {held}", "End the session", "No session fits"),
    ):
        if address.endswith(held):
            log_in(page, "super", "pw")
        page.go(f"#/{address}")
        page.enter(opener)
        page.see(verb)
        assert page.run(FOCUS_ON % "Cancel")
        page.click(verb)
        page.wait(NO_DIALOG)
        page.see(result)
    assert leader.consul("session/list", method="GET") == []
    until(lambda: KazooState.LOST in states)


def test_a_follower_that_is_killed_and_returns_is_shown(browser, ensemble, client):
    victim = ensemble.follower
    page, its = browser.open(ensemble.leader.url), browser.open(victim.url)
    page.see(f"Server {victim.number}\tfollower\t✔ serving")
    page.wait(
        f"document.querySelector('.members').innerText.split('zkpy {__version__}').length == 4"
    )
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
