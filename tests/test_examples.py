"""Every example of the manual is run by a test.

Commands and programs run here, beside one server that has the settings of the pages.  Other tests
take their lines from `tests.pages`.  RUN_ELSEWHERE, ONLY_PARSED and NOT_RUN have the rest.
"""

import argparse
import ast
import importlib.util
import os
import re
import runpy
import shlex
import shutil
import socket
import subprocess
import sys
from contextlib import suppress
from itertools import groupby
from urllib.request import urlopen

import click
import pytest
from click.testing import CliRunner
from kazoo.client import KazooClient

from tests import debian
from tests.pages import PAGES, ROOT, commands, example, examples, systemd_unit
from tests.waiting import PATIENT_ETCDCTL, until
from zkpy.cli.main import COMMANDS, zkpy
from zkpy.config import etcd_flags, parse, read_properties
from zkpy.testing.realserver import HOST, RealEnsemble, RealServer, free_ports, opens_session

RUN_ELSEWHERE = {
    "README.md: KazooClient": "tests/recipes/test_docs.py",
    "docs/tutorial.md: ": "tests/test_tutorial.py",
    "docs/guides/operations/secured-ensemble.md: ": "tests/programs/test_secured_ensemble.py",
    "docs/guides/recipes/": "tests/recipes/test_docs.py",
    "docs/guides/programs/calls.md: import": "tests/recipes/calls/test_docs.py",
    "docs/guides/programs/testing.md: .py\n": "tests/test_packaging.py",
    "docs/guides/programs/testing.md: # tox.ini": "tests/test_packaging.py",
    ": zkpy serve -D": "tests/test_examples.py",
}
"""Page and part of examples -> the test that finds all of them on the page, and runs them."""
ONLY_PARSED = {
    "docs/explanations/: tests/bench/": "it measures for minutes",
    "docs/explanations/: scripts/bench": "it measures for minutes",
    "docs/explanations/reliability.md: zkpy simulate": "it simulates for minutes",
    "docs/development/: python -m tests.": "it searches for minutes",
}
"""Commands whose programs only check their options here -> why they go no further."""
NOT_RUN = {
    "docs/guides/programs/integrations.md: consul-template": "Go needs 20 s to build it",
    "docs/guides/programs/integrations.md: {{- range": "it is a template for consul-template",
}
"""Examples that CI skips.  tests/programs/test_consul_template.py runs them elsewhere."""
SHOWN = ("text", "mermaid")
"""Languages of what is shown, not typed."""
PROGRAMS = {"dig": "bind9-dnsutils", "etcdctl": "etcd-client", "nc": "netcat-openbsd"}
"""Programs in commands -> Debian's packages."""
PROGRAM = os.path.join(os.path.dirname(sys.executable), "zkpy")
DIGEST = "UOetC+p+nL8/irik5TzqjyWjAig="
"""The digest of super:PASSWORD."""


def is_among(each, rows):
    split = (row.partition(": ") for row in rows)
    return any(page in each.page and part in each.text for page, _, part in split)


def find_asked_for():
    """Page and part of the examples that tests ask `tests.pages` for."""
    sources = (path.read_text(encoding="utf-8") for path in ROOT.glob("tests/**/*.py"))
    modules = (ast.parse(source) for source in sources if "tests.pages" in source)
    for node in (node for module in modules for node in ast.walk(module)):
        match node:
            case ast.Call(
                ast.Name("example" | "commands" | "systemd_unit"),
                [ast.Constant(page), ast.Constant(part), *_],
            ):
                yield f"{page}: {part}"


EVERY = [each for page in PAGES for each in examples(page) if each.language not in SHOWN]
ELSEWHERE = [*RUN_ELSEWHERE, *ONLY_PARSED, *NOT_RUN, *find_asked_for()]
HERE = [each for each in EVERY if not is_among(each, ELSEWHERE)]


def of_language(language):
    return [each for each in HERE if each.language == language]


def test_every_example_is_run_by_a_test():
    assert [str(each) for each in HERE if each.language not in ("sh", "python", "properties")] == []


def test_no_command_hides_in_a_block_of_output():
    command = re.compile(rf"(docker|etcdctl|curl|python|zkpy (?:{'|'.join(COMMANDS)})) ")
    shown = (each for page in PAGES for each in examples(page) if each.language in SHOWN)
    assert [str(each) for each in shown if command.match(each.text)] == []


def test_the_lists_of_examples_are_up_to_date():
    rows = RUN_ELSEWHERE | ONLY_PARSED | NOT_RUN
    assert [row for row in rows if not any(is_among(each, [row]) for each in EVERY)] == []
    assert [test for test in RUN_ELSEWHERE.values() if not (ROOT / test).is_file()] == []


TEXTS = {page: page.read_text(encoding="utf-8") for page in PAGES}


@pytest.mark.parametrize("name", COMMANDS)
def test_options_that_pages_name_exist(name):
    """In examples, and within sentences."""
    command = zkpy.get_command(click.Context(zkpy), name)
    params = list(command.params)
    if isinstance(command, click.Group):
        params += [param for inner in command.commands.values() for param in inner.params]
    there = {option for param in params for option in (*param.opts, *param.secondary_opts)}
    there |= {f"--{flag}" for flag in etcd_flags.KNOWN if name == "etcd"}
    called = re.compile(rf"\bzkpy {name}\b([^`\n]*(?:\\\n[^`\n]*)*)")
    for page, text in TEXTS.items():
        for words in called.findall(text):
            options = re.findall(r"(?<= )--[\w-]+", words.partition(" -- ")[0])
            assert set(options) <= there | {"--help"}, page


def test_programs_of_the_repository_that_pages_name_exist():
    text = "".join(TEXTS.values())
    modules = re.findall(r"python -m (tests[\w.]+)", text)
    paths = re.findall(r"\b(?:tests|scripts)/[\w/.-]+\b", text)
    assert modules
    assert paths
    assert [each for each in modules if importlib.util.find_spec(each) is None] == []
    assert [each for each in paths if not (ROOT / each).exists()] == []


class Parsed(Exception):
    """Ends a program that has accepted its options."""


@pytest.mark.parametrize("each", [each for each in EVERY if is_among(each, ONLY_PARSED)], ids=str)
def test_a_program_that_runs_for_minutes_accepts_its_options(each, monkeypatch):
    parse_args = argparse.ArgumentParser.parse_args

    def parse_and_end(parser, *given):
        raise Parsed(parse_args(parser, *given))

    monkeypatch.setattr(argparse.ArgumentParser, "parse_args", parse_and_end)
    monkeypatch.setattr(sys, "path", [*sys.path])
    script = each.text.replace("scripts/bench", "python tests/bench/run.py")
    for line in script.replace("\\\n", "").splitlines():
        program, name, *options = shlex.split(line, comments=True)
        if program == "zkpy":
            zkpy.get_command(click.Context(zkpy), name).make_context(name, options)
            continue
        if name == "-m":
            origin = importlib.util.find_spec(options.pop(0)).origin
            name = origin.replace("__init__.py", "__main__.py")
        monkeypatch.setattr(sys, "argv", [name, *options])
        with pytest.raises(Parsed):
            runpy.run_path(str(ROOT / name), run_name="__main__")


@pytest.mark.parametrize("each", of_language("properties"), ids=str)
def test_lines_for_zoo_cfg_bring_no_warning(each):
    needed = {"dataDir": "/data", "clientPort": 2181, "catalogPort": 8500}
    needed |= {f"server.{number}": f"zk{number}:2888:3888" for number in (1, 2, 3)}
    more = "".join(f"{key}={value}\n" for key, value in needed.items() if key not in each.text)
    assert parse(read_properties(more + each.text, str(each)), str(each), 1).warnings == ()


@pytest.mark.served
@pytest.mark.parametrize("each", [each for each in EVERY if "zkpy serve -D" in each.text], ids=str)
def test_a_server_of_a_page_opens_its_ports(each, tmp_path):
    named = re.findall(r"Port=(\d+)", each.text)
    port, *others = free_ports(1 + len(named))
    ports = dict(zip(named, others, strict=True))
    words = re.sub(r"(?<=Port=)\d+", lambda found: str(ports[found[0]]), each.text).split()
    command = [sys.executable, "-m", *words, f"--port={port}", "-Dadmin.enableServer=false"]
    with subprocess.Popen(command, cwd=tmp_path) as server:
        try:
            until(lambda: server.poll() is not None or opens_session(port))
            for other in others:
                socket.create_connection((HOST, other)).close()
        finally:
            server.terminate()
    assert server.returncode == 0


@pytest.mark.served
def test_the_unit_for_systemd_serves_until_sigterm(tmp_path, monkeypatch):
    changes = {"/opt/zkpy/bin/zkpy": PROGRAM, " /etc/zkpy/zoo.cfg": ""}
    unit = systemd_unit("docs/guides/operations/service.md", "[Unit]", changes)
    assert unit["Type"] == "notify"
    name = f"zkpy-test-{os.getpid()}"
    monkeypatch.setenv("NOTIFY_SOCKET", f"@{name}")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}")
        systemd.settimeout(60)
        with RealServer(tmp_path, unit["ExecStart"].split()) as server:
            process = server.process
            assert systemd.recv(100) == b"READY=1"
    assert process.returncode == 0
    refused = subprocess.run([*server.command, tmp_path / "missing.cfg"], capture_output=True)
    assert str(refused.returncode) in unit["RestartPreventExitStatus"].split()


@pytest.mark.served
def test_the_nightly_job_saves_protected_data(machine, tmp_path):
    changes = {"/opt/zkpy/bin/zkpy": PROGRAM, "/var/lib/zkpy-backups": str(tmp_path)}
    unit = systemd_unit("docs/guides/operations/backup.md", "oneshot", changes)
    command = unit["ExecStart"].replace("$$", "$").replace("%%", "%")  # as systemd does
    machine("zkpy shell -s zk1:2181 --auth digest:ann:secret create /hidden '' auth::cdrwa")
    machine(f"! ZKPY_AUTH=digest:ann:secret {command}")
    machine(f"ZKPY_AUTH=digest:super:PASSWORD {command}")
    assert len(list(tmp_path.glob("*.backup"))) == 1


@pytest.mark.served
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd-analyze is missing")
def test_systemd_knows_the_keys_of_the_units(tmp_path):
    changes = {"/opt/zkpy/bin/zkpy": PROGRAM}
    units = {
        tmp_path / "zkpy-backup.service": example(
            "docs/guides/operations/backup.md", "oneshot", changes
        ),
        tmp_path / "zkpy-backup.timer": example("docs/guides/operations/backup.md", "[Timer]"),
        tmp_path / "zkpy.service": example("docs/guides/operations/service.md", "[Unit]", changes),
        tmp_path / "orders.service": example("docs/guides/programs/services.md", "Kill", changes),
    }
    for path, text in units.items():
        path.write_text(text)
    done = subprocess.run(["systemd-analyze", "verify", *units], capture_output=True, text=True)
    # systemd only warns of an unknown key, and it also warns of the machine's own units.
    assert [line for line in done.stderr.splitlines() if any(p.name in line for p in units)] == []


@pytest.mark.served
def test_members_log_in_and_a_change_of_them_is_rehearsed(tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(example("docs/guides/operations/authentication.md", "QuorumServer"))
    place = {"/etc/zkpy/jaas.conf": str(jaas)}
    more = example("docs/guides/operations/authentication.md", "quorum.auth.enableSasl", place)
    more += example("docs/guides/operations/members.md", "superDigest", {"DIGEST": DIGEST})
    ensemble = RealEnsemble(tmp_path)
    clients = {each.number: each.port for each in ensemble.servers}
    for each in ensemble.servers:
        each.more = more + re.sub(
            r"server\.(\d)=.*", lambda line: f"{line[0]};{HOST}:{clients[int(line[1])]}", each.more
        )
    fourth = "{0}:{1}:{2};{0}:{3}".format(HOST, *free_ports(3))
    changes = {"zk1:2181": ensemble.hosts, "zk4.example.org:2888:3888;2181": fourth}
    (words,) = commands("docs/guides/operations/members.md", "--dry-run", changes)
    with ensemble:
        done = CliRunner().invoke(zkpy, words[1:])
    assert done.exit_code == 0, done.output
    assert "voters 1 2 4" in done.output


@pytest.mark.served
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has 127.0.1.1 by default")
def test_etcds_flags_start_a_member(tmp_path):
    client, peer = free_ports(2)
    ports = {"2379": client, "2380": peer}
    line = example("docs/reference/etcd-flags.md", "--name infra1", {"//10.0.0.": "//127.0.1."})
    line = re.sub("|".join(ports), lambda port: str(ports[port[0]]), line)
    words = line.replace("/var/lib/etcd", str(tmp_path)).replace("\\\n", "").split()

    def is_alive():
        assert member.poll() is None
        with suppress(OSError), urlopen(f"http://{HOST}:{client}/livez") as answer:
            return answer.status == 200

    with subprocess.Popen([sys.executable, "-m", *words]) as member:
        try:
            until(is_alive)
        finally:
            member.terminate()


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """Run a command beside a server.  Ports, hosts and directories of the pages become others."""
    home = tmp_path_factory.mktemp("machine")
    (home / "etc").mkdir()
    (home / ".curlrc").write_text("fail\n")  # An error status then fails the command.
    named = (2181, 2281, 2379, 7000, 8080, 8500, 8600)
    ports = dict(zip(named, free_ports(len(named)), strict=True))
    places = {rf"\b{here}\b": str(there) for here, there in ports.items()} | {
        r"\bzk\d(\.example\.\w+)?(?=:| \d)": HOST,
        "/etc/zkpy/zoo.cfg": str(home / "zoo-0.cfg"),
        "/etc/zkpy": str(home / "etc"),
        "/var/lib/zkpy": str(home / "data-0"),
        "/backup": str(home / "backup"),
        "-o zkpy -g zkpy": "",
        r"DNS:\$name": f"DNS:$name,IP:{HOST}",
        "super:DIGEST": f"super:{DIGEST}",
        # Some pages protect data.
        "zkpy backup (?=zkpy.backup)": "zkpy backup --auth digest:super:PASSWORD ",
        "zkpy backup ": f"zkpy backup -s {HOST}:{ports[8080]} ",
        r" (?=/locks/report|/config/shop)": f" -s {HOST}:{ports[2181]} ",
    }
    environment = {
        "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
        "CURL_HOME": str(home),
        "ETCDCTL_API": "3",
        "ETCDCTL_ENDPOINTS": f"{HOST}:{ports[2379]}",
        **PATIENT_ETCDCTL,
    }

    def put_in_place(text):
        for here, there in places.items():
            text = re.sub(here, lambda _, there=there: there, text)
        return text

    def run(text, *command):
        done = subprocess.run(
            [*(command or ("bash", "-euo", "pipefail", "-c")), put_in_place(text)],
            cwd=home,
            env=os.environ | environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, f"{text}\n{done.stdout}"

    run(example("docs/guides/operations/tls.md", "openssl req"))
    run(example("docs/guides/operations/tls.md", "install -o"))
    users = example("docs/guides/operations/authentication.md", "user_jane")
    (home / "etc" / "jaas.conf").write_text(users)
    (home / "etc" / "tokens").write_text(example("docs/reference/consul.md", "shop:a long"))
    settings = (
        "snapCount=10\nadmin.enableServer=true\nadmin.serverPort=8080\n",
        "etcdPort=2379\ncatalogPort=8500\ncatalogDnsPort=8600\ncatalogTokenFile=/etc/zkpy/tokens\n",
        f"secureClientPortAddress={HOST}\nmetricsProvider.httpHost={HOST}\n",
        example("docs/guides/operations/tls.md", "secureClientPort=2281"),
        example("docs/guides/operations/authentication.md", "authProvider.1"),
        example("docs/guides/operations/monitoring.md", "metricsProvider"),
        example("docs/guides/operations/members.md", "superDigest"),
    )
    more = put_in_place("".join(settings))
    with RealServer(home, more=more, port=ports[2181]) as server:
        client = KazooClient(server.hosts)
        client.start()
        client.create("/app/config", b"blue", makepath=True)
        client.stop()
        client.close()
        yield run


@pytest.mark.served
@pytest.mark.parametrize("page", sorted({each.page for each in of_language("sh")}))
def test_commands_of_a_page_run(page, machine):
    for each in of_language("sh"):
        if each.page == page:
            for program in set(re.findall(r"\w+", each.text)) & PROGRAMS.keys():
                if not debian.install(PROGRAMS[program], lambda name=program: shutil.which(name)):
                    pytest.skip(f"{program} is missing: apt-get install {PROGRAMS[program]}")
            machine(each.text)


PROGRAMS_OF_PAGES = {
    page: "\n".join(each.text for each in blocks)
    for page, blocks in groupby(of_language("python"), lambda each: each.page)
}


@pytest.mark.served
@pytest.mark.parametrize("page", PROGRAMS_OF_PAGES)
def test_a_program_of_a_page_runs(page, machine):
    machine(PROGRAMS_OF_PAGES[page] + "client.stop()\n", sys.executable, "-c")
