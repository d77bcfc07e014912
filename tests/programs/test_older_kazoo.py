"""Plain kazoo 2.8, which Debian 12 has.  Its thread dies of an error code that it does not know."""

import os
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from zkpy.testing.realserver import RealServer
from zkpy.wire.codes import ErrorCode

ROOT = Path(__file__).parents[2]
NOT_BY_DEFAULT = {
    ErrorCode.OK: "it is no error",
    ErrorCode.THROTTLED_OP: "only members send it to each other",
    ErrorCode.EPHEMERAL_ON_LOCAL_SESSION: "it needs localSessionsEnabled",
    ErrorCode.NOT_READ_ONLY: "it needs readonlymode.enabled",
    ErrorCode.SESSION_CLOSED_REQUIRE_SASL_AUTH: "it needs a server that requires authentication",
    ErrorCode.NEW_CONFIG_NO_QUORUM: "it needs reconfigEnabled",
    ErrorCode.RECONFIG_IN_PROGRESS: "it needs reconfigEnabled",
}
DISK = """
import os

def statvfs(path, real=os.statvfs):
    found = list(real(path))
    if os.path.exists(os.path.join(os.path.dirname(__file__), "full")):
        found[3] = found[4] = (8 << 20) // found[1]
    return os.statvfs_result(found)

os.statvfs = statvfs
"""
PROGRAM = """
import pathlib, sys, time
from kazoo.client import KazooClient
from kazoo.exceptions import SystemZookeeperError

def is_refused():
    try:
        client.set_async("/a", b"data").get(timeout=30)
    except SystemZookeeperError:
        return True
    return False

client, full = KazooClient(sys.argv[1], timeout=30), pathlib.Path(sys.argv[2])
client.start(30)
session = client.client_id
client.create("/a")
queue = client.LockingQueue("/queue")
queue.put(b"item")
with client.Lock("/lock"):
    assert queue.get(30) == b"item"
    full.touch()
    while not is_refused():
        time.sleep(0.05)
    assert queue.consume() and len(queue) == 0
assert client.get_children("/lock") == []
full.unlink()
while is_refused():
    time.sleep(0.05)
assert client.client_id == session
client.stop()
"""


@pytest.fixture(scope="module")
def run_with_old_kazoo(tmp_path_factory):
    if find_spec("pip") is None:
        pytest.skip("pip is missing: scripts/test -e programs")
    folder = tmp_path_factory.mktemp("kazoo")
    install = [sys.executable, "-m", "pip", "install", "-q", "--target", folder, "kazoo==2.8.0"]
    subprocess.run(install, check=True)

    def run(program, *arguments):
        command = [sys.executable, "-c", program, *arguments]
        variables = os.environ | {"PYTHONPATH": str(folder)}
        return subprocess.check_output(command, env=variables, text=True, timeout=120)

    return run


def read_table():
    """Code -> the oldest kazoo that knows it, by the manual."""
    page = (ROOT / "docs/reference/errors.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (.+) \| (2\.\d+) \|$", page, re.MULTILINE)
    return {int(code): kazoo for codes, kazoo in rows for code in re.findall(r"-\d+", codes)}


def test_the_manual_lists_each_code_of_a_default_server():
    files = [*ROOT.glob("zkpy/replica/**/*.py"), *ROOT.glob("zkpy/state/**/*.py")]
    source = "".join(file.read_text(encoding="utf-8") for file in files)
    used = {ErrorCode[name] for name in re.findall(r"ErrorCode\.([A-Z_]+)", source)}
    assert read_table().keys() == used - NOT_BY_DEFAULT.keys()


def test_the_manual_says_which_codes_the_old_kazoo_knows(run_with_old_kazoo):
    known = run_with_old_kazoo("import kazoo.exceptions as it; print(*it.EXCEPTIONS)").split()
    for code, kazoo in read_table().items():
        assert (str(code) in known) == (kazoo == "2.8"), code


def test_a_program_works_through_a_nearly_full_disk(run_with_old_kazoo, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(DISK)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with RealServer(tmp_path) as server:
        run_with_old_kazoo(PROGRAM, server.hosts, tmp_path / "full")
