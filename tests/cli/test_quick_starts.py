"""A command that only talks to a server starts without the server's own modules."""

import re
import subprocess
import sys

import pytest

from tests.pages import ROOT
from zkpy.cli.main import COMMANDS
from zkpy.testing import Server

CLIENTS = {
    "config": "--help",
    "lock": "--server {hosts} /job -- true",
    "dump": "--server {hosts} /",
    "load": "--help",
    "reconfig": "--help",
    "register": "--help",
    "shell": "--server {hosts} ls /",
    "status": "{hosts}",
}
"""A command that only talks to a server -> the arguments with which the test runs it."""
NEED_THE_CORE = """
    backup check ensemble etcd export import init log migrate recover restore run serve simulate
    snapshot
""".split()
"""The commands that run a server, or read its settings or its data."""
SERVER_MODULE = re.compile(r"zkpy\.(admin|config|offline|replica|server|state|storage|zab)\b")
PROGRAM = """
import sys
from zkpy.cli import main
try:
    main()
finally:
    print(*sys.modules)
"""


@pytest.fixture(scope="module")
def hosts():
    with Server() as server:
        yield server.hosts


def is_slow_to_import(module):
    """A single module that setup.py compiles loads the library with the whole core."""
    file = module.replace(".", "/") + ".py"
    return SERVER_MODULE.match(module) or file in (ROOT / "setup.py").read_text().split()


def test_each_command_has_a_row():
    assert sorted([*CLIENTS, *NEED_THE_CORE]) == sorted(COMMANDS)


@pytest.mark.parametrize("command", CLIENTS)
def test_a_client_command_imports_nothing_of_the_server(command, hosts):
    arguments = CLIENTS[command].format(hosts=hosts).split()
    printed = subprocess.check_output(
        [sys.executable, "-c", PROGRAM, command, *arguments], text=True
    )
    modules = printed.splitlines()[-1].split()
    assert COMMANDS[command] in modules
    assert [module for module in modules if is_slow_to_import(module)] == []
