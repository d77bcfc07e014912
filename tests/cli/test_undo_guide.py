"""The guide's commands bring a deleted subtree back, while a client keeps writing."""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event

import pytest

from tests.pages import example
from tests.recipes.servers import started
from tests.waiting import until
from zkpy.testing.realserver import RealEnsemble, free_ports, opens_session


def in_shell(script):
    return ["bash", "-ec", re.sub(r"(?<!\S)zkpy ", f"'{sys.executable}' -m zkpy ", script)]


def keep_writing(client, written, stop):
    while not stop.wait(0.005):
        written.append(client.create("/other/", sequence=True, makepath=True))


@pytest.mark.slow
def test_a_subtree_comes_back_and_nothing_else_changes(tmp_path):
    def run(script):
        return subprocess.check_output(in_shell(script), cwd=tmp_path, text=True)

    with ExitStack() as stack:
        ensemble = stack.enter_context(RealEnsemble(tmp_path))
        client = stack.enter_context(started(ensemble.servers[0].hosts))
        states, written, stop = [], [], Event()
        client.add_listener(states.append)
        client.create("/alive", ephemeral=True)
        pool = stack.enter_context(ThreadPoolExecutor())
        stack.callback(stop.set)
        writer = pool.submit(keep_writing, client, written, stop)
        for name in ("17", "18", "19"):
            client.create(f"/app/orders/{name}", name.encode(), makepath=True)
        run(f"zkpy shell -s {ensemble.hosts} deleteall /app")
        client.create("/app/orders/18", b"later", makepath=True)
        before = len(written)

        (port,) = free_ports(1)
        data_dir = f"data-{ensemble.find_leader().number}"
        run(example("docs/guides/operations/undo.md", "cp -r", {"/var/lib/zkpy": data_dir}))
        zxid = run(example("docs/guides/operations/undo.md", "zkpy log")).split()[0]
        changes = {"2191": str(port), "0x100000a2f": zxid, "zkpy serve": "exec zkpy serve"}
        script = example("docs/guides/operations/undo.md", "zkpy restore", changes)
        spare = stack.enter_context(subprocess.Popen(in_shell(script), cwd=tmp_path))
        stack.callback(spare.terminate)
        until(lambda: opens_session(port))
        changes = {"2191": str(port), "zk1:2181": ensemble.hosts}
        with pytest.raises(subprocess.CalledProcessError) as failure:
            run(example("docs/guides/operations/undo.md", "zkpy dump", changes))
        assert failure.value.returncode == 3, "order 18 differs"

        stop.set()
        writer.result()
        client.sync("/")
        orders = [client.get(f"/app/orders/{name}")[0] for name in ("17", "18", "19")]
        assert orders == [b"17", b"later", b"19"]
        assert before < len(written) == len(client.get_children("/other"))
        assert client.exists("/alive")
        assert states == []
