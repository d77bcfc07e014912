"""A directory with the manual's programs, a server for them, and the processes that run them."""

import contextlib
import importlib.util
import os
import signal
import subprocess
import sys

import attrs
import pytest

from tests.pages import example
from tests.recipes.conftest import client, connect, root, server  # noqa: F401
from tests.waiting import LIMIT_S, until
from zkpy.recipes.config import ConfigPublisher

HOSTS = "zk1:2181,zk2:2181,zk3:2181"
PROGRAMS = {
    "coordination.py": example("docs/guides/programs/hosts.md", "# coordination.py"),
    "gunicorn.conf.py": example("docs/guides/programs/hosts.md", "# gunicorn.conf.py"),
    "web.py": example("docs/guides/programs/hosts.md", "# web.py"),
    "jobs.py": example("docs/guides/programs/hosts.md", "# jobs.py"),
    "sales/apps.py": example("docs/guides/programs/hosts.md", "# apps.py"),
    "sales/urls.py": example("docs/guides/programs/hosts.md", "# urls.py"),
    "sales/test_sales.py": example("docs/guides/programs/hosts.md", "# test_sales.py"),
    "test_shop.py": example("docs/guides/programs/hosts.md", "# test_shop.py"),
    "shop.py": example("docs/guides/recipes/asyncio.md", "# shop.py"),
}


@attrs.frozen
class Settings:
    rate: float


def need(module):
    """Skip the test without it.  The module is not imported, since gevent would change pytest."""
    if importlib.util.find_spec(module) is None:
        pytest.skip(f"{module} is missing: scripts/test -e hosts")


class Site:
    def __init__(self, directory, hosts, publisher, stack):
        self.directory, self.hosts = directory, hosts
        self._publisher, self._stack, self._log = publisher, stack, directory / "log"
        for name, text in PROGRAMS.items():
            self.write(name, text.replace(HOSTS, hosts))
        self.publish(2)

    def write(self, name, text):
        (self.directory / name).parent.mkdir(exist_ok=True)
        (self.directory / name).write_text(text)

    def publish(self, rate):
        self._publisher.publish(Settings(rate))

    def said(self):
        return self._log.read_text()

    def start(self, module, *arguments, **variables):
        """Run `python -m MODULE`.  The end of the test kills it and its workers."""
        if not (self.directory / f"{module}.py").exists():
            need(module)
        home = dict.fromkeys(("HOME", "XDG_RUNTIME_DIR"), str(self.directory))
        with self._log.open("ab") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", module, *arguments],
                cwd=self.directory,
                env={**os.environ, **home, **variables},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._stack.callback(kill_group, process)
        return process

    def run(self, module, *arguments, **variables):
        assert self.start(module, *arguments, **variables).wait(3 * LIMIT_S) == 0, self.said()

    def until(self, condition):
        return until(condition, explain=self.said)

    def stop(self, process):
        process.terminate()
        process.wait(LIMIT_S)
        assert "Traceback" not in self.said()
        assert "forked" not in self.said()


def kill_group(process):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@pytest.fixture
def site(server, client, root, tmp_path):  # noqa: F811
    publisher = ConfigPublisher(client, f"{root}/config/shop", Settings)
    with contextlib.ExitStack() as stack:
        yield Site(tmp_path, server.hosts + root, publisher, stack)
