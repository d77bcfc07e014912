"""An embedded server starts, comes back and stops, whatever its program has done to its process."""

import subprocess
import sys
import venv
from pathlib import Path

import pytest

from tests.testing.test_left_behind import lives
from tests.waiting import LIMIT_S, until
from zkpy.embedded.process import ROOT
from zkpy.testing.realserver import free_ports, opens_session

pytestmark = [
    pytest.mark.served,
    pytest.mark.skipif(not Path("/proc/thread-self/children").exists(), reason="there is no /proc"),
]

PROGRAM = """
import os, signal, sys
{before}
from zkpy.embedded import EmbeddedServer, server as supervising
supervising.RESTART_S = 0
server = EmbeddedServer(port=int(sys.argv[1]), settings={{"dataDir": {data!r}}})
with server:
    {after}
    print("started", flush=True)
    for line in sys.stdin:
        print(eval(line), flush=True)
"""
PROGRAMS = {
    # Name -> what the program does before the start, and after it.
    "ignores and blocks signals, and changes its directory": (
        "for each in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:\n"
        "    signal.signal(each, signal.SIG_IGN)\n"
        "signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())",
        "os.chdir('modules')",
    ),
    "collects its children, and has variables for Python": (
        "import threading\n"
        "def collect():\n"
        "    while True:\n"
        "        try: os.wait()\n"
        "        except ChildProcessError: threading.Event().wait(0.1)\n"
        "threading.Thread(target=collect, daemon=True).start()\n"
        "os.environ.update(PYTHONPATH='modules', PYTHONHOME='/no', PYTHONIOENCODING='utf-16')",
        "os.environ['PYTHONPLATLIBDIR'] = 'none'",
    ),
    "brings the packages along, and deletes its directory": (
        f"sys.path += {[ROOT, *filter(None, sys.path)]}\n"
        "import zkpy.embedded\n"
        "sys.path.insert(0, os.path.abspath('modules'))\n"
        "os.mkdir('gone'); os.chdir('gone')",
        "os.rmdir('../gone')",
    ),
}


def children(process):
    files = Path(f"/proc/{process.pid}/task").glob("*/children")
    return [int(pid) for each in files for pid in each.read_text().split()]


def ask(program, expression):
    print(expression, file=program.stdin, flush=True)
    return program.stdout.readline().strip()


@pytest.fixture
def port():
    return free_ports(1)[0]


@pytest.fixture
def start(tmp_path, port):
    started = []

    def run(before="", after="pass", data="data", python=sys.executable):
        command = [python, "-c", PROGRAM.format(before=before, after=after, data=data), str(port)]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        started.append(subprocess.Popen(command, cwd=tmp_path, text=True, **pipes))
        assert started[0].stdout.readline() == "started\n"
        return started[0]

    yield run
    for each in started:
        with each:
            each.kill()


@pytest.mark.parametrize("name", PROGRAMS)
def test_server_comes_back_after_a_kill_and_not_after_sigterm(name, start, tmp_path, port):
    (tmp_path / "modules").mkdir()
    for each in ("sitecustomize", "queue", "asyncio"):
        (tmp_path / f"modules/{each}.py").write_text("import os; os._exit(1)")
    if "packages" in name:
        venv.create(tmp_path / "bare")
        program = start(*PROGRAMS[name], str(tmp_path / "data"), tmp_path / "bare/bin/python")
    else:
        program = start(*PROGRAMS[name])
    (first,) = children(program)
    ask(program, f"os.kill({first}, signal.SIGKILL)")
    until(lambda: not lives(first) and opens_session(port))
    assert list(tmp_path.rglob("identity")) == [tmp_path / "data/identity"]
    (second,) = children(program)
    status = dict(
        each.split(":", 1) for each in Path(f"/proc/{second}/status").read_text().splitlines()
    )
    ignored = int(status["SigIgn"], 16)
    assert [each for each in range(1, 32) if ignored >> (each - 1) & 1] == [13, 25]  # by Python
    ask(program, f"os.kill({second}, signal.SIGTERM)")
    until(lambda: ask(program, "server.running") == "False")


@pytest.mark.parametrize("before", ["", "from gevent import monkey; monkey.patch_all()"])
def test_forked_worker_ends_and_leaves_the_server_running(before, start, port):
    if before:
        pytest.importorskip("gevent")
    program = start(before)
    (server,) = children(program)
    worker = ask(program, "os.fork() or sys.exit(7)")
    assert ask(program, f"os.waitstatus_to_exitcode(os.waitpid({worker}, 0)[1])") == "7"
    assert opens_session(port)
    assert children(program) == [server]
    program.stdin.close()
    assert program.wait(LIMIT_S) == 0
    assert not lives(server)
