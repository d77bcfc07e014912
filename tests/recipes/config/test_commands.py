"""`zkpy config`.  The tests are here so that they also run against Apache ZooKeeper."""

import contextlib
import json
import logging
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner
from kazoo.security import make_digest_acl

from tests.pages import commands
from tests.recipes.config.settings import Settings
from tests.waiting import LIMIT_S, until
from zkpy.cli import config
from zkpy.cli.client.link import NotConnected
from zkpy.cli.config_watch import Watcher
from zkpy.cli.main import zkpy
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber

SCHEMA = "--schema=tests.recipes.config.settings:Settings"


@pytest.fixture
def publisher(client, root):
    return ConfigPublisher(client, root, dict, keep=100)


@pytest.fixture
def run(server, root, tmp_path, monkeypatch, caplog):
    """Runs a command on the test's path, and checks its exit code."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    caplog.set_level(logging.NOTSET, "kazoo")  # This restores the level that the commands change.
    monkeypatch.setattr("zkpy.cli.config.ENDING", ())  # pytest keeps its handlers of signals.
    Path("shop.toml").write_text("left = 7\n")

    def invoke(verb, *words, code=0):
        arguments = ["config", verb, root, "-s", server.hosts, *words]
        result = CliRunner().invoke(zkpy, arguments, catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result

    return invoke


@pytest.fixture
def watch(server, root, tmp_path):
    @contextlib.contextmanager
    def watching(*words):
        command = [sys.executable, "-m", "zkpy", "config", "watch", root, "-s", server.hosts]
        with subprocess.Popen([*command, *words], cwd=tmp_path, stdout=subprocess.PIPE) as process:
            try:
                yield process
            finally:
                process.terminate()
        assert process.returncode == 0

    return watching


def test_the_commands_of_the_guide_work(run, publisher, client, root):
    publisher.publish({"left": 1})
    changes = {"shop.settings": "tests.recipes.config.settings"}
    with ConfigSubscriber(client, root, Settings, name="web-1"):
        until(publisher.subscribers)
        lines = commands("docs/guides/recipes/config.md", "--dry-run", changes)
        preview, published, status, values, history, diff, rollback = (
            run(words[2], *words[4:]).stdout for words in lines
        )
    assert '-  "left": 1\n+  "left": 7' in preview and '-  "left": 1\n+  "left": 7' in diff
    assert (published, rollback, json.loads(values)) == ("2\n", "3\n", {"left": 7})
    assert status.splitlines()[-1].split() == ["web-1", "2", "current"]
    assert history.splitlines()[-1].endswith("sale")
    assert publisher.current().value == {"left": 1}


def test_a_refused_publish_changes_nothing(run, client, root):
    Path("bad.json").write_text('{"left": "x"}')
    Path("slip.yml").write_text("Left: 1")
    assert "bad.json: left: not an int" in run("publish", "bad.json", SCHEMA, code=1).stderr
    assert "'Left'" in run("publish", "slip.yml", SCHEMA, "--dry-run").stderr
    assert "not 4" in run("publish", "shop.toml", "--expected=4", "--dry-run", code=1).stderr
    assert "cannot use no:No" in run("publish", "shop.toml", "--schema=no:No", code=2).stderr
    for verb in ("get", "history", "diff", "status", "rollback"):
        assert "nothing is published" in run(verb, code=1).stderr
    assert client.exists(root) is None
    assert "not 4" in run("publish", "shop.toml", "--expected=4", code=1).stderr


def test_the_data_of_another_tool_are_replaced_only_on_request(run, client, root):
    client.create(root, b"precious")
    assert "add --expected 0" in run("publish", "shop.toml", code=1).stderr
    assert run("publish", "shop.toml", "--expected=0").stdout == "1\n"


def test_a_protected_configuration_needs_a_login(run, client, root):
    client.create(root, acl=[make_digest_acl("ops", "pw", all=True)])
    run("publish", "shop.toml", "--auth=digest:ops:pw")
    for words in (["get"], ["get", "1"], ["watch"], ["publish", "shop.toml"]):
        assert "--auth" in run(*words, code=1).stderr


def test_a_long_history_is_kept_and_its_notes_stay_text(run, publisher):
    for _ in range(25):
        publisher.publish({}, note="a\n\x1b[2J")
    run("publish", "shop.toml")
    assert publisher.history() == list(range(2, 27))
    assert run("history").stdout.splitlines()[1].endswith(r"a\n\x1b[2J")


def test_wait_fails_if_a_subscriber_stays_behind(run, publisher, client, root):
    may_go_on = threading.Event()

    def accept(value):
        assert value.left == 1 or may_go_on.wait(LIMIT_S)

    publisher.publish({"left": 1})
    with ConfigSubscriber(client, root, Settings, name="slow", accept=accept):
        until(publisher.subscribers)
        said = run("publish", "shop.toml", "--wait=0.1", code=3).stderr
        may_go_on.set()
    assert "slow is still at revision 1" in said


def test_wait_fails_if_the_revision_ends_all_subscribers(run, publisher, client, root):
    def accept(values):
        if values["left"] == 7:
            subscriber.stop()

    publisher.publish({"left": 1})
    subscriber = ConfigSubscriber(client, root, dict, name="fragile", accept=accept)
    with subscriber:
        until(publisher.subscribers)
        run("publish", "shop.toml", "--wait=0.5", code=3)


def test_wait_says_if_there_is_no_subscriber_to_wait_for(run, publisher):
    publisher.publish({"left": 1})
    for words in (["publish", "shop.toml"], ["rollback"]):
        assert "no subscriber with a name is running" in run(*words, "--wait=0.1").stderr


def test_watch_puts_the_file_back_if_its_command_fails(run, watch, publisher):
    file = Path("shop.json")
    file.touch()
    file.chmod(0o640)
    publisher.publish({"left": 1})
    check = "sh -c '! grep 7 shop.json'"
    changes = {"systemctl try-reload-or-restart shop": check, "/etc/shop/": ""}
    (words,) = commands("docs/guides/recipes/config.md", "config watch", changes)
    with watch(*words[4:]):
        until(publisher.subscribers)
        said = run("publish", "shop.toml", f"--wait={LIMIT_S}", code=3).stderr
        assert "web-1 has refused revision 2: sh has ended with exit code 1" in said
        assert json.loads(file.read_text()) == {"left": 1}
        Path("shop.toml").write_text("left = 8")
        run("publish", "shop.toml", f"--wait={LIMIT_S}")
        assert file.read_text() == run("get").stdout
    assert file.stat().st_mode & 0o777 == 0o640
    assert publisher.subscribers() == []


def test_watch_keeps_a_current_file_if_the_program_does_not_run_yet(run, watch, publisher):
    publisher.publish({"left": 1})
    Path("shop.json").write_text(run("get").stdout)
    with watch("--name=web", "--file=shop.json", "--", "false"):
        until(publisher.subscribers)
        assert publisher.subscribers()[0].state(1) == "current"


def test_watch_without_a_file_prints_each_revision(watch, publisher):
    with watch() as process:
        for left in (1, 2):
            publisher.publish({"left": left})
            assert json.loads(process.stdout.readline()) == {"left": left}


@pytest.fixture
def watcher(run, client, root, monkeypatch):
    """Makes a watcher with short pauses, whose command appends the file to `loaded`."""
    monkeypatch.setattr("zkpy.cli.config_watch.HEALTHY_PAUSES_S", (0.01,))
    monkeypatch.setattr("zkpy.cli.config_watch.FAILING_PAUSES_S", (0.01,) * 3)
    monkeypatch.setattr("zkpy.cli.config_watch.is_in_foreground", lambda: False)

    def make(script, timeout_s=LIMIT_S):
        command = ("sh", "-c", f"cat file >>loaded; {script}")
        return Watcher(client, root, None, Path("file"), command, timeout_s)

    return make


def test_the_command_runs_at_each_change_and_a_healthy_program_is_left_alone(watcher, publisher):
    Path("file").write_text("a")
    with watcher("! grep -q X file") as watching:
        for text in "abbXXbc":
            revision = publisher.publish({"zkpy:text": text})
            if text == "X":
                loaded = "b" + "XbXb" * (revision - 3)
                until(lambda loaded=loaded: Path("loaded").read_text() == loaded)
            else:
                watching.wait(revision=revision, timeout=LIMIT_S)
    assert Path("loaded").read_text() == "bXbXbXbXbc"


def test_watch_goes_on_while_the_command_fails_with_both_files(watcher, publisher):
    Path("file").write_text("a")
    publisher.publish({"zkpy:text": "b"})
    with watcher("grep -q bababab loaded") as watching:
        watching.wait(timeout=LIMIT_S)
    assert Path("loaded").read_text() == "bababab"


def test_watch_gives_up_on_a_command_that_always_fails(watcher, publisher, monkeypatch):
    told = []
    monkeypatch.setattr("zkpy.cli.config_watch.tell", told.append)
    Path("file").write_text("a")
    publisher.publish({"zkpy:text": "b"})
    with watcher("grep -q cac loaded") as watching:
        until(lambda: any("giving up" in line for line in told))
        watching.wait(revision=publisher.publish({"zkpy:text": "c"}), timeout=LIMIT_S)
    assert Path("loaded").read_text() == "ba" * 4 + "cac"


def test_a_command_that_was_cut_short_runs_at_the_next_start(watcher, publisher):
    Path("file").write_text("a")
    publisher.publish({"zkpy:text": "b"})
    with watcher("sleep 1000; true", timeout_s=0.1) as watching:
        until(lambda: watching.refused)
        assert "--command-timeout" in watching.refused.problem
    publisher.publish({"zkpy:text": "a"})
    with watcher("touch ran") as watching:
        watching.wait(timeout=LIMIT_S)
    assert Path("ran").exists() and not Path(".file.pending").exists()


def test_watch_waits_for_a_server(run, monkeypatch):
    def start_late(connection, client):
        client.start_async()
        raise NotConnected("no server answers")

    monkeypatch.setattr(config.Connection, "start", start_late)
    monkeypatch.setattr(Watcher, "run", lambda _: None)
    assert "waiting for a server" in run("watch").stderr
    run("get", code=1)


def test_text_comes_back_with_the_same_bytes(run, watch, publisher):
    data = "\ufeffA=\u00e4\r\n\tB=\x1b[1m\0\rC".encode()
    Path("nginx.conf").write_bytes(data)
    run("publish", "shop.toml")
    assert "--format text" in run("watch", "--file=out.toml", code=2).stderr
    assert "--format text" in run("publish", "nginx.conf", code=2).stderr
    run("publish", "nginx.conf", "--format=text")
    assert run("get").stdout_bytes == data
    with watch("--name=web", "--file=out.toml"):
        until(publisher.subscribers)
    assert Path("out.toml").read_bytes() == data
    for data, reason in ((b"", "empty"), (b"a\n\xe4", "line 2"), (b"a" * 500_000, "limit")):
        Path("nginx.conf").write_bytes(data)
        assert reason in run("publish", "nginx.conf", "--format=text", code=1).stderr


@pytest.mark.parametrize(
    ("steps", "keep", "result"),
    [
        ("ab", 20, "a"),
        ("ab1", 20, None),
        ("ab1", 2, None),
        ("ab11", 20, None),
        ("abc2", 20, None),
        ("aba", 20, None),
        ("abb", 20, None),
        ("ab1b", 20, "a"),
        ("ab1c", 20, "a"),
        ("ab1bc", 20, None),
        ("ab1c1d", 20, "a"),
        ("ababc", 20, "b"),
    ],
)
def test_rollback_without_a_number(run, client, root, steps, keep, result):
    """A letter is a publish, and a digit is a rollback."""
    publisher = ConfigPublisher(client, root, dict, keep=keep)
    for step in steps:
        if step.isdigit():
            publisher.rollback(int(step), note="by the pipeline")
        else:
            publisher.publish({"mode": step})
    if result is None:
        assert "add the number" in run("rollback", code=1).stderr
        assert publisher.current().revision == len(steps)
    else:
        run("rollback")
        assert publisher.current().value == {"mode": result}


def test_rollback_does_not_undo_a_rollback_that_overtakes_it(run, publisher, monkeypatch):
    def overtake(history, target):
        publisher.rollback(1)

    for mode in "abc":
        publisher.publish({"mode": mode})
    monkeypatch.setattr(config, "why_no_rollback", overtake)
    assert "revision 4 is in force" in run("rollback", code=1).stderr


@pytest.mark.parametrize(
    ("old", "new", "shown"),
    [
        ({"pw": "SECRET"}, {"pw": "SECRET", "z": 1}, '+  "z": 1'),
        ({"a": {"b": 1, "pw": "SECRET"}}, {"a": {"b": True, "pw": "SECRET"}}, '"a"."b": true'),
        ({"a": ["SECRET"]}, {"a": ["x", "SECRET"]}, '+  "a"[0]: "x"'),
        ({"a": ["x", "SECRET"]}, {"a": ["SECRET", "x"]}, "moved"),
        ({"a": {"pw": "SECRET"}}, {"b": {"pw": "SECRET"}}, '"b"."pw": (moved'),
        ({"zkpy:text": "P=SECRET"}, {"zkpy:text": "\ufeffP=SECRET\r\nA=1"}, "+  line 2: A=1"),
        ({"zkpy:text": "P=SECRET"}, {"zkpy:text": "P=SECRET\n"}, "white space"),
        ({"P": "SECRET"}, {"zkpy:text": "P=SECRET"}, "text file"),
    ],
)
def test_a_difference_has_no_unchanged_value(run, publisher, old, new, shown):
    publisher.publish(old)
    Path("new.json").write_text(json.dumps(new))
    preview = run("publish", "new.json", "--dry-run").output
    publisher.publish(new)
    for output in (preview, run("diff").output):
        assert shown in output and "SECRET" not in output
