"""`zkpy lock PATH -- COMMAND`: a program runs while the lock is held, and no longer."""

import os
import select
import shlex
import signal
import socket
import subprocess
import sys
from unittest.mock import Mock

import pytest
from click.testing import CliRunner
from kazoo.security import make_acl

from tests.pages import commands
from tests.waiting import LIMIT_S, until
from zkpy.cli import process_group
from zkpy.cli.main import zkpy
from zkpy.cli.watchdog import signal_group
from zkpy.recipes.config import ConfigPublisher
from zkpy.recipes.locks import Lock, Semaphore
from zkpy.testing.proxy import FaultProxy

pytestmark = pytest.mark.served
ZKPY = (sys.executable, "-m", "zkpy", "lock")
WAITING = "waiting for the rest of its process group"
STUBBORN = "trap '' TERM; sleep 600 9>$0 & exec 9>$0; echo $$; wait"
"""Two processes ignore SIGTERM, and keep a named pipe open for as long as they live."""


@pytest.fixture
def start(zookeeper):
    started = []

    def start(script, *options, hosts=None, argument="sh"):
        command = [*ZKPY, "/job", "-s", hosts or zookeeper.hosts, *options]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command += ["--", "sh", "-c", script, argument]
        started.append(subprocess.Popen(command, text=True, start_new_session=True, **pipes))
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()


@pytest.fixture
def rival(zookeeper):
    return Lock(zookeeper.client(), "/job")


@pytest.fixture
def is_alive(tmp_path):
    """Whether any process has the named pipe open.  A zombie does not."""
    os.mkfifo(tmp_path / "alive")
    pipe = os.open(tmp_path / "alive", os.O_RDONLY | os.O_NONBLOCK)
    with open(pipe, "rb", buffering=0) as reader:
        yield lambda: reader.read(1) is None


def test_the_command_waits_for_the_lock_and_gets_token_input_and_exit_code(start, rival):
    with rival:
        running = start("echo $ZKPY_LOCK_TOKEN; read code; exit $code")
        until(lambda: len(rival.contenders()) == 2)
        assert select.select([running.stdout], [], [], 0)[0] == []
    assert int(running.stdout.readline()) == rival.contenders()[0].token
    assert running.communicate("7\n", LIMIT_S) == ("", "")
    assert running.returncode == 7
    assert rival.contenders() == []


@pytest.mark.parametrize(
    ("timeout", "message"), [("0", ""), ("1", "zkpy: /job was not free within 1 s\n")]
)
def test_a_taken_lock_has_an_exit_code_of_its_own(start, rival, timeout, message):
    with rival:
        running = start("echo ran", "--timeout", timeout)
        assert running.communicate(timeout=LIMIT_S) == ("", message)
    assert running.returncode == 75


def test_leases_count_together_with_a_semaphore(start, zookeeper):
    with Semaphore(zookeeper.client(), "/job", leases=2):
        assert start("echo ran; read line", "--leases=2").stdout.readline() == "ran\n"
        assert start("true", "--leases=2", "--timeout=0").wait(LIMIT_S) == 75


def test_the_lock_outlasts_a_short_job(start, rival):
    running = start("echo $$; exit 3", "--at-least=600")
    group = int(running.stdout.readline())
    until(lambda: not signal_group(group, 0))
    assert start("true", "--timeout=0").wait(LIMIT_S) == 75
    running.terminate()
    assert running.wait(LIMIT_S) == 3
    assert rival.contenders() == []


def test_signals_are_passed_on_while_the_lock_is_kept(start, rival):
    names = ["HUP", "USR1", "INT", "TERM"]
    traps = "".join(f"trap 'echo {name}' {name}; " for name in names)
    handler = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # The tests may run under nohup.
    running = start(f"{traps} echo ready; while :; do sleep 0.05; done")
    signal.signal(signal.SIGHUP, handler)
    assert running.stdout.readline() == "ready\n"
    for name in names:
        running.send_signal(signal.Signals[f"SIG{name}"])
        assert running.stdout.readline() == f"{name}\n"
    assert not rival.acquire(blocking=False)
    running.send_signal(signal.SIGUSR2)
    assert running.wait(LIMIT_S) == 128 + signal.SIGUSR2


def test_a_signal_takes_a_waiter_out_of_the_queue(start, rival):
    with rival:
        running = start("true")
        until(lambda: len(rival.contenders()) == 2)
        running.terminate()
        assert running.wait(LIMIT_S) == 128 + signal.SIGTERM
        assert len(rival.contenders()) == 1


def test_the_lock_is_held_until_the_rest_of_the_group_has_ended(start, rival):
    running = start("exec 7<&0; (read line <&7; echo saved) & exit 3")
    assert WAITING in running.stderr.readline()
    assert not rival.acquire(blocking=False)
    assert running.communicate("\n", LIMIT_S) == ("saved\n", "")
    assert running.returncode == 3


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 143), (signal.SIGINT, -2)])
def test_a_signal_to_the_rest_of_the_group_is_no_success(start, number, code):
    running = start("sleep 600 &")
    assert WAITING in running.stderr.readline()
    running.send_signal(number)
    assert running.wait(LIMIT_S) == code


def test_without_a_terminal_a_command_that_handles_sigint_keeps_its_code(start):
    running = start("trap 'exit 0' INT; echo ready; while :; do sleep 0.05; done")
    running.stdout.readline()
    running.send_signal(signal.SIGINT)
    assert running.wait(LIMIT_S) == 0


FIRST_THREAD_ENDS = """import ctypes, os, threading
threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
print(flush=True)
ctypes.CDLL(None).pthread_exit(None)"""


def test_a_zombie_does_not_count_but_a_thread_does(start):
    """The member's parent has left the group, and never waits for it."""
    parent = f"""import os, subprocess, sys, time
member = subprocess.Popen([sys.executable, "-c", {FIRST_THREAD_ENDS!r}])
os.setsid()
time.sleep(600)"""
    running = start(f'exec 7<&0; "$0" -c {shlex.quote(parent)} <&7 & echo $!', argument=ZKPY[0])
    parents_id = int(running.stdout.readline() + running.stdout.readline())
    try:
        with pytest.raises(subprocess.TimeoutExpired):
            running.wait(0.5)
        running.stdin.close()
        assert running.wait(LIMIT_S) == 0
    finally:
        os.kill(parents_id, signal.SIGKILL)


def test_macos_needs_no_proc_and_refuses_a_signal_to_zombies(monkeypatch, tmp_path):
    killpg = Mock(side_effect=[None, None, None, PermissionError])
    with monkeypatch.context() as macos:
        macos.setattr(process_group, "PROCESSES", tmp_path / "missing")
        macos.setattr(process_group, "sys", Mock(platform="darwin"))
        macos.setattr(os, "killpg", killpg)
        process_group.wait_until_empty(2**30)
    assert killpg.call_count == 4


def kill_watchdog(running, group, proxy):
    children = subprocess.check_output(["pgrep", "-P", str(running.pid)]).split()
    (watchdog,) = set(map(int, children)) - {group}
    os.kill(watchdog, signal.SIGKILL)


def stall_after_end(running, group, proxy):
    os.kill(group, signal.SIGKILL)
    assert WAITING in running.stderr.readline()
    proxy.stall()


FAULTS = {
    "silent network": (lambda running, group, proxy: proxy.stall(), 76),
    "killed": (lambda running, group, proxy: os.killpg(running.pid, signal.SIGKILL), -9),
    "stopped": (lambda running, group, proxy: os.killpg(running.pid, signal.SIGSTOP), 76),
    "watchdog killed": (kill_watchdog, 76),
    "silent network after the command's end": (stall_after_end, 76),
}


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_the_group_ends_before_a_rival_holds_the_lock(
    zookeeper, start, rival, is_alive, tmp_path, fault
):
    cause, code = FAULTS[fault]
    with FaultProxy(zookeeper.port) as proxy:
        hosts = zookeeper.hosts.replace(zookeeper.address, proxy.hosts)
        running = start(STUBBORN, "--session-timeout=4", hosts=hosts, argument=tmp_path / "alive")
        group = int(running.stdout.readline())
        assert is_alive()
        cause(running, group, proxy)
        assert rival.acquire(timeout=LIMIT_S)
        assert not is_alive()
        running.send_signal(signal.SIGCONT)
        assert running.wait(LIMIT_S) == code


def test_a_deleted_znode_ends_the_group(start, rival, is_alive, tmp_path):
    running = start(STUBBORN, argument=tmp_path / "alive")
    running.stdout.readline()
    rival.client.delete("/job", recursive=True)
    assert "/job may be lost" in running.communicate(timeout=LIMIT_S)[1]
    assert running.returncode == 76
    until(lambda: not is_alive())


@pytest.mark.slow
def test_the_command_outlives_a_lost_connection_and_the_first_deadline(zookeeper, start, rival):
    with FaultProxy(zookeeper.port) as proxy:
        hosts = zookeeper.hosts.replace(zookeeper.address, proxy.hosts)
        running = start("echo ready; read line", "--session-timeout=4", hosts=hosts)
        running.stdout.readline()
        proxy.cut()
        assert not rival.acquire(timeout=4)
        running.communicate("\n", LIMIT_S)
    assert running.returncode == 0


class Terminal:
    """A script runs in it, and calls `zkpy lock` as "$@"."""

    def __init__(self, hosts):
        self.locked = [*ZKPY, "/job", "-s", hosts]
        self.keyboard, self.device = os.openpty()
        self.screen = b""

    def run(self, script):
        log_in = """import os, signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
os.login_tty(0)
os.execvp("bash", sys.argv[1:])"""
        command = [sys.executable, "-c", log_in, "bash", "-c", script, "bash", *self.locked]
        self.script = subprocess.Popen(command, stdin=self.device)

    def read(self):
        if select.select([self.keyboard], [], [], 0)[0]:
            self.screen += os.read(self.keyboard, 4096)
        return self.screen.decode()

    def expect(self, text):
        until(lambda: text in self.read(), explain=self.read)

    def finish(self, keys):
        """Type the keys, and return the exit code.  On macOS, an exit waits for the screen."""

        def has_ended():
            self.read()
            return self.script.poll() is not None

        os.write(self.keyboard, keys)
        until(has_ended, explain=self.read)
        return self.script.returncode


@pytest.fixture
def terminal(zookeeper):
    terminal = Terminal(zookeeper.hosts)
    yield terminal
    os.close(terminal.keyboard)
    os.close(terminal.device)
    with terminal.script:
        signal_group(terminal.script.pid, signal.SIGKILL)


def test_the_command_has_the_terminal_and_gives_it_back(terminal):
    terminal.run(""" "$@" -- sh -c 'read n </dev/tty; exit $n'; a=$?; read b; exit $((a + b))""")
    assert terminal.finish(b"3\n4\n") == 7
    assert "zkpy" not in terminal.read()


LOOP = "echo ready >&2; while :; do sleep 0.05; done"


@pytest.mark.parametrize("redirect", ["", ">/dev/null"])
@pytest.mark.parametrize(
    ("command", "sign"),
    [
        (LOOP, "ready"),
        (f"trap 'exit 0' INT; {LOOP}", "ready"),
        ("sleep 600 &", WAITING),
        ("echo ready >&2", "ready"),
    ],
    ids=["dies", "catches it", "left a job", "has ended"],
)
def test_ctrl_c_stops_the_calling_script(terminal, rival, command, sign, redirect):
    terminal.run(f'"$@" --at-least=600 -- sh -c {shlex.quote(command)} {redirect}; exit 0')
    terminal.expect(sign)
    assert terminal.finish(b"\x03") == -signal.SIGINT
    assert rival.contenders() == []


@pytest.mark.parametrize("wrapper", ["run", "register --name=web --port={port} -s {hosts}"])
@pytest.mark.parametrize(("trap", "code"), [("", -signal.SIGINT), ("trap 'exit 5' INT;", 6)])
def test_other_wrappers_leave_ctrl_c_to_their_command(terminal, zookeeper, wrapper, trap, code):
    words = wrapper.format(port=zookeeper.port, hosts=zookeeper.hosts)
    terminal.run(f'"$1" -m zkpy {words} -- sh -c {shlex.quote(trap + LOOP)}; exit $(($? + 1))')
    terminal.expect("ready")
    assert terminal.finish(b"\x03") == code


def test_ctrl_c_during_the_imports_stops_the_calling_script(terminal, tmp_path):
    endless = "import time\nprint('ready')\nwhile True: time.sleep(0.05)"
    (tmp_path / "kazoo.py").write_text(endless)
    terminal.run(f'PYTHONPATH={tmp_path}:$PYTHONPATH "$@" -- true; exit 0')
    terminal.expect("ready")
    assert terminal.finish(b"\x03") == -signal.SIGINT


@pytest.mark.parametrize("redirect", ["", ">/dev/null", "| tee /dev/null; exit ${PIPESTATUS[0]}"])
@pytest.mark.parametrize("source", ["", "</dev/tty"])
def test_config_watch_shares_the_terminal_too(terminal, zookeeper, tmp_path, source, redirect):
    ConfigPublisher(zookeeper.client(), "/shop", dict).publish({})
    watch = f'"$1" -m zkpy config watch /shop -s {zookeeper.hosts} --file {tmp_path}/shop'
    terminal.run(f"trap : INT; {watch} -- sh -c 'read password {source}' {redirect}")
    os.write(terminal.keyboard, b"secret\n")
    terminal.expect("using revision 1")
    assert terminal.finish(b"\x03") == 0


def test_an_exit_code_of_130_is_no_ctrl_c(terminal):
    terminal.run('"$@" -- sh -c "exit 130"; exit $(($? + 1))')
    assert terminal.finish(b"") == 131


def test_a_program_that_cannot_start_gives_the_terminal_back(terminal, tmp_path):
    (tmp_path / "empty").touch(0o755)
    terminal.run(f'"$@" -- {tmp_path}/empty; a=$?; read b; exit $((a - b))')
    assert terminal.finish(b"25\n") == 100


def test_a_wait_on_a_terminal_names_the_holder_until_ctrl_c(terminal, rival):
    with rival:
        terminal.run('"$@" -- true; exit 0')
        terminal.expect(f"process {os.getpid()} on {socket.gethostname()}")
        assert terminal.finish(b"\x03") == -signal.SIGINT
        assert len(rival.contenders()) == 1


def test_the_holders_of_leases_are_named_as_text(terminal, zookeeper):
    client = zookeeper.client()
    with Semaphore(client, "/job", "ann", leases=2), Semaphore(client, "/job", "\x1b[2J", leases=2):
        terminal.run('"$@" --leases=2 -- true')
        terminal.expect(r"waiting for /job, which is held by ann, \x1b[2J")
    assert terminal.finish(b"") == 0


def test_the_command_inherits_open_files(zookeeper):
    locked = [*ZKPY, "/job", "-s", zookeeper.hosts, "--", "sh", "-c", "echo ran >&7"]
    assert subprocess.check_output(["sh", "-c", '"$@" 7>&1', "sh", *locked]) == b"ran\n"


def test_a_refusal_of_the_server_is_explained(start, rival):
    rival.client.create("/job", acl=[make_acl("world", "anyone", read=True)])
    running = start("true")
    assert "/job: the ACL does not permit" in running.communicate(timeout=LIMIT_S)[1]
    assert running.returncode == 125


@pytest.mark.parametrize(
    ("line", "code", "why"),
    [
        ("/job -- no-such-command", 127, "no such command"),
        ("job -- true", 2, "is not a path"),
        ("/ -- true", 2, "is not a path"),
        ("/job ls -s", 2, "Put -- before the command"),
        ("/job --leases 0 -- true", 2, "at least 1"),
    ],
)
def test_a_mistake_is_told_before_anything_runs(line, code, why):
    done = CliRunner().invoke(zkpy, ["lock", *line.split()])
    assert done.exit_code == code and why in done.output


def test_the_commands_of_the_guide_run(zookeeper):
    changes = {"./migrate": "echo ran", "./backup": "echo ran", "60": "0.1"}
    for words in commands("docs/guides/programs/lock-command.md", "--at-least", changes):
        assert subprocess.check_output([*ZKPY, "-s", zookeeper.hosts, *words[2:]]) == b"ran\n"
