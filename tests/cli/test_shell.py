"""`zkpy shell` against a real server: every command, its errors, and completion."""

import re
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager

import click
import pytest
from click.testing import CliRunner
from kazoo.protocol.states import Callback

from tests import os_messages
from zkpy.cli.client import requests
from zkpy.cli.client.link import Client, Link
from zkpy.cli.main import zkpy
from zkpy.cli.shell import DONE, REFUSED, WRONG, Prompt, verbs_in_order
from zkpy.cli.shell_commands import quotas
from zkpy.cli.shell_commands.acls import parse_acl, show_acl
from zkpy.cli.shell_commands.arguments import BY_NAME
from zkpy.cli.shell_commands.context import Context
from zkpy.testing.realserver import free_ports

LIMIT_S = 30


@contextmanager
def serving(data, port="0"):
    """Run a server; yields its HOST:PORT."""
    options = ["--port", port, "--data-dir", str(data), "-DextendedTypesEnabled=true"]
    options.append("-Dadmin.enableServer=false")
    child = subprocess.Popen(
        [sys.executable, "-m", "zkpy", "serve", *options], stderr=subprocess.PIPE, text=True
    )
    assert child.stderr is not None
    with child.stderr as stderr:
        found = re.search(r'KazooClient\("(.+)"\)', stderr.readline())
        yield found[1]
        child.send_signal(signal.SIGTERM)
        assert child.wait(LIMIT_S) == 0


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    """The address of a server for this module alone."""
    with serving(tmp_path_factory.mktemp("shell") / "data") as hosts:
        yield hosts


@pytest.fixture
def link(hosts):
    link = Link(hosts, LIMIT_S)
    yield link
    link.close()


@pytest.fixture
def client(link):
    """A connected client; the server has no znodes."""
    client = link.client
    for name in set(client.get_children("/")) - {"zookeeper"}:
        client.delete(f"/{name}", recursive=True)
    return client


class Shell:
    """Runs lines and collects their output."""

    def __init__(self, link, capsys):
        self.said = []
        self.heard = threading.Event()
        self.interrupt_at = None
        self.context = Context(link, self.tell)
        self.prompt = Prompt(self.context)
        self._capsys = capsys

    def tell(self, said):
        line = said if isinstance(said, str) else said.decode()
        self.said.append(line)
        self.heard.set()
        if line == self.interrupt_at:
            raise KeyboardInterrupt

    def until(self, line):
        while line not in self.said:
            self.heard.clear()
            if line not in self.said:
                assert self.heard.wait(LIMIT_S), (line, self.said)

    def __call__(self, line):
        self.said.clear()
        assert self.prompt.run_line(line) == DONE, self._capsys.readouterr().err
        return "\n".join(self.said)

    def refused(self, line, code=REFUSED):
        assert self.prompt.run_line(line) == code
        return self._capsys.readouterr().err


@pytest.fixture
def do(link, client, capsys):
    return Shell(link, capsys)


# --- znodes -----------------------------------------------------------------------------


def test_create_get_set_delete(do, client):
    assert do('create /a "two words"') == "Created /a"
    assert do("get /a") == "two words"
    assert "dataVersion = 1" in do("set -s /a new")
    assert do("get -s /a").splitlines()[0] == "new"
    assert "/a: version mismatch" in do.refused("set -v 0 /a x")
    assert "/a: version mismatch" in do.refused("delete -v 7 /a")
    assert "the znode exists" in do.refused("create /a")
    assert "/b/c: its parent does not exist" in do.refused("create /b/c")
    do("delete /a")
    assert "no such znode" in do.refused("get /a")
    assert "no such znode" in do.refused("stat /a")
    assert client.exists("/a") is None


@pytest.mark.parametrize("line", ["set /a -- -x", "set -- /a -x", "set -s /a -- -x"])
def test_data_may_begin_with_a_dash_after_two_dashes(do, client, line):
    client.create("/a")
    do(line)
    assert client.get("/a")[0] == b"-x"


def test_a_negative_number_is_data(do, client):
    client.create("/a")
    do("set -v -1 /a -5")
    assert client.get("/a")[0] == b"-5"


def test_a_hash_within_a_line_is_data(do, client):
    do("create /a #1")
    assert client.get("/a")[0] == b"#1"
    do("set /a one#two")
    assert client.get("/a")[0] == b"one#two"


def test_create_makes_every_kind_of_znode(do, client):
    do("create /q")
    assert do("create -s /q/n-") == "Created /q/n-0000000000"
    assert do("create -s /q/") == "Created /q/0000000001"
    do("create -e /mine")
    assert client.exists("/mine").ephemeralOwner == client.client_id[0]
    assert do("getEphemerals") == "/mine"
    assert do("create -c /box") == "Created /box"
    assert do("create -t 60000 /soon x") == "Created /soon"
    assert do("create -s -t 60000 /soon/n-") == "Created /soon/n-0000000000"
    assert "cannot be used with -e, -s or -t" in do.refused("create -c -e /x", WRONG)
    assert "cannot be used with -e" in do.refused("create -t 5 -e /x", WRONG)
    assert "an ephemeral znode cannot have children" in do.refused("create /mine/x")


def test_ls_tree_and_count_show_the_subtree(do, client):
    client.create("/a/b/c", b"", makepath=True)
    client.create("/a/d")
    assert do("ls /a") == "b\nd"
    assert do("ls -R /a") == "/a\n/a/b\n/a/b/c\n/a/d"
    assert "numChildren = 2" in do("ls -s /a")
    assert do("tree /a") == "/a\n├── b\n│   └── c\n└── d"
    assert do("tree -d 1 /a") == "/a\n├── b\n└── d"
    assert do("count /a") == "3"
    assert do("ls") == "a\nzookeeper"
    assert "the znode has children" in do.refused("delete /a")
    do("deleteall /a")
    assert "-s cannot be used with -R" in do.refused("ls -R -s /", WRONG)
    for line in ("ls -R /a", "tree /a", "tree -d 0 /a", "deleteall /a"):
        assert "no such znode" in do.refused(line)
    assert do.said == []
    assert do("ls /") == "zookeeper"


def test_a_listing_goes_on_past_a_znode_that_may_not_be_read(do, client):
    for path in ("/a/b/hidden", "/a/c/d", "/a/e/hidden"):
        client.create(path, makepath=True)
    do("setAcl /a/b world:anyone:a")
    do("setAcl /a/e world:anyone:a")
    for line, last in (("ls -R /a", "/a/e"), ("tree /a", "└── e")):
        do.said.clear()
        named = [each.partition(": the ACL")[0] for each in do.refused(line).splitlines()]
        assert named == ["/a/b", "/a/e"]
        assert len(do.said) == 5 and do.said[-1] == last
    do("setAcl /a/b world:anyone:cdrwa")
    do("setAcl /a/e world:anyone:cdrwa")


@pytest.mark.parametrize("size", [1, 2, 1000])
def test_deleteall_deletes_the_subtree_in_batches(do, client, size):
    for name in ("/a/b/c", "/a/b/d", "/a/e"):
        client.create(name, makepath=True)
    do(f"deleteall /a -b {size}")
    assert do("ls /") == "zookeeper"
    assert "0 is not greater than zero" in do.refused("deleteall -b 0 /a", WRONG)


@pytest.mark.parametrize("path", ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"])
def test_deleteall_of_a_permanent_znode_deletes_nothing(do, client, path):
    """The server refuses such a path last, when the znodes below it are gone already."""
    for name in ("/a/b", "/zookeeper/quota/x", "/zookeeper/x"):
        client.create(name, makepath=True)
    assert f"{path} cannot be deleted, so nothing was" in do.refused(f"deleteall {path}", WRONG)
    below = [client.exists(name) for name in ("/a/b", "/zookeeper/quota/x", "/zookeeper/x")]
    assert None not in below
    do("deleteall /zookeeper/x")
    do("deleteall /zookeeper/quota/x")


def test_stat_has_zookeepers_lines(do, client):
    client.create("/a", b"123")
    lines = do("stat /a").splitlines()
    assert [line.partition(" = ")[0] for line in lines] == [
        *("cZxid", "ctime", "mZxid", "mtime", "pZxid", "cversion", "dataVersion"),
        *("aclVersion", "ephemeralOwner", "dataLength", "numChildren"),
    ]
    assert lines[0] == f"cZxid = {client.exists('/a').czxid:#x}"
    assert lines[9] == "dataLength = 3"


def test_get_escapes_control_characters_and_bad_utf8(do, client):
    client.create("/a", b"\x1b[2J\xff\n")
    assert do("get /a") == "\\x1b[2J\\xff\\n"


def test_data_in_base64_and_as_a_dump(do, client):
    do("create /a")
    do("set -b /a AGFiY2RlZmdoaWprbG1ub3D/")
    assert client.get("/a")[0] == b"\0abcdefghijklmnop\xff"
    assert do("get -b /a") == "AGFiY2RlZmdoaWprbG1ub3D/"
    assert do("get -x /a").splitlines()[1:-1] == [
        "         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |",
        "+--------+-------------------------------------------------+----------------+",
        "|00000000| 00 61 62 63 64 65 66 67 68 69 6a 6b 6c 6d 6e 6f |.abcdefghijklmno|",
        "|00000010| 70 ff                                           |p.              |",
    ]
    assert "!! is not base64" in do.refused("set -b /a !!", WRONG)


def test_sync_config_and_version_answer(do):
    assert do("sync /") == ""
    assert do("version") == "3.9.5"
    do("config")


# --- watches ----------------------------------------------------------------------------


def test_get_with_w_reports_the_next_change(do, client):
    client.create("/a", b"")
    do("get -w /a")
    do.said.clear()
    do.heard.clear()
    client.set("/a", b"x")
    assert do.heard.wait(LIMIT_S)
    assert do.said == ["WATCHER:: CHANGED /a"]


@contextmanager
def watching(do, path, end):
    """Run `watch` in a thread, and interrupt it once it has printed `end`."""
    do.interrupt_at = end
    thread = threading.Thread(target=do, args=(f"watch {path}",))
    thread.start()
    yield
    thread.join(LIMIT_S)
    assert not thread.is_alive()


def test_add_watch_reports_changes_until_it_is_removed(do, client):
    client.create("/a")
    do("addWatch /a")
    client.create("/a/b")
    do.until("WATCHER:: CREATED /a/b")
    client.set("/a", b"x")
    do.until("WATCHER:: CHANGED /a")
    do("addWatch -m persistent /a")
    client.delete("/a/b")
    do.until("WATCHER:: CHILD /a")
    do("removewatches -p /a")
    client.set("/a", b"y")
    do.until("WATCHER:: CHANGED /a")  # by the recursive one
    do("removewatches -r /a")
    assert "no such watch" in do.refused("removewatches /a")
    assert "OFTEN" in do.refused("addWatch -m OFTEN /a", WRONG)


def test_removewatches_removes_only_the_kind_it_names(do, client):
    client.create("/a")
    do("get -w /a")
    assert "no such watch" in do.refused("removewatches -c /a")
    do("removewatches -d /a")
    client.set("/a", b"x")
    do("ls -w /a")
    client.create("/a/b")
    do.until("WATCHER:: CHILD /a")
    assert do.said == ["WATCHER:: CHILD /a"]


def let_callbacks_run(client):
    """Wait until kazoo's callback thread has handled the events that arrived."""
    done = threading.Event()
    client.handler.dispatch_callback(Callback("watch", done.set, ()))
    assert done.wait(LIMIT_S)


def test_printwatches_off_hides_events(do, client):
    client.create("/a/b", makepath=True)
    assert do("printwatches") == "printwatches is on"
    do("printwatches off")
    assert do("printwatches") == "printwatches is off"
    do("ls -R -w /a")
    client.create("/a/b/c")
    let_callbacks_run(client)
    do("printwatches on")
    client.create("/a/d")
    do.until("WATCHER:: CHILD /a")
    assert do.said == ["WATCHER:: CHILD /a"]


def test_watch_reports_every_change(do, client):
    client.create("/a", b"one")
    with watching(do, "/a", end="/a does not exist"):
        do.until("/a version 0: one")
        client.set("/a", b"two")
        do.until("/a version 1: two")
        client.create("/a/b")
        do.until("+ /a/b")
        client.delete("/a/b")
        do.until("- /a/b")
        client.delete("/a")


def test_watch_survives_the_deletion_of_its_znode(do, client):
    with watching(do, "/a", end="+ /a/c"):
        do.until("/a does not exist")
        client.create("/a", b"first")
        do.until("/a version 0: first")
        client.create("/a/b")
        do.until("+ /a/b")
        client.delete("/a", recursive=True)
        do.said.clear()
        client.create("/a", b"second")
        do.until("/a version 0: second")
        client.create("/a/c")


def test_watch_reports_nothing_after_its_end(do, client):
    client.create("/a", b"one")
    with watching(do, "/a", end="/a version 0: one"):
        pass
    client.create("/b", b"")
    with watching(do, "/b", end="/b version 1: x"):
        do.until("/b version 0: ")
        client.set("/a", b"two")
        client.set("/b", b"x")
    assert do.said == ["/b version 0: ", "/b version 1: x"]


# --- connections ------------------------------------------------------------------------


def test_a_failed_command_is_not_sent_after_a_reconnection(tmp_path, capsys):
    port = str(free_ports(1)[0])
    with serving(tmp_path, port) as hosts:
        link = Link(hosts, LIMIT_S)
        lost = threading.Event()
        link.client.add_listener(lambda state: lost.set() if state == "SUSPENDED" else None)
        do = Shell(link, capsys)
        do("create /a early")
    assert lost.wait(LIMIT_S)
    link.client.patience_s = 0.1
    assert "no connection to a server; the command was not sent" in do.refused("set /a late")
    link.client.patience_s = LIMIT_S
    with serving(tmp_path, port):
        assert do("get /a") == "early"
        link.close()


def test_persistent_watches_are_set_again_after_a_reconnection(tmp_path, capsys, monkeypatch):
    """Before the next command is sent, however busy the machine is."""
    send = requests.send

    def send_late(*request):
        threading.Event().wait(0.05)
        return send(*request)

    port = str(free_ports(1)[0])
    with serving(tmp_path, port) as hosts:
        link = Link(hosts, LIMIT_S)
        do = Shell(link, capsys)
        do("addWatch /")
    monkeypatch.setattr(requests, "send", send_late)
    with serving(tmp_path, port):
        do("create /a")
        do.until("WATCHER:: CREATED /a")
        link.close()


def test_close_ends_the_session_and_connect_opens_one(do, link, hosts, client):
    do("create -e /mine")
    do("close")
    assert do.refused("ls /") == "not connected; use connect HOST:PORT\n"
    do(f"connect {hosts}")
    assert do("ls /") == "zookeeper"
    assert "'x:y' is not HOST:PORT[,...][/CHROOT]" in do.refused("connect x:y", WRONG)
    assert do("ls /") == "zookeeper"
    link.timeout_s = 0.2
    assert "no server answers at 127.0.0.1:1" in do.refused("connect 127.0.0.1:1")


def test_an_interrupted_command_gives_up_its_connection(do, link, client, monkeypatch):
    def interrupted(*_, **__):
        raise KeyboardInterrupt

    client.create("/a")
    with monkeypatch.context() as patch:
        patch.setattr(client, "set", interrupted)
        assert do.refused("set /a x") == "interrupted\n"
        assert link.client is client
        patch.setattr(Client, "busy", True)  # an answer is outstanding
        assert "may still carry out the command" in do.refused("set /a x")
    assert link.client is not client
    assert do("get /a") == ""


def test_a_refused_identity_is_not_sent_again(do, link, hosts):
    refused = "authentication failed, and the server closed the connection\n"
    assert do.refused("addauth nope x") == refused
    assert "digest" not in do("whoami")
    do("addauth digest me:secret")
    link.give_up()
    assert "digest: me" in do("whoami")
    done = run("-s", hosts, "--auth", "nope:x", "whoami")
    assert (done.exit_code, done.stderr) == (REFUSED, f"zkpy: {refused}")


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--auth", "digest"), "SCHEME:AUTH is expected"),
        (("--auth", ":x"), "SCHEME:AUTH is expected"),
        (("-s", "127.0.0.1:abc"), "'127.0.0.1:abc' is not HOST:PORT[,...][/CHROOT]"),
        (("-s", ""), "'' is not HOST:PORT[,...][/CHROOT]"),
    ],
)
def test_wrong_options_are_explained(options, said):
    done = run(*options, "ls")
    assert done.exit_code == WRONG and said in done.stderr


# --- ACLs and identities ----------------------------------------------------------------


def test_acls_are_set_and_shown(do, client):
    client.create("/a/b", b"", makepath=True)
    assert do("acl /a") == do("getAcl /a") == "world:anyone:cdrwa"
    do("addauth digest me:secret")
    assert "ip: 127.0.0.1" in do("whoami") and "digest: me" in do("whoami")
    do("setAcl -R /a auth::cdrwa,world:anyone:r")
    assert do("getAcl /a/b").splitlines()[1] == "world:anyone:r"
    assert "aclVersion = 2" in do("setAcl -s /a auth::cdrwa")
    assert "aclVersion = 2" in do("getAcl -s /a")
    do("acl /a world:anyone:cdrwa")
    assert do("acl /a") == "world:anyone:cdrwa"
    assert "world:anyone:xyz is not an ACL: scheme:id:perms" in do.refused(
        "setAcl /a world:anyone:xyz", WRONG
    )
    assert "the server refused the ACL" in do.refused("setAcl /a world:someone:r")


def test_a_refusal_by_the_acl_names_addauth(do, client):
    do("create /a x digest:u:p:r")
    assert "the ACL does not permit this" in do.refused("get /a")
    client.delete("/a")


@pytest.mark.parametrize("text", ["world:anyone:r", "digest:u:a:b=:cdrwa", "ip:fe80::1/8:wa"])
def test_parsed_acl_is_shown_as_it_was_written(text):
    assert show_acl(parse_acl(text)) == text


def test_the_subject_in_an_acl_may_have_commas():
    acl = parse_acl(r"x509:CN=ann,O=Example\, Inc:cdrwa,digest:u:a=:r,x509:CN=bob, OU=a:w")
    assert [each.id.id for each in acl] == [r"CN=ann,O=Example\, Inc", "u:a=", "CN=bob, OU=a"]


@pytest.mark.parametrize("text", ["world", "world:anyone", "world:anyone:", "world:anyone:x", ""])
def test_a_malformed_acl_is_refused(text):
    with pytest.raises(click.UsageError):
        parse_acl(text)


# --- quotas -----------------------------------------------------------------------------


def test_quotas_are_set_shown_and_removed(do, client):
    client.create("/a/b", b"bytes", makepath=True)
    assert do("quota /a") == "/a has no quota"
    assert do("setquota -n 5 -B 1000 /a") == ""
    assert client.get("/zookeeper/quota/a/zookeeper_limits")[0] == (
        b"count=5,bytes=-1=;byteHardLimit=1000;countHardLimit=-1"
    )
    do("setquota -N 9 /a")
    assert do("listquota /a").splitlines() == [
        "count: 5",
        "bytes: no limit",
        "countHardLimit: 9",
        "byteHardLimit: 1000",
        "znodes now: 2",
        "bytes now: 5",
    ]
    do("delquota -n /a")
    assert "count: no limit" in do("quota /a")
    assert "/a has a quota" in do.refused("setquota -n 1 /a/b", WRONG)
    do("delquota /a")
    assert "/a has no quota" in do.refused("delquota /a", WRONG)
    do("setquota -n 1 /a/b")
    assert "/a/b below it has a quota" in do.refused("setquota -n 1 /a", WRONG)
    do("delquota /a/b")
    assert client.get_children("/zookeeper/quota") == []
    assert "give a limit: -n, -b, -N or -B" in do.refused("setquota /a", WRONG)
    assert "no such znode" in do.refused("setquota -n 1 /nope")


def test_setquota_warns_if_the_subtree_is_larger(do, client):
    client.create("/a/b", b"bytes", makepath=True)
    assert do("setquota -n 1 -B 4 /a").splitlines() == [
        "warning: count is 1, but there are 2 znodes",
        "warning: byteHardLimit is 4, but there are 5 bytes",
    ]
    do("delquota /a")


@pytest.mark.parametrize("command", ["setquota -n 1", "delquota", "listquota", "quota"])
@pytest.mark.parametrize("path", ["/", "/zookeeper/quota", "/zookeeper/quota/a"])
def test_quota_commands_refuse_the_root_and_quota_paths(do, command, path):
    assert f"{path} cannot have a quota" in do.refused(f"{command} {path}", WRONG)


def test_quota_limits_are_read_and_written_as_zookeeper_does():
    old = quotas.parse_limits("count=1,bytes=2")
    assert old == {"count": 1, "bytes": 2, "countHardLimit": -1, "byteHardLimit": -1}
    assert quotas.parse_limits(quotas.encode_limits(old)) == old
    assert quotas.parse_limits("nonsense") == dict.fromkeys(old, -1)


# --- the prompt -------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("frobnicate", "frobnicate: no such command"),
        ("get", "PATH"),
        ("get a", "a: a path must begin with /"),
        ("get /a /b", "/b is unexpected here (-w sets a watch)"),
        ("get /a watch more", "put quotes around a value with spaces"),
        ("set /a two words", "words is not a version (put quotes around data with spaces)"),
        ("set /a -x", "put -- before a value that begins with -"),
        ("set -v -1 /a -x", "put -- before a value that begins with -"),
        ("create /a two words", "words is not an ACL"),
        ("get 'open", "'open: the closing quotation mark is missing"),
        ("create relative", "relative: a path must begin with /"),
        ("create -t 0 /a", "0 is not a time to live from 1 to"),
        ("create -t 99999999999999999999 /a", "99999999999999999999 is not a time to live"),
        ("create -t x /a", "x is not a whole number"),
        ("set -v 99999999999 /a x", "99999999999 does not fit into 32 bits"),
        ("reconfig -file /nonexist", f"/nonexist: cannot read the file: {os_messages.ENOENT}"),
        (
            "reconfig -v 1ffffffffffffffff -remove 1",
            "-v 1ffffffffffffffff is not a version in hexadecimal",
        ),
    ],
)
def test_a_wrong_command_is_explained(do, line, said):
    assert said in do.refused(line, WRONG)


def test_arguments_of_older_zkcli_versions_work(do, client):
    """zkCli.sh 3.4 had no -v and -w: the version, or any word for a watch, came last."""
    client.create("/a", b"one")
    assert do("set /a two 0") == ""
    assert "version mismatch" in do.refused("set /a three 0")
    assert do("get /a watch") == "two"
    client.set("/a", b"three")
    do.until("WATCHER:: CHANGED /a")
    assert do("ls / true") == "a\nzookeeper"
    client.create("/b")
    do.until("WATCHER:: CHILD /")
    assert "numChildren = 0" in do("ls2 /b watch")
    do("stat /a 1")
    do("setAcl /a world:anyone:cdrwa 0")
    assert "version mismatch" in do.refused("setAcl /a world:anyone:cdrwa 0")
    assert "version mismatch" in do.refused("delete /a 0")
    do("delete /a 2")
    do.until("WATCHER:: DELETED /a")
    do("create /b/c data -e")  # options may come last
    do("deleteall /b -b 5")
    assert do("ls /") == "zookeeper"


def test_history_numbers_the_commands_for_redo(do, client):
    do("create /a x")
    do("  get  /a")
    do("set /a y")
    assert do("history").splitlines() == [
        *("0 - create /a x", "1 - get  /a", "2 - set /a y", "3 - history")
    ]
    assert do("redo 1") == "y"
    assert do("history").splitlines()[4:] == ["4 - redo 1", "5 - get  /a", "6 - history"]
    assert "redo 1 is a redo itself" in do.refused("redo 4", WRONG)
    assert "the history has no command 99" in do.refused("redo 99", WRONG)


def test_command_names_ignore_case_and_have_aliases(do, client):
    client.create("/a")
    assert do("GETACL /a") == "world:anyone:cdrwa"
    assert do("LS2 /a").startswith("cZxid = ")
    do("rmr /a")
    assert do("") == do("  # a comment") == ""


def test_completion_offers_commands_and_paths(do, client):
    client.create("/apple/core", makepath=True)
    client.create("/apricot")
    assert do.prompt.complete("ge", "ge") == [
        *("get ", "getAcl ", "getAllChildrenNumber ", "getEphemerals ")
    ]
    assert do.prompt.complete("get /ap", "/ap") == ["/apple", "/apricot"]
    assert do.prompt.complete("get -s /apple/", "/apple/") == ["/apple/core"]
    assert do.prompt.complete("get /nope/x", "/nope/x") == []
    assert do.prompt.complete("create /a da", "da") == []


def test_no_two_commands_share_a_name():
    names = [name.lower() for verb in verbs_in_order() for name in (verb.name, *verb.aliases)]
    assert len(names) == len(set(names)) == len(BY_NAME)


# --- the command ------------------------------------------------------------------------


def run(*arguments, input=None):
    return CliRunner().invoke(zkpy, ["shell", *arguments], input=input)


def test_exit_code_tells_refused_from_wrong(hosts, client):
    done = run("-s", hosts, "create", "/a", "data")
    assert (done.exit_code, done.stdout) == (DONE, "Created /a\n")
    assert run("-s", hosts, "ls", "-s", "/").stdout.startswith("a\nzookeeper\ncZxid = ")
    done = run("-s", hosts, "get", "/nope")
    assert (done.exit_code, done.stderr) == (REFUSED, "/nope: no such znode\n")
    assert run("-s", hosts, "get").exit_code == WRONG
    assert run("-s", hosts, "quit").exit_code == DONE
    done = run("-s", hosts, "get", "-h")
    assert done.exit_code == DONE and "Show the data of a znode." in done.stdout


def test_raw_writes_the_bytes_and_arguments_may_be_any_bytes(hosts, client):
    client.create("/a", b"\xff\\\n\0")
    assert run("-s", hosts, "get", "--raw", "/a").stdout_bytes == b"\xff\\\n\0"
    assert run("-s", hosts, "get", "/a").stdout == "\\xff\\\\\\n\\x00\n"
    run("-s", hosts, "set", "/a", "\udcff")  # how Python has a byte that is not UTF-8
    assert client.get("/a")[0] == b"\xff"


def test_chroot_applies_to_every_request(hosts, client):
    client.create("/base/x", makepath=True)
    below = ("-s", f"{hosts}/base")
    assert run(*below, "ls", "/").stdout == "x\n"
    assert run(*below, "create", "-c", "/box").stdout == "Created /box\n"
    assert run(*below, "create", "-t", "60000", "/box/t").stdout == "Created /box/t\n"
    assert client.get_children("/base/box") == ["t"]
    assert run(*below, "count").stdout == "3\n"
    done = run(*below, input="create -e /mine\ngetEphemerals\n")
    assert done.stdout == "Created /mine\n/mine\n"
    done = run("-s", hosts, "--auth", "digest:me:pass:word", "whoami")
    assert "digest: me\n" in done.stdout


def test_commands_are_read_from_a_pipe(hosts, client):
    lines = "create /p 1\nget /p\nget /nope\nhelp\nset /p 2\n"
    done = run("-s", hosts, input=lines)
    assert done.exit_code == DONE
    assert done.stdout.startswith("Created /p\n1\n")
    assert "no such znode" in done.stderr
    assert client.get("/p")[0] == b"2"
    assert run("-s", hosts, input="get /nope\nquit\nset /p 3\n").exit_code == REFUSED
    assert client.get("/p")[0] == b"2"


def test_options_of_zkcli_work(hosts, client):
    done = run("-server", hosts, "-timeout", "30000", "-waitforconnection", "ls", "/")
    assert (done.exit_code, done.stdout) == (DONE, "zookeeper\n")
    done = run("-client-configuration", "client.cfg", "ls", "/")
    assert done.exit_code == WRONG and "use --ca and --cert" in done.stderr


def test_help_needs_no_server():
    done = run("help")
    assert done.exit_code == 0
    assert all(verb.name in done.stdout for verb in verbs_in_order())
    assert run("help", "get").stdout == run("get", "-h").stdout


@pytest.mark.parametrize("name", ["get", "ADDWATCH", "rmr"])
def test_help_for_a_command_needs_no_server(name):
    done = run("-s", "127.0.0.1:1", "--timeout", "0.2", name, "-h")
    assert (done.exit_code, done.stderr) == (DONE, "")
    assert done.stdout.startswith("Usage: ")


def test_a_missing_server_is_reported(tmp_path):
    done = run("-s", "127.0.0.1:1", "--timeout", "0.2", "ls")
    assert (done.exit_code, done.stderr) == (REFUSED, "zkpy: no server answers at 127.0.0.1:1\n")
