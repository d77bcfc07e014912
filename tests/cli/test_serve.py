"""`zkpy serve` and its short forms, up to the Config they make; help, and bad calls."""

import subprocess
import sys

import pytest
from click.testing import CliRunner

from zkpy import __version__
from zkpy.base.errors import ConfigError
from zkpy.cli.main import is_short_form, zkpy
from zkpy.cli.serve import build_config
from zkpy.config import ClientAddress


@pytest.fixture
def zoo(tmp_path):
    path = tmp_path / "zoo.cfg"
    path.write_text(f"dataDir={tmp_path / 'data'}\nclientPort=2181\n")
    return path


def test_without_a_file_the_server_listens_on_loopback(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    found = build_config(None, None, None, ())
    assert found.client == ClientAddress("127.0.0.1", 2181)
    assert found.data_dir == str(tmp_path / "zkpy-data")
    found = build_config(None, 0, "/d", ("snapCount=9",))
    assert found.client == ClientAddress("127.0.0.1", 0)
    assert (found.data_dir, found.limits.snap_entries) == ("/d", 9)


def test_options_win_over_the_file(zoo):
    found = build_config(str(zoo), 0, "/d", ("clientPort=5", "zookeeper.tickTime=70"))
    assert (found.client, found.data_dir) == (ClientAddress("", 0), "/d")
    assert found.limits.tick_ms == 70


def test_an_option_without_a_key_is_refused():
    with pytest.raises(ConfigError, match="^-D =nonsense: write key=value"):
        build_config(None, None, None, ("=nonsense",))


@pytest.mark.parametrize(
    ("arguments", "short"),
    [
        (["/etc/zoo.cfg"], True),
        (["-Dkey=value", "/etc/zoo.cfg"], True),
        (["-D", "key=value"], True),
        (["-Xmx1g", "/etc/zoo.cfg"], True),
        (["serve", "zoo.cfg"], False),
        (["--help"], False),
        (["frobnicate"], False),
        ([], False),
    ],
)
def test_a_file_or_an_option_alone_starts_a_server(arguments, short):
    assert is_short_form(arguments) is short


def test_any_existing_file_alone_starts_a_server(zoo):
    other = zoo.rename(zoo.with_name("settings"))
    assert is_short_form([str(other)])


def test_help_names_the_commands():
    said = CliRunner().invoke(zkpy, ["--help"])
    assert said.exit_code == 0
    assert "serve" in said.output


def test_help_of_serve_names_its_options():
    said = CliRunner().invoke(zkpy, ["serve", "--help"])
    assert said.exit_code == 0
    assert all(option in said.output for option in ("--port", "--data-dir", "-D KEY=VALUE"))


def test_version_is_shown():
    said = CliRunner().invoke(zkpy, ["--version"]).output
    assert said.startswith(f"zkpy {__version__} (")  # compiled, or plain Python


def test_an_unknown_command_is_named():
    said = CliRunner().invoke(zkpy, ["frobnicate"])
    assert said.exit_code == 2
    assert "No such command 'frobnicate'" in said.output


def run(*arguments):
    command = [sys.executable, "-m", "zkpy", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)


def test_a_wrong_zoo_cfg_is_one_line_and_exit_code_1(zoo):
    zoo.write_text("dataDir=/d\nclientPort=many\n")
    done = run(str(zoo))
    assert done.returncode == 1
    assert done.stderr == (
        f'zkpy: {zoo}:2: clientPort must be a whole number from 0 to 65535, not "many"\n'
    )


def test_help_imports_no_event_loop():
    """`--help` and mistakes are answered at once; only a server pays for the rest."""
    script = (
        "import sys; from zkpy.cli import main\n"
        "try: main(['serve', '--help'])\n"
        "finally: print(sorted(sys.modules.keys() & {'asyncio', 'uvloop', 'cbor2'}))"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=30, check=True
    )
    assert done.stdout.splitlines()[-1] == "[]"


def test_a_limit_of_threads_is_named(tmp_path):
    script = (
        "import sys, threading; from zkpy.cli import main\n"
        'def refuse(thread): raise RuntimeError("can\'t start new thread")\n'
        "threading.Thread.start = refuse\n"
        "main(['serve', '--port', '0', '--data-dir', sys.argv[1]])"
    )
    command = [sys.executable, "-c", script, str(tmp_path)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 75
    assert done.stderr.startswith("zkpy: the system refuses to start another thread: raise its")
