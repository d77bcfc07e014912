"""Every example of the manual is run by a test.

Commands and programs run here, beside one server that has the settings of the pages.  Other tests
ask `tests.pages.example` for what they run.  RUN_ELSEWHERE and NOT_RUN have the rest.
"""

import importlib.util
import os
import re
import shutil
import socket
import subprocess
import sys
from itertools import groupby

import click
import pytest
from kazoo.client import KazooClient

from tests import debian
from tests.pages import PAGES, ROOT, example, examples
from tests.waiting import until
from zkpy.cli.main import COMMANDS, zkpy
from zkpy.config import etcd_flags, parse, read_properties
from zkpy.testing.realserver import HOST, RealServer, free_ports, opens_session

RUN_ELSEWHERE = {
    "README.md: scripts/serve": "tests/test_packaging.py",
    "README.md: pip install .": "tests/test_packaging.py",
    "README.md: KazooClient": "tests/recipes/test_docs.py",
    "docs/tutorial.md: ": "tests/test_tutorial.py",
    "docs/guides/recipes/": "tests/recipes/test_docs.py",
    "docs/guides/programs/calls.md: opentelemetry-instrument": "tests/programs/test_calls.py",
    "docs/guides/programs/calls.md: import": "tests/recipes/calls/test_docs.py",
    "docs/guides/moving/etcd.md: etcdutl": "tests/programs/test_etcd.py",
    "docs/guides/operations/backup.md: zkpy restore": "tests/cli/test_backup.py",
    "docs/guides/moving/zookeeper.md: --dry-run": "tests/cli/test_transfer.py",
    "docs/guides/moving/zookeeper.md: zkpy migrate": "tests/moving/run.py",
    "docs/guides/moving/zookeeper.md: --keep-sessions": "tests/moving/run.py",
    "docs/guides/operations/authentication.md: apt-get install": "tests/kerberos/install.py",
    "docs/guides/operations/authentication.md: Krb5LoginModule": "tests/kerberos/test_clients.py",
    "authentication.md: QuorumServer": "tests/server/members/test_member_logins.py",
    "docs/guides/operations/ensemble.md: zkpy ensemble": "tests/cli/test_ensemble.py",
    "docs/guides/operations/members.md: --dry-run": "tests/cli/test_reconfig.py",
    "docs/explanations/reliability.md: zkpy simulate": "tests/cli/test_simulate.py",
    "docs/guides/programs/services.md: zkpy register": "tests/cli/test_register.py",
    "README.md: zkpy run": "tests/cli/test_run.py",
    "docs/guides/programs/testing.md: zkpy run": "tests/cli/test_run.py",
    "docs/guides/programs/testing.md: ": "tests/test_packaging.py",
    "docs/reference/etcd-flags.md: zkpy etcd": "tests/server/etcd/test_in_place_of_etcd.py",
    "docs/guides/operations/monitoring.md: rule_files": "tests/programs/test_monitoring.py",
    ": zkpy serve -D": "tests/test_examples.py",
}
"""Page and part of an example -> the test that runs it, or does the same."""
NOT_RUN = {
    "docs/guides/programs/integrations.md: consul-template": "no registry of CI has this program",
    "docs/guides/programs/integrations.md: {{- range": "no registry of CI has consul-template",
    "integrations.md: etcd3:": "tests/programs/test_patroni.py has the whole file",
    "docs/guides/operations/containers.md: docker": "CI has no engine for containers",
    "docs/guides/moving/consul.md: consul kv export": "it needs a running Consul",
    "docs/explanations/failover.md: tests/bench/failover.py": "it measures for minutes",
    "docs/guides/operations/service.md: [Unit]": "CI has no systemd",
    "docs/guides/programs/services.md: [Service]": "CI has no systemd",
    "docs/explanations/performance.md: scripts/bench": "it measures for minutes",
    "docs/guides/programs/testing.md: runs-on": "GitHub runs it",
}
SHOWN = ("text", "mermaid")
"""Languages of what is shown, not typed."""
PROGRAMS = {"dig": "bind9-dnsutils", "etcdctl": "etcd-client", "nc": "netcat-openbsd"}
"""Programs in commands -> Debian's packages."""


def is_among(each, rows):
    split = (row.partition(": ") for row in rows)
    return any(page in each.page and part in each.text for page, _, part in split)


def find_asked_for():
    """Page and part of the examples that tests ask for."""
    call = re.compile(r"\bexample\(\s*\"([^\"]+)\",\s*\"(.+?)\"[,)]")
    paths = ROOT.glob("tests/**/*.py")
    return [found for path in paths for found in call.findall(path.read_text(encoding="utf-8"))]


EVERY = [each for page in PAGES for each in examples(page) if each.language not in SHOWN]
ASKED_FOR = {": ".join(found): "" for found in find_asked_for()}
HERE = [each for each in EVERY if not is_among(each, RUN_ELSEWHERE | NOT_RUN | ASKED_FOR)]


def of_language(language):
    return [each for each in HERE if each.language == language]


def test_every_example_is_run_by_a_test():
    assert [str(each) for each in HERE if each.language not in ("sh", "python", "properties")] == []


def test_the_lists_of_examples_are_up_to_date():
    rows = RUN_ELSEWHERE | NOT_RUN
    assert [row for row in rows if not any(is_among(each, {row: ""}) for each in EVERY)] == []
    assert [test for test in RUN_ELSEWHERE.values() if not (ROOT / test).is_file()] == []


TEXTS = {page: page.read_text(encoding="utf-8") for page in PAGES}


@pytest.mark.parametrize("name", COMMANDS)
def test_options_that_pages_name_exist(name):
    """In examples, and within sentences."""
    command = zkpy.get_command(click.Context(zkpy), name)
    there = {option for each in command.params for option in (*each.opts, *each.secondary_opts)}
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


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """Run a command beside a server.  Ports, hosts and directories of the pages become others."""
    home = tmp_path_factory.mktemp("machine")
    (home / "etc").mkdir()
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
        # Of super:PASSWORD
        "super:DIGEST": "super:UOetC+p+nL8/irik5TzqjyWjAig=",
    }
    environment = {
        "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
        "ETCDCTL_API": "3",
        "ETCDCTL_ENDPOINTS": f"{HOST}:{ports[2379]}",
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
    settings = (
        "snapCount=10\nadmin.enableServer=true\nadmin.serverPort=8080\n",
        "etcdPort=2379\ncatalogPort=8500\ncatalogDnsPort=8600\n",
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
