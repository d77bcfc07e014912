"""The level and the form of the log, as a running server writes it."""

import json
import os
import signal
import subprocess
import sys

import pytest

from zkpy.base.errors import ConfigError
from zkpy.cli.serve import build_config

SERVE = (sys.executable, "-m", "zkpy", "serve", "--port", "0", "-Dadmin.enableServer=false")


def log_until(last, directory, *options, **variables):
    """The lines of a server's log.  The server is stopped after the line with the text `last`."""
    command = [*SERVE, "--data-dir", str(directory), *options]
    environment = {**os.environ, **variables}
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env=environment) as server:
        lines = []
        for line in server.stderr:
            lines.append(line)
            if last in line:
                server.send_signal(signal.SIGTERM)
    return lines


@pytest.mark.served
def test_the_level_leaves_out_lines_but_none_of_the_audit_log(tmp_path):
    options = ("-Daudit.enable=true", "-Dlog.format=json", "-DleaderServes=no")
    options += ("-Dfsync.warningthresholdms=60000",)  # A slow disk must not add a line.
    lines = log_until("serverStart", tmp_path, *options, ZKPY_LOG_LEVEL="WARN")
    warning, start, stop = map(json.loads, lines)
    assert (warning["level"], warning["logger"]) == ("warning", "zkpy.server")
    assert "leaderServes" in warning["message"] and warning["time"].endswith("Z")
    assert [each["audit"]["operation"] for each in (start, stop)] == ["serverStart", "serverStop"]


@pytest.mark.served
def test_the_reason_why_a_server_does_not_start_is_json_too(tmp_path):
    (tmp_path / "file").write_text("")
    lines = log_until("never", tmp_path / "file" / "data", ZKPY_LOG_FORMAT="json")
    assert [json.loads(line)["level"] for line in lines] == ["critical"]


def test_an_option_wins_over_a_variable_and_that_over_the_file(tmp_path, monkeypatch):
    zoo = tmp_path / "zoo.cfg"
    zoo.write_text(f"dataDir={tmp_path}\nclientPort=2181\nlog.level=error\n")
    assert build_config(str(zoo), None, None, ()).log.level == 40
    monkeypatch.setenv("ZKPY_LOG_LEVEL", "debug")
    assert build_config(str(zoo), None, None, ()).log.level == 10
    assert build_config(str(zoo), None, None, ("log.level=info",)).log.level == 20
    monkeypatch.setenv("ZKPY_LOG_LEVEL", "loud")
    with pytest.raises(ConfigError, match="ZKPY_LOG_LEVEL.*must be debug, info, warning or error"):
        build_config(str(zoo), None, None, ())
