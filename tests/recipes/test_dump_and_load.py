"""`zkpy dump` and `zkpy load`.  Like the recipes, they are tested with Apache ZooKeeper too."""

import json
import tracemalloc
from contextlib import closing, redirect_stdout

import attrs
import pytest
from click.testing import CliRunner
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_acl, make_digest_acl

from tests.waiting import until
from zkpy.base.errors import ConfigError
from zkpy.cli.client import pipeline
from zkpy.cli.client.requests import create_container
from zkpy.cli.main import zkpy
from zkpy.cli.subtrees import plan
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber
from zkpy.recipes.queue import Queue
from zkpy.testing.proxy import LIMIT_S, Fault

ANN = [make_digest_acl("ann", "secret", all=True)]
AS_ANN = "--auth=digest:ann:secret"
AS_BOB = "--auth=digest:bob:secret"
VALUES = [None, b"", b"\xff\0", 'é"\\\r\n\u202e😀'.encode(), b"\x1b[2J", b"x" * 1_048_000]


@attrs.frozen
class Settings:
    rate: int


@pytest.fixture
def run(server):
    def run_command(command, *words, file=None, code=0, hosts=server.hosts):
        if isinstance(file, list):
            file = json.dumps(file)
        done = CliRunner().invoke(
            zkpy, [command, "-s", hosts, *words], file, catch_exceptions=False
        )
        assert code in (None, done.exit_code), done.stderr
        return done

    return run_command


def read_tree(client, path):
    children = {name: read_tree(client, f"{path}/{name}") for name in client.get_children(path)}
    return client.get(path)[0], client.get_acls(path)[0], children


def test_data_and_acls_survive_and_ephemerals_are_left_out(run, client, root):
    client.add_auth("digest", "ann:secret")
    for number, value in enumerate(VALUES):
        client.create(f"{root}/a/read only/ü{number}", value, makepath=True)
    client.set_acls(f"{root}/a/read only", READ_ACL_UNSAFE)
    create_container(client, f"{root}/a/box", b"", OPEN_ACL_UNSAFE)
    client.set_acls(f"{root}/a", ANN)
    expected = read_tree(client, f"{root}/a")
    client.create(f"{root}/a/alive", ephemeral=True)
    dumped = run("dump", f"{root}/a/", AS_ANN)
    assert f"Left out 1 ephemeral znode ({root}/a/alive)" in dumped.stderr
    assert dumped.stdout.replace("\n", "").isprintable()
    assert dumped.stdout.isascii(), "PowerShell would decode other bytes with its code page"
    assert len(json.loads(dumped.stdout)) == 9

    assert "--auth" in run("load", "-", f"{root}/b/c", file=dumped.stdout, code=1).stderr
    assert client.exists(f"{root}/b") is None
    run("load", "-", f"{root}/b/c", AS_BOB, file=dumped.stdout)
    assert read_tree(client, f"{root}/b/c") == expected
    assert "Created 0" in run("load", "-", f"{root}/b/c", AS_ANN, file=dumped.stdout).stdout
    assert "hides" in run("load", "-", f"{root}/b/c", AS_BOB, file=dumped.stdout, code=3).stderr


@pytest.mark.parametrize("acl", [ANN, ANN + READ_ACL_UNSAFE], ids=["data", "digest"])
def test_a_dump_that_an_acl_restricts_fails_and_cannot_be_loaded(run, client, root, acl):
    client.create(root)
    client.create(f"{root}/hidden", acl=acl)
    dumped = run("dump", root, code=1)
    assert f"{root}/hidden" in dumped.stderr
    assert "cut short" in run("load", "-", file=dumped.stdout, code=1).stderr


@pytest.mark.parametrize(
    ("acl", "change"),
    [(ANN + READ_ACL_UNSAFE, "data"), (ANN + READ_ACL_UNSAFE, "child"), (ANN, "child")],
)
def test_an_acl_in_the_ensemble_stops_a_load_before_it_writes(run, client, root, acl, change):
    client.create(root)
    client.create(f"{root}/b", acl=acl)
    file = json.loads(run("dump", root, AS_ANN).stdout)
    file.append({"path": f"{root}/a", "data": "x" * pipeline.BATCH_BYTES})
    if change == "data":
        file[1]["data"] = "other"
    else:
        file.append({"path": f"{root}/b/child"})
    client.add_auth("digest", "ann:secret")
    before = client.exists(f"{root}/b")
    refusal = run("load", "-", "--overwrite", file=file, code=1).stderr
    assert client.exists(f"{root}/a") is None
    assert f"({root}/b): an ACL forbids this" in refusal
    run("load", "-", "--overwrite", "--dry-run", AS_ANN, file=file)
    assert client.exists(f"{root}/b") == before
    run("load", "-", "--overwrite", AS_ANN, file=file)


def test_a_load_needs_no_right_to_read_a_parent(run, client, root):
    client.create(root, acl=[make_acl("world", "anyone", create=True)])
    run("load", "-", file=[{"path": root}, {"path": f"{root}/a"}], code=3)
    assert client.exists(f"{root}/a")


def test_a_version_needs_no_identity_if_anyone_may_write(run, root):
    file = [{"path": root, "data": "x", "acl": ["world:anyone:rw"], "version": 3}]
    run("load", "-", file=file)
    assert json.loads(run("dump", root).stdout) == file


def test_a_chroot_has_its_own_zookeeper_znode(run, client, root, server):
    file = [{"path": "/", "data": "top", "sequence": 3}, {"path": "/zookeeper", "data": ""}]
    run("load", "-", file=file, hosts=server.hosts + root)
    assert client.get(root)[0] == b"top"
    assert json.loads(run("dump", "/", hosts=server.hosts + root).stdout) == file
    assert "belongs to the servers" in run("load", "-", "--keep-existing", file=file, code=1).stderr
    assert "no such znode" in run("dump", f"{root}/missing", code=1).stderr


def test_nothing_is_overwritten_unless_told(run, client, root):
    client.create(root, b"later")
    file = [{"path": root, "data": "old", "acl": ["world:anyone:r"]}, {"path": f"{root}/a"}]
    before = client.get(root)
    assert "nothing was written" in run("load", "-", file=file, code=1).stderr
    listed = run("load", "-", "--overwrite", "--dry-run", AS_BOB, file=file).stdout
    assert listed.startswith(f"create {root}/a\noverwrite {root}\n")
    assert client.get(root) == before
    children = {"a": (b"", OPEN_ACL_UNSAFE, {})}
    run("load", "-", "--keep-existing", file=file, code=3)
    assert read_tree(client, root) == (b"later", OPEN_ACL_UNSAFE, children)
    run("load", "-", "--overwrite", AS_BOB, file=file)
    assert read_tree(client, root) == (b"old", READ_ACL_UNSAFE, children)


def load_without_writing_data(run, file, *words):
    def fail(client, operations):
        raise ConfigError("interrupted")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pipeline, "write", fail)
        assert "interrupted" in run("load", "-", *words, file=file, code=1).stderr


@pytest.mark.parametrize("acl", ["world:anyone:cdrwa", "world:anyone:r"])
def test_the_acl_of_the_file_never_discloses_the_data_that_it_replaces(run, client, root, acl):
    client.create(root, b"later secret", acl=ANN)
    file = [{"path": root, "data": "old", "acl": [acl]}]
    load_without_writing_data(run, file, "--overwrite", AS_ANN)
    run("load", "-", "--keep-existing", AS_ANN, file=file, code=3)
    with pytest.raises(NoAuthError):
        client.get(root)
    run("load", "-", "--overwrite", AS_ANN, file=file)
    assert client.get(root)[0] == b"old"
    assert len(client.get_acls(root)[0]) == 1


def test_a_later_configuration_keeps_its_acl(run, client, root):
    publisher = ConfigPublisher(client, root, Settings)
    publisher.publish(Settings(1))
    file = run("dump", root).stdout
    publisher.publish(Settings(2))
    client.set_acls(root, ANN)
    run("load", "-", "--overwrite", AS_ANN, file=file, code=3)
    with pytest.raises(NoAuthError):
        client.get(root)


def test_another_file_does_not_open_an_unfinished_znode(run, client, root):
    client.create(root)
    file = [{"path": root, "acl": ["world:anyone:r"]}, {"path": f"{root}/a"}]
    load_without_writing_data(run, file, "--overwrite", AS_BOB)
    assert "nothing was written" in run("load", "-", AS_BOB, file=[{"path": root}], code=1).stderr


def test_a_load_never_gives_its_rights_to_all_clients(run, client, root):
    file = [{"path": root, "acl": ["world:anyone:r"]}, {"path": f"{root}/a"}]
    assert "--auth" in run("load", "-", file=file, code=1).stderr
    assert client.exists(root) is None


def test_a_znode_that_appears_during_a_load_keeps_its_data(run, client, root, monkeypatch):
    item, write = f"{root}-0000000000", pipeline.write

    def write_after_another_client(loader, operations):
        client.create(item, b"later")
        write(loader, operations)

    monkeypatch.setattr(pipeline, "write", write_after_another_client)
    monkeypatch.setattr(plan, "WRITES_AT_ONCE", 0)
    file = [{"path": item, "data": "x" * pipeline.BATCH_BYTES, "version": 1}]
    run("load", "-", file=file, code=1)
    assert client.get(item)[0] == b"later"


def test_a_dump_never_has_new_data_with_an_old_acl(run, client, root, monkeypatch):
    client.add_auth("digest", "ann:secret")
    client.create(root)
    send = pipeline._send

    def send_after_a_change(*arguments):
        monkeypatch.setattr(pipeline, "_send", send)
        client.set_acls(root, ANN)
        client.set(root, b"secret")
        return send(*arguments)

    monkeypatch.setattr(pipeline, "_send", send_after_a_change)
    (znode,) = json.loads(run("dump", root, AS_ANN).stdout)
    assert (znode["data"], znode.get("acl")) == ("secret", [f"digest:{ANN[0].id.id}:cdrwa"])


@pytest.mark.parametrize(
    ("last", "said"),
    [
        ({"path": "/a"}, "/a twice"),
        ({"path": "/a/b/c"}, 'add {"path": "/a/b"}'),
        ({"path": "/a/b/c"}, "exists, add its line from a new dump"),
        ({"path": "/a/b", "data": 1}, "put quotes"),
        ({"path": "/a/b", "data": "x" * (1 << 20)}, "--max-buffer"),
    ],
)
def test_the_whole_file_is_checked_first(run, client, root, last, said):
    assert said in run("load", "-", root, file=[{"path": "/a"}, last], code=1).stderr
    assert client.exists(root) is None


@pytest.mark.parametrize(
    ("room", "version", "sequence", "fits"),
    [
        (1_000_000, 3000, 400, True),
        (1_000_000, 9000, 1, False),
        (2000, 30, 1, False),
        (0, 2, 1, False),
    ],
)
def test_numbers_come_back_and_each_multi_leaves_the_right_data(
    run, client, root, monkeypatch, room, version, sequence, fits
):
    send, seen = pipeline._send, []

    def send_and_read(loader, multi, batch):
        result = send(loader, multi, batch)
        if batch[0].path == root and result.get():
            seen.append(loader.get(root)[0])
        return result

    data = "x" * (0xFFFFF - 47 - len(root) - room)
    file = [{"path": root, "data": data, "version": version, "sequence": sequence}]
    with monkeypatch.context() as patch:
        patch.setattr(pipeline, "_send", send_and_read)
        run("load", "-", file=file)
    assert set(seen) == {data.encode()}
    assert (len(seen) == 1) is fits
    assert json.loads(run("dump", root).stdout) == file


@pytest.mark.parametrize(
    ("field", "option"), [("version", "--skip-versions"), ("sequence", "--skip-numbers")]
)
def test_numbers_go_back_only_if_the_operator_accepts_that(run, client, root, field, option):
    file = [{"path": root, "data": ""}, {"path": f"{root}/a", "data": "", field: 2_000_000}]
    refusal = run("load", "-", "--keep-existing", file=file, code=1).stderr
    assert f"{option} 2000000," in refusal and "--accept-loss" in refusal
    file[1][field] = 50
    file.append({"path": f"{root}/b", "data": "", field: 30})
    run("load", "-", option, "79", file=file, code=1)
    assert client.exists(root) is None
    assert f"{root}/a " in run("load", "-", option, "79", "--accept-loss", file=file).stderr
    assert [znode.get(field) for znode in json.loads(run("dump", root).stdout)[1:]] == [None, 30]
    run("load", "-", option, "50", file=file)
    assert json.loads(run("dump", root).stdout)[1:] == file[1:]


@pytest.mark.parametrize("field", ["version", "sequence"])
def test_an_acl_that_forbids_a_raise_stops_a_load_before_it_writes(run, client, root, field):
    client.create(root)
    client.create(f"{root}/b", b"kept", acl=ANN + READ_ACL_UNSAFE)
    file = json.loads(run("dump", root, AS_ANN).stdout)
    file[1][field] = 5
    file.append({"path": f"{root}/a", "data": "x" * pipeline.BATCH_BYTES})
    before = client.get(f"{root}/b")
    refusal = run("load", "-", file=file, code=1).stderr
    assert client.exists(f"{root}/a") is None
    assert f"{root}/b forbids" in refusal and "--accept-loss" in refusal
    run("load", "-", "--accept-loss", file=file)
    assert client.exists(f"{root}/a")
    run("load", "-", "--dry-run", AS_ANN, file=file)
    assert client.get(f"{root}/b") == before
    run("load", "-", AS_ANN, file=file)
    assert json.loads(run("dump", f"{root}/b", AS_ANN).stdout) == [file[1]]


def test_data_that_is_sent_again_counts_against_the_limit(run, root):
    file = [{"path": root, "data": "x" * 1_048_000, "version": 10_000}]
    assert "--skip-versions" in run("load", "-", file=file, code=1).stderr


def test_every_znode_that_still_differs_is_named(run, client, root):
    paths = [client.create(f"{root}/epoch-{number}", b"1", makepath=True) for number in range(9)]
    file = [{"path": root}, *({"path": path, "data": "40", "version": 40} for path in paths)]
    said = run("load", "-", "--keep-existing", file=file, code=3).stderr
    assert said.splitlines()[:-1] == [f"{path} has other data." for path in paths]
    run("load", "-", "--overwrite", file=file)
    assert json.loads(run("dump", root).stdout)[1:] == file[1:]
    run("load", "-", "--keep-existing", file=file)


def test_a_loaded_queue_keeps_its_order_and_its_tokens(run, client, root):
    with closing(Queue(client, f"{root}/a")) as queue:
        queue.put_all([b"0", b"1", b"2", b"3", b"4"])
        for _ in range(3):
            queue.take(LIMIT_S).done()
        with queue.take(LIMIT_S):
            file = run("dump", f"{root}/a").stdout
    advice = run("load", "-", f"{root}/b", "--skip-numbers=0", file=file).stderr
    assert f"{root}/b/entries" in advice
    needed = advice.partition("--skip-numbers ")[2].partition(",")[0]
    assert run("load", "-", f"{root}/b", "--skip-numbers", needed, file=file).stderr == ""
    with closing(Queue(client, f"{root}/b")) as queue:
        queue.put(b"5")
        for expected in [(b"3", 2), (b"4", 1), (b"5", 1)]:
            with queue.take(LIMIT_S) as item:
                assert (item.value, item.token) == expected


def test_a_loaded_configuration_is_accepted_and_continues(run, client, root):
    publisher = ConfigPublisher(client, root, Settings)
    for rate in (1, 2, 3):
        publisher.publish(Settings(rate))
    with ConfigSubscriber(client, root, Settings, name="running") as running:
        running.wait(timeout=LIMIT_S)
        until(
            lambda: (
                client.exists(f"{root}/subscribers") and client.get_children(f"{root}/subscribers")
            )
        )
        file = run("dump", root).stdout
        client.delete(root, recursive=True)
        run("load", "-", file=file)
    with ConfigSubscriber(client, root, Settings) as subscriber:
        subscriber.wait(timeout=LIMIT_S)
        assert (subscriber.revision, subscriber.refused) == (3, None)
    assert publisher.rollback(1) == 4
    assert f"rollback {root} 3" in run("load", "-", "--overwrite", file=file, code=3).stderr
    assert publisher.current().revision == client.exists(root).version == 4


def test_a_second_load_finishes_one_that_was_cut(run, proxy, root, when, monkeypatch):
    monkeypatch.setattr(pipeline, "BATCH_BYTES", 1)
    monkeypatch.setattr(pipeline, "BATCHES_AHEAD", 0)
    monkeypatch.setattr(plan, "WRITES_AT_ONCE", 1)
    read_only = {"data": "x", "acl": ["world:anyone:r"]}
    for request in range(1, 100):
        top = f"{root}-{request}"
        file = [
            {"path": top, "sequence": 3, **read_only},
            {"path": f"{top}/item-0000000002", "version": 2, **read_only},
        ]
        proxy.arm(Fault(request, when))
        first = run("load", "-", AS_BOB, file=file, hosts=proxy.hosts, code=None)
        run("load", "-", AS_BOB, file=file)
        assert json.loads(run("dump", top).stdout) == file
        if first.exit_code == 0:
            break
    assert 10 < request < 20


@pytest.mark.slow
def test_memory_does_not_follow_the_size_of_the_data(server, client, root, tmp_path):
    for number in range(200):
        client.create(f"{root}/a/{number}", b"x" * 100_000, makepath=True)
    file = tmp_path / "dump.json"
    tracemalloc.start()
    try:
        with file.open("w") as out, redirect_stdout(out):
            zkpy(["dump", "-s", server.hosts, f"{root}/a"], standalone_mode=False)
        zkpy(["load", "-s", server.hosts, str(file), f"{root}/b"], standalone_mode=False)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert len(client.get_children(f"{root}/b")) == 200
    client.delete(root, recursive=True)
    assert peak < file.stat().st_size / 4
