"""All client commands take the same options and variables for the server, the login and TLS."""

import os
import subprocess
import sys

import click
import pytest
from click.testing import CliRunner
from kazoo.security import make_digest_acl, make_digest_acl_credential

from tests.server.authority import Authority
from tests.server.etcd.members import issue
from tests.server.processes import ZKPY, Group
from tests.silence import silent_address
from tests.waiting import LIMIT_S, until
from zkpy.cli.main import zkpy
from zkpy.recipes.config import ConfigPublisher
from zkpy.testing.realserver import HOST, free_ports

CLIENTS = {
    "shell": "get /team",
    "status": "",
    "register": "--name web --port {port} --base /team/services -- cat",
    "lock": "/team/lock -- true",
    "config publish": "/team/shop values.json",
    "config rollback": "/team/shop 1",
    "config get": "/team/shop",
    "config history": "/team/shop",
    "config diff": "/team/shop",
    "config status": "/team/shop",
    "config watch": "/team/shop --file watched.json",
    "reconfig": "--dry-run --add 2=127.0.0.1:1:2:observer;3",
    "backup": "all.backup",
    "dump": "/team",
    "load": "dump.json",
}
"""Each client command, with arguments that need the login if the command ever does."""
OTHERS = """serve ensemble etcd check init recover restore snapshot log migrate import export run
simulate"""
PASSWORD = "two words"
VARIABLES = {
    "--server": "ZKPY_SERVER",
    "--auth": "ZKPY_AUTH",
    "--ca": "ZKPY_CA",
    "--cert": "ZKPY_CERT",
    "--key": "ZKPY_KEY",
}


def list_commands(group):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from (f"{name} {below}" for below in list_commands(command))
        else:
            yield name


def test_the_table_has_every_command():
    assert set(list_commands(zkpy)) == {*CLIENTS, *OTHERS.split()}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("certificates")
    issue(Authority(directory), "own", "own")
    issue(Authority(directory, "other"), "other", "other")
    both = (directory / "own.crt").read_text() + (directory / "own.key").read_text()
    (directory / "both.pem").write_text(both)
    return directory


@pytest.fixture(scope="module")
def secured(files):
    """A server that takes only TLS, and whose /team needs a login."""
    ca, cert, key = (str(files / name) for name in ("ca.pem", "own.crt", "own.key"))
    with Group(files, 1) as group:
        (member,) = group.members
        (member.admin_port,) = free_ports(1)
        member.admin = f"admin.serverPort={member.admin_port}"
        digest = make_digest_acl_credential("super", PASSWORD)
        member.write_files(
            f"tls.caFile={ca}\ntls.certFile={cert}\ntls.keyFile={key}\n"
            f"reconfigEnabled=true\nstandaloneEnabled=false\n{member.line()}\n"
            f"DigestAuthenticationProvider.superDigest={digest}\n"
        )
        group.start()
        member.client = group.add_client(
            member.hosts,
            use_ssl=True,
            ca=ca,
            certfile=cert,
            keyfile=key,
            auth_data=[("digest", f"super:{PASSWORD}")],
            default_acl=[make_digest_acl("super", PASSWORD, all=True)],
        )
        member.client.ensure_path("/team/services/web")
        for rate in (1, 2):
            ConfigPublisher(member.client, "/team/shop", dict).publish({"rate": rate})
        member.options = {
            "--server": member.hosts,
            "--auth": f"digest:super:{PASSWORD}",
            "--ca": ca,
            "--cert": cert,
            "--key": key,
        }
        yield member


def as_variables(options):
    variables = {VARIABLES[option]: str(value) for option, value in options.items()}
    return variables | {"ZKPY_ADMIN_SERVER": options["--server"]}


@pytest.mark.served
@pytest.mark.parametrize("source", ["variables", "options against variables"])
@pytest.mark.parametrize("command", CLIENTS)
def test_a_command_reaches_a_secured_server(secured, files, tmp_path, command, source):
    right = dict(secured.options)
    if command == "backup":
        right["--server"] = f"{HOST}:{secured.admin_port}"
    wrong = {
        "--server": f"{HOST}:{free_ports(1)[0]}",
        "--auth": "digest:super:wrong",
        "--ca": files / "other.pem",
        "--cert": files / "other.crt",
        "--key": files / "other.key",
    }
    words = [*ZKPY, *command.split()]
    if source == "variables":
        environment = os.environ | as_variables(right)
    else:
        environment = os.environ | as_variables(wrong)
        words += [f"{option}={value}" for option, value in right.items()]
    assert run_command(secured, tmp_path, command, words, environment) == 0


@pytest.mark.served
@pytest.mark.parametrize("command", CLIENTS)
def test_a_command_gets_past_a_silent_address(secured, tmp_path, command):
    unshuffled = "import random, zkpy.cli; random.shuffle = lambda items: None; zkpy.cli.main()"
    words = [sys.executable, "-c", unshuffled, *command.split()]
    port = secured.admin_port if command == "backup" else secured.client_port
    with silent_address() as silent:
        # More addresses make each share, and so the test, shorter.
        servers = ",".join([silent, *[f"{HOST}:{port}"] * 9])
        environment = os.environ | as_variables(secured.options | {"--server": servers})
        code = run_command(secured, tmp_path, command, words, environment)
    assert code == (1 if command == "status" else 0)  # `status` reports the silent server.


def run_command(secured, tmp_path, command, words, environment):
    (tmp_path / "values.json").write_text('{"rate": 3}')
    (tmp_path / "dump.json").write_text('[\n{"path": "/team/loaded", "data": ""}\n]\n')
    words = words + CLIENTS[command].format(port=secured.client_port).split()
    with subprocess.Popen(words, env=environment, cwd=tmp_path, stdin=subprocess.PIPE) as running:
        try:
            if command == "register":
                until(lambda: secured.client.get_children("/team/services/web"))
            elif command == "config watch":
                until((tmp_path / "watched.json").exists)
                running.terminate()
            running.communicate(timeout=LIMIT_S)
        finally:
            running.kill()
    return running.returncode


@pytest.mark.served
@pytest.mark.parametrize(
    ("line", "changes", "code", "said"),
    [
        ("shell ls /team", {"ZKPY_AUTH": ""}, 1, "the ACL does not permit"),
        ("shell ls /team", {"ZKPY_AUTH": f"digest:a:b\r\ndigest:super:{PASSWORD}\r\n"}, 0, "shop"),
        ("shell ls /team", {"ZKPY_AUTH": PASSWORD}, 2, "ZKPY_AUTH"),
        ("shell -server {hosts} ls /team", {"ZKPY_SERVER": "http://x"}, 0, "shop"),
        ("shell ls /team", {"ZKPY_SERVER": "http://x"}, 2, "ZKPY_SERVER"),
        ("status {hosts}", {"ZKPY_SERVER": "{admin}"}, 0, "leader"),
        ("status {hosts} -s {hosts}", {}, 2, "either with --server or"),
        ("status --cert both.pem", {"ZKPY_KEY": "other.key"}, 0, "leader"),
        ("status --auth digest:super:wrong", {}, 0, "--auth is not checked"),
        ("status --cert own.crt", {}, 0, "leader"),
        ("status", {"ZKPY_CERT": ""}, 2, "needs --cert"),
        ("status", {"ZKPY_KEY": ""}, 2, "own.crt does not have its key"),
        ("status --key other.key", {}, 2, "other.key does not have its key"),
        ("status --ca own.key", {}, 2, "own.key has no certificate"),
        (f"reconfig {CLIENTS['reconfig']}", {"ZKPY_SERVER": "{hosts}/team"}, 0, "joins"),
        ("backup all.backup -s http://{admin} --ca ca.pem", {}, 2, "need https"),
        ("backup all.backup -s http://{admin}", {}, 1, "no member gave a backup"),
        ("backup no/all.backup", {"ZKPY_ADMIN_SERVER": ""}, 2, "in ZKPY_ADMIN_SERVER"),
    ],
)
def test_options_and_variables_combine(secured, files, monkeypatch, line, changes, code, said):
    monkeypatch.chdir(files)
    places = {"hosts": secured.hosts, "admin": f"{HOST}:{secured.admin_port}"}
    environment = as_variables(secured.options)
    environment |= {name: value.format(**places) for name, value in changes.items()}
    done = CliRunner().invoke(zkpy, line.format(**places).split(), env=environment)
    assert (done.exit_code, said in done.output) == (code, True), done.output
    assert PASSWORD not in done.output


@pytest.mark.served
def test_under_zkpy_run_the_commands_use_its_server(secured, tmp_path):
    script = '"$@" shell create /made && "$@" backup all.backup'
    command = [*ZKPY, "run", "--log=log", "--", "sh", "-c", script, "sh", *ZKPY]
    environment = os.environ | as_variables(secured.options)
    subprocess.run(command, env=environment, cwd=tmp_path, check=True, timeout=LIMIT_S)
    assert not secured.client.exists("/made")
    log = (tmp_path / "log").read_text()
    assert "sending a backup" in log
    warnings = [line for line in log.splitlines() if "WARNING" in line]
    # A busy disk may be slow at any time.
    assert [line for line in warnings if "writing a batch to the log took" not in line] == []
