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
