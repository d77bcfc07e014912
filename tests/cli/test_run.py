"""`zkpy run -- COMMAND`: a server for the time of one command."""

import os
import signal
import subprocess
import sys

import pytest
from kazoo.client import KazooClient

from tests.pages import example

pytestmark = pytest.mark.served
ZKPY = (sys.executable, "-m", "zkpy", "run")


def run(*words, **variables):
    return subprocess.run(
        [*ZKPY, *words], capture_output=True, text=True, env={**os.environ, **variables}
    )


def test_command_finds_the_server_in_its_environment():
    program = (
        "import os; from kazoo.client import KazooClient as K; e = os.environ;"
        "from urllib.request import urlopen;"
        "urlopen('http://' + e['CONSUL_HTTP_ADDR'] + '/v1/catalog/services').read();"
        "k = K(e['ZOOKEEPER_HOSTS']); k.start(); k.create('/a'); k.stop();"
        "assert e['ZK_HOST'] + ':' + e['ZK_PORT'] == e['ZOOKEEPER_CONNECT'];"
        "print(e['ZOOKEEPER_URL'])"
    )
    done = run("--", sys.executable, "-c", program)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("zookeeper://127.0.0.1:")
    client = KazooClient(done.stdout.strip().removeprefix("zookeeper://"))
    with pytest.raises(Exception, match="out"):
        client.start(0.2)
    client.close()


def test_the_commands_of_the_manual_reach_their_server(tmp_path):
    """A script that asks the server for its role stands in for each program of the reader."""
    ask = "exec 3<>/dev/tcp/$ZK_HOST/$ZK_PORT; echo srvr >&3; grep Mode <&3"
    for name in ("go", "mvn", "start-app", "check"):
        (tmp_path / name).write_text(f"#!/bin/bash\n{ask}\n")
        (tmp_path / name).chmod(0o755)
    script = example("README.md", "zkpy run")
    script += example("docs/guides/programs/testing.md", "./start-app")
    path = f"{tmp_path}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    variables = os.environ | {"PATH": path}
    printed = subprocess.check_output(["bash", "-ec", script], cwd=tmp_path, env=variables)
    assert printed == b"Mode: standalone\n" * 4


@pytest.mark.parametrize(("script", "code"), [("exit 7", 7), ("kill -9 $$", 128 + signal.SIGKILL)])
def test_exit_code_is_the_command_s(script, code):
    assert run("sh", "-c", script).returncode == code


def test_missing_command_is_named():
    done = run("no-such-command", "--help")
    assert done.returncode == 127
    assert done.stderr == "zkpy: no-such-command: no such command\n"


KILLS_ITS_SERVER = """
import os, select, shutil, signal, time
from pathlib import Path

log = Path(shutil.which("java")).with_name("server-0.log")
while "serving on" not in log.read_text():
    time.sleep(0.01)
parent = os.getppid()
children = Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
(server,) = [int(each) for each in children if int(each) != os.getpid()]
ended = os.pidfd_open(server)
os.kill(server, signal.SIGKILL)
select.select([ended], [], [])
"""


def test_server_that_ends_is_told_with_its_log(tmp_path):
    log = tmp_path / "server.log"
    done = run("--log", str(log), sys.executable, "-c", KILLS_ITS_SERVER)
    assert "the server ended before the command" in done.stderr
    assert "serving on" in done.stderr
    assert "serving on" in log.read_text()


def test_other_programs_in_java_get_the_java_behind_the_stand_in(tmp_path):
    java = tmp_path / "java"
    java.write_text('#!/bin/sh\necho "real java: $@"\n')
    java.chmod(0o755)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    done = run("--", "java", "-jar", "tests.jar", PATH=path)
    assert done.stdout == "real java: -jar tests.jar\n"
