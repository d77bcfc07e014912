"""A member that has lost its disk knows no users and no ACLs.  Its console must not go by that."""

import shutil
import signal
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from tests.console.ensemble import Consoles
from tests.programs.processes import read
from tests.server.all_ports import send
from tests.waiting import until

JSON = {"Content-Type": "application/json"}
REQUESTS = [
    (f"{store}{verb}", {"path": path, "below": top, "text": "e", "size": 9, "data": ""})
    for store, top in (("", "/own"), ("etcd/", ""), ("consul/", ""))
    for verb, path in (("node", top or "secret"), ("children", top), ("search", ""))
] + [(f"{store}/create", {"path": "new", "data": ""}) for store in ("etcd", "consul")]


def protect(ensemble):
    server = ensemble.members[0]
    server.consul("kv/secret", b"1")
    for route, request in (
        ("kv/put", {"key": b"secret"}),
        ("auth/user/add", {"name": "root", "password": "pw"}),
        ("auth/user/grant", {"user": "root", "role": "root"}),
        ("auth/enable", {}),
    ):
        server.etcd(route, request)
    client = KazooClient(ensemble.hosts, auth_data=[("digest", "ann:pw")])
    client.start(timeout=30)
    for path in ("/own", "/zkpy/kv"):
        client.create(path, acl=[make_digest_acl("ann", "pw", all=True)])
    client.stop()
    client.close()


def ask_if_served(port, name, body):
    """After a long election, the console needs up to a second to notice the leader."""
    status, said = send(port, "POST", f"/console/api/{name}", body, JSON)
    return (status, said) if status < 500 else None


def test_a_stranger_gets_nothing_from_a_member_that_is_catching_up(tmp_path):
    ensemble = Consoles(tmp_path)
    with ensemble, ThreadPoolExecutor(len(REQUESTS)) as pool:
        ensemble.start()
        protect(ensemble)
        empty = ensemble.follower
        others = [server.process for server in ensemble.members if server is not empty]
        empty.end()
        shutil.rmtree(empty.data)
        empty.data.mkdir()
        (empty.data / "myid").write_text(f"{empty.number}\n")
        try:
            for process in others:
                process.send_signal(signal.SIGSTOP)
            empty.start()
            until(lambda: read(empty.console_port, "/"))
            asked = [
                pool.submit(send, empty.console_port, "POST", f"/console/api/{name}", body, JSON)
                for name, body in REQUESTS
            ]
            assert not wait(asked, timeout=0.5).done, "the requests wait for a leader"
        finally:
            for process in others:
                process.send_signal(signal.SIGCONT)
        for (name, _), answer in zip(REQUESTS, asked, strict=True):
            status, said = answer.result()
            has_no_leader = status >= 500  # on a busy machine, the election may take too long
            assert status in (401, 403) or has_no_leader, (name, said)
        empty.until_serving()
        for name, body in REQUESTS:
            status, said = until(partial(ask_if_served, empty.console_port, name, body))
            assert status in (401, 403), (name, said)
