"""The rules of macOS and Windows, imposed on this machine one at a time."""

import errno
import fcntl
import os
import runpy
import socket
import stat
import subprocess
import sys
import time
from types import SimpleNamespace

import pytest

from zkpy import config
from zkpy.cli.ensemble import free_admin_ports
from zkpy.embedded import EmbeddedServer
from zkpy.recipes.config import store
from zkpy.recipes.config.document import Node
from zkpy.recipes.shared import clock
from zkpy.server import sockets
from zkpy.server.disk.space import measure_free
from zkpy.start.data import fit_volume
from zkpy.storage import fs
from zkpy.testing import Ensemble, Server
from zkpy.testing.realserver import HOST, _are_free, free_ports


def import_afresh(module):
    """A copy of a module that looks at its platform when it is imported."""
    return SimpleNamespace(**runpy.run_path(module.__file__))


def failing_with(code):
    def fail(*arguments):
        raise OSError(code, "the test refuses this")

    return fail


def test_a_session_counts_the_sleep_of_a_mac(monkeypatch):
    monkeypatch.delattr(time, "CLOCK_BOOTTIME", raising=False)
    monkeypatch.setattr(time, "clock_gettime", {time.CLOCK_MONOTONIC: 500}.get)
    assert import_afresh(clock).now() == 500


def test_a_network_folder_of_a_mac_gets_a_plain_sync(monkeypatch):
    synced = []
    monkeypatch.setattr(errno, "ENOTSUP", 45)
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", failing_with(45))
    monkeypatch.setattr(os, "fsync", synced.append)
    import_afresh(fs).OsFile("log", 3).sync()
    assert synced == [3]


def test_a_file_system_without_a_size_is_neither_full_nor_small(monkeypatch):
    volumes = {
        "/": SimpleNamespace(f_blocks=0, f_bavail=0, f_frsize=4096),
        "/full": SimpleNamespace(f_blocks=9, f_bavail=0, f_frsize=4096),
    }
    monkeypatch.setattr(os, "statvfs", volumes.get)
    assert measure_free(["/"]) is None
    assert measure_free(["/", "/full"]) == 0
    assert fit_volume(4 << 20, "/") == 4 << 20


@pytest.fixture
def shared_port(monkeypatch):
    """A port that SO_REUSEADDR lets a second socket bind, as on macOS."""
    monkeypatch.setattr(sockets, "SHARES_PORTS", True)
    monkeypatch.setattr(socket, "SO_REUSEADDR", socket.SO_REUSEPORT)
    return free_ports(1)[0]


def test_the_port_of_another_program_is_in_use_on_a_mac(shared_port, monkeypatch):
    monkeypatch.setattr(config, "ADMIN_PORT", shared_port)
    with socket.create_server((HOST, shared_port)):
        with pytest.raises(OSError, match=os.strerror(errno.EADDRINUSE)):
            sockets.bind_one(socket.AF_INET, (HOST, shared_port))
        assert free_admin_ports(1, others=range(shared_port + 1, 65536)) == []
        assert not _are_free([shared_port])


def test_a_restarted_server_gets_its_port_back_on_a_mac(shared_port):
    address = (HOST, shared_port)
    with socket.create_server(address) as listener, socket.create_connection(address):
        listener.accept()[0].close()
    with sockets.bind_one(socket.AF_INET, address) as bound:
        assert bound.getsockname() == address


def test_a_configuration_is_saved_on_windows(tmp_path, monkeypatch):
    real_open = os.open

    def open_only_files(path, *arguments, **options):
        if os.path.isdir(path):
            raise PermissionError(path)
        return real_open(path, *arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "win32")
        patch.setattr(os, "open", open_only_files)
        store.save(tmp_path / "copy", "/a", Node(1, 1), b"{}")
    assert os.listdir(tmp_path) == ["copy"]


def test_a_configuration_is_saved_where_directories_have_no_sync(tmp_path, monkeypatch):
    codes = [errno.EINVAL, errno.EIO]

    def sync(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(codes.pop(0), "no sync")

    monkeypatch.setattr(os, "fsync", sync)
    store.save(tmp_path / "copy", "/a", Node(1, 1), b"{}")
    with pytest.raises(OSError, match="no sync"):
        store.save(tmp_path / "copy", "/a", Node(1, 1), b"{}")


@pytest.mark.parametrize("kind", [Server, Ensemble, EmbeddedServer])
def test_a_server_on_windows_points_to_wsl(kind, monkeypatch):
    monkeypatch.setattr(sys, "platform", "win32")
    with pytest.raises(OSError, match="WSL.*zkpy-recipes"), kind():
        pytest.fail("the server has started")


def test_the_command_on_windows_points_to_wsl():
    program = (
        "import asyncio, sys; sys.platform = 'win32'; sys.modules['fcntl'] = None\n"
        "from zkpy.cli import main; main(['--help'])"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 1 and "WSL" in line
