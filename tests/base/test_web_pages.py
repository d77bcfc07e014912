"""Which requests the guard against web pages lets in."""

import socket

import pytest

from zkpy.base import web_pages
from zkpy.base.web import Request
from zkpy.base.web_pages import names_foreign_host

CHROME = {"user-agent": "Mozilla/5.0 (X11; Linux x86_64)", "accept-language": "en-US"}


def is_refused(host, headers=CHROME, names=()):
    return names_foreign_host(Request("GET", "/", {"host": host, **headers}, True), names)


@pytest.mark.parametrize(
    ("headers", "refused"),
    [
        ({}, False),
        ({"user-agent": "Go-http-client/1.1"}, False),
        ({"user-agent": "node", "accept-language": "*", "sec-fetch-mode": "cors"}, False),
        (CHROME, True),
        ({"user-agent": "node", "accept-language": "*"}, True),
        ({"user-agent": "curl/8", "accept-language": ""}, True),
        ({"accept-language": "*", "sec-fetch-mode": "cors", "sec-fetch-site": "same-origin"}, True),
        ({"origin": "http://page.example"}, True),
    ],
)
def test_only_browsers_are_refused_under_a_foreign_name(headers, refused):
    assert is_refused("page.example:8080", headers) is refused


@pytest.mark.parametrize(
    ("host", "refused"),
    [
        *[(host, False) for host in ("box", "Box.Corp.Example.:80", "box.lan", "a.service.consul")],
        *[(host, False) for host in ("[::1]:80", "10.0.0.1", "proxy.example", "a.b.home.example")],
        *[(host, True) for host in ("box.page.example", "other.lan", "myhome.example", "a b")],
        *[(host, True) for host in ("box.box", "box.app", "box.search")],
    ],
)
def test_a_browser_may_use_the_names_of_this_server(host, refused, tmp_path, monkeypatch):
    (tmp_path / "hosts").write_text("10.0.0.1 box.corp.example box app\n0.0.0.0 page.example\n")
    (tmp_path / "resolv.conf").write_text("search lan  # page.example\n")
    monkeypatch.setattr(web_pages, "_NAME_FILES", [tmp_path / "hosts", tmp_path / "resolv.conf"])
    monkeypatch.setattr(socket, "gethostname", lambda: "box")
    assert is_refused(host, names=("proxy.example", "*.home.example")) is refused


@pytest.mark.parametrize(
    ("host", "refused"),
    [
        *[(host, False) for host in ("", "box", "box.corp.example", "box.lan")],
        *[(host, True) for host in ("box.page.example", "box.rotate", "myproxy.example")],
    ],
)
def test_a_name_is_this_machines_only_as_its_files_say(host, refused, tmp_path, monkeypatch):
    (tmp_path / "hosts").write_text("0.0.0.0 box.page.example\n")
    (tmp_path / "resolv.conf").write_text("\n# a comment\noptions rotate\ndomain lan\n")
    monkeypatch.setattr(web_pages, "_NAME_FILES", [tmp_path / "hosts", tmp_path / "resolv.conf"])
    monkeypatch.setattr(socket, "gethostname", lambda: "box.corp.example")
    assert is_refused(host, names=("proxy.example",)) is refused
