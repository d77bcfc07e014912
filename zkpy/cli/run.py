"""`zkpy run -- COMMAND`: run a test suite, or any command, with a server of its own."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from typing import Final

import click

from zkpy.base.words import describe_error
from zkpy.cli.child import EXIT_SIGINT, check_command, end_by_sigint, pass_on, refuse, wait_for
from zkpy.testing.java import stand_in
from zkpy.testing.realserver import HOST, ServerNotServing, free_ports
from zkpy.testing.server import Server

NAMES_OF_HOSTS: Final = (
    "ZOOKEEPER_HOSTS",
    "ZOOKEEPER_CONNECT",
    "ZOOKEEPER_SERVERS",
    "KAFKA_ZOOKEEPER_CONNECT",
    "ZK_HOSTS",
    "ZKPY_SERVER",
)


@click.command(
    short_help="Run a test suite with a server of its own.",
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.option("--log", metavar="FILE", help="Keep the server's log in this file.")
@click.argument("command", metavar="-- COMMAND", nargs=-1, required=True, type=click.UNPROCESSED)
def run(log: str | None, command: tuple[str, ...]) -> None:
    """Run COMMAND with a server on a free port, and exit with its code.

    The server's address is in the environment: ZOOKEEPER_HOSTS=127.0.0.1:PORT, ETCDCTL_ENDPOINTS
    for etcd's clients, CONSUL_HTTP_ADDR for Consul's, ZKPY_SERVER for zkpy's commands, and other
    names that docs/guides/programs/testing.md lists. The server's data is deleted afterwards.
    Suites that use kazoo.testing need no Java.
    """
    if log is not None and not os.access(os.path.dirname(log) or ".", os.W_OK):
        refuse(f"--log {log}: cannot write there")
    check_command(command[0])
    caught_signals: set[int] = set()
    with tempfile.TemporaryDirectory(prefix="zkpy-run-") as scratch:
        consul_port, admin_port = free_ports(2)
        admin = f"admin.enableServer=true\nadmin.serverPort={admin_port}"
        server = Server(scratch, settings=f"consulPort={consul_port}\n{admin}")
        try:
            with server:
                command_env = {**os.environ, **environment(server)}
                command_env["CONSUL_HTTP_ADDR"] = f"{HOST}:{consul_port}"
                command_env["ZKPY_ADMIN_SERVER"] = f"{HOST}:{admin_port}"
                for name in ("ZKPY_CA", "ZKPY_CERT", "ZKPY_KEY"):  # This server has no TLS.
                    command_env.pop(name, None)
                signal.signal(signal.SIGINT, lambda number, frame: caught_signals.add(number))
                code = run_command(command, command_env)
                ended = server.process is None or server.process.poll() is not None
        except (OSError, ServerNotServing) as why:
            refuse(f"cannot start a server: {describe_error(why)}")
        finally:
            if log is not None:
                shutil.copyfile(server.log, log)
        if ended:
            last = server.log.read_text(errors="replace").splitlines()[-20:]
            click.echo("\n".join(["zkpy: the server ended before the command:", *last]), err=True)
    if code == EXIT_SIGINT and signal.SIGINT in caught_signals:
        end_by_sigint()
    sys.exit(code)


def environment(server: Server) -> dict[str, str]:
    """The server's address under the names that programs read, and what kazoo.testing needs."""
    port = str(server.port)
    return {
        **dict.fromkeys(NAMES_OF_HOSTS, server.hosts),
        **dict.fromkeys(("ZOOKEEPER_HOST", "ZK_HOST"), HOST),
        **dict.fromkeys(("ZOOKEEPER_PORT", "ZK_PORT"), port),
        "ZOOKEEPER_URL": f"zookeeper://{server.hosts}",
        "ETCDCTL_ENDPOINTS": server.etcd,
        **dict.fromkeys(("ETCD_ENDPOINTS", "ETCD_URL"), f"http://{server.etcd}"),
        "ETCD_HOST": HOST,
        "ETCD_PORT": str(server.etcd_port),
        **stand_in(server.directory, server.log),
    }


def run_command(command: tuple[str, ...], env: dict[str, str]) -> int:
    """Run the command, and return its exit code.

    Ctrl-C reaches the command by itself.  SIGTERM is passed on."""
    child = subprocess.Popen(command, env=env)

    signal.signal(signal.SIGTERM, lambda number, frame: pass_on(number, child))
    return wait_for(child)
