"""Clients that use up the file descriptors take none from the disk and the other members."""

import contextlib
import resource
import socket
import sys
import threading

import pytest

from tests.recipes.faults import until
from tests.server.processes import LIMIT_S, Members
from tests.simulator.malformed_input import CONNECT
from zkpy.server.descriptors import MACOS_OPEN_MAX, raise_limit, share_for_clients
from zkpy.wire.client import encode_frame

pytestmark = pytest.mark.served

OPEN_FILES_MAX = 160


@pytest.fixture
def members(tmp_path):
    """Each log file holds 64 kB."""
    made = Members(tmp_path, 3, more="maxClientCnxns=0\npreAllocSize=64")
    for each in made.all:
        each.open_files_max = OPEN_FILES_MAX
    try:
        made.start()
        yield made
    finally:
        made.end()


def fill(member, stack):
    """Open sessions until the server refuses one; how many it took."""
    for taken in range(OPEN_FILES_MAX):
        opened = stack.enter_context(socket.create_connection(("127.0.0.1", member.client_port)))
        opened.settimeout(LIMIT_S)
        try:
            opened.sendall(encode_frame(CONNECT.encode()))
            if not opened.recv(1):
                return taken
        except ConnectionError:
            return taken
    raise AssertionError("the server takes as many clients as it may open files")


@contextlib.contextmanager
def knocking(members):
    """Clients that are refused come again at once, and take each descriptor that is closed."""
    ended = threading.Event()

    def knock(port):
        while not ended.is_set():
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as one:
                one.settimeout(LIMIT_S)
                one.sendall(encode_frame(CONNECT.encode()))
                one.recv(1)

    threads = [threading.Thread(target=knock, args=(each.client_port,)) for each in members.all]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        ended.set()
        for thread in threads:
            thread.join(LIMIT_S)


def test_members_go_on_writing_while_clients_use_up_the_descriptors(members):
    client = members.connect(members.hosts)
    with contextlib.ExitStack() as stack:
        counts = [fill(each, stack) for each in members.all]
        assert min(counts) > 30
        with knocking(members):
            for number in range(50):
                client.create(f"/{number}", bytes(10_000))
        for each in members.all:
            until(lambda: len(list(each.data.glob("gen-*/log.*"))) > 3)  # noqa: B023
            lines = [line for line in each.lines if "refusing new clients" in line]
            assert len(lines) == 1
            assert f"the {OPEN_FILES_MAX} files that it may open; raise that limit" in lines[0]
    assert members.connect(members.hosts).exists("/49"), "there is room again"


@pytest.mark.parametrize(
    ("limit", "opened", "clients"),
    [(1024, 30, 738), (65536, 30, 65250), (160, 40, 60), (30, 40, 1)],
)
def test_clients_get_what_the_reserve_leaves_and_half_of_very_little(limit, opened, clients):
    assert share_for_clients(limit, opened) == clients


@pytest.mark.parametrize(
    ("platform", "soft", "hard", "raised"),
    [
        ("linux", 1024, 4096, 4096),
        ("linux", 4096, 4096, None),
        ("darwin", 256, resource.RLIM_INFINITY, MACOS_OPEN_MAX),
        ("darwin", 256, 4096, 4096),
    ],
)
def test_the_soft_limit_is_raised_as_far_as_the_system_allows(
    monkeypatch, platform, soft, hard, raised
):
    asked = []
    monkeypatch.setattr(sys, "platform", platform)
    monkeypatch.setattr(resource, "getrlimit", lambda which: (soft, hard))
    monkeypatch.setattr(resource, "setrlimit", lambda *arguments: asked.append(arguments))
    raise_limit()
    assert asked == ([] if raised is None else [(resource.RLIMIT_NOFILE, (raised, hard))])
