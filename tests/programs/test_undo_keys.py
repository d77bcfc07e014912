"""The guide's commands bring keys back, but make no lease or lock permanent."""

import json
import shutil
import subprocess

import pytest

from tests import debian
from tests.differential.real_consul import NEEDS, find_consul, running_zkpy
from tests.json_clients import Etcd, opened
from tests.pages import example
from tests.waiting import until
from zkpy.testing import Server

pytestmark = [pytest.mark.served, pytest.mark.slow]


def require(program, package):
    if not debian.install(package, lambda: shutil.which(program)):
        pytest.skip(f"{program} is missing: apt-get install {package}")


def test_no_key_with_a_lease_is_copied():
    require("etcdctl", "etcd-client")
    with Server() as spare, Server() as live:
        earlier, present = Etcd(spare.etcd_port), Etcd(live.etcd_port)
        for lease in (7, 8):
            earlier("lease/grant", ID=lease, TTL=600)
            earlier.put(b"app/holder-%d" % lease, lease=lease)
        earlier.put(b"app/setting")
        changes = {
            ":2389": f":{spare.etcd_port}",
            "zk1:2379": f"127.0.0.1:{live.etcd_port}",
        }
        script = example("docs/guides/operations/undo.md", "make-mirror", changes)
        revoke, _, mirror = script.strip().rpartition("\n")
        subprocess.run(["bash", "-ec", revoke], check=True)
        with subprocess.Popen(mirror.split()) as process:
            try:
                until(lambda: present("kv/range", key=b"app/setting").get("kvs"))
            finally:
                process.kill()
        assert len(present.everything()) == 1


def test_no_key_of_a_lock_is_copied(tmp_path):
    program = find_consul() or pytest.skip(NEEDS)
    require("jq", "jq")
    require("curl", "curl")

    def ask(server, method, path):
        with opened(server.port, method, f"/v1/{path}") as answer:
            return json.load(answer)

    with running_zkpy(tmp_path / "spare") as spare, running_zkpy(tmp_path / "live") as live:
        session = ask(spare, "PUT", "session/create")["ID"]
        assert ask(spare, "PUT", f"kv/app/the%20leader?acquire={session}")
        assert ask(spare, "PUT", f"session/destroy/{session}")  # as a restore does
        assert ask(spare, "PUT", "kv/app/setting")
        changes = {
            "consul kv": f"{program} kv",
            ":8510": f":{spare.port}",
            "zk1:8500": f"127.0.0.1:{live.port}",
        }
        script = example("docs/guides/operations/undo.md", "consul kv export", changes)
        subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True)
        assert ask(live, "GET", "kv/?keys") == ["app/setting"]
