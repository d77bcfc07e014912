"""The steps of the Containerfile in a plain Debian, and the files of the page on containers.

Debian's mmdebstrap makes the system, which needs root.  There is no C compiler in it: tests of the
installation compile the core.  `images_trial.py` runs the images under a container engine."""

import os
import shutil
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest
import yaml

from tests import debian
from tests.pages import ROOT, commands, example
from tests.waiting import until
from zkpy.cli.serve import load_config
from zkpy.config import parse, read_properties
from zkpy.config.etcd_flags import read_flags
from zkpy.config.etcd_settings import load_flags
from zkpy.testing.realserver import HOST, free_ports, opens_session

CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
PATH = "/usr/sbin:/usr/bin:/bin"
COMPILER = "gcc libc6-dev python3-dev "


def read_steps():
    """Instruction and arguments, step by step."""
    lines = (ROOT / "Containerfile").read_text().replace("\\\n", "").splitlines()
    split = (line.partition(" ") for line in lines if line and line[0] != "#")
    return [(name, arguments) for name, _, arguments in split]


def find_base():
    """The name of the base image, and its release of Debian."""
    image = next(arguments.split()[0] for name, arguments in read_steps() if name == "FROM")
    return image, image.removeprefix("debian:").removesuffix("-slim")


def read_compose():
    return yaml.safe_load(example("docs/guides/operations/containers.md", "hostname: zk1"))


def read_kubernetes():
    """Kind -> object."""
    text = example("docs/guides/operations/containers.md", "kind: StatefulSet")
    return {each["kind"]: each for each in yaml.safe_load_all(text)}


class System:
    """A Debian in a directory."""

    def __init__(self, root, suite):
        self.root = root
        make = ["mmdebstrap", "-q", "--variant=apt", "--dpkgopt=force-unsafe-io", suite, root]
        subprocess.run(make, check=True)
        # pip asks the same package index as this machine, and trusts it by the same certificates.
        shutil.copy(CERTIFICATES, root / "trusted.pem")
        shutil.copy("/etc/resolv.conf", root / "etc")
        self.environment = {"PIP_CERT": "/trusted.pem", "PATH": PATH}

    def command(self, *words, user="0:0"):
        return ["/usr/sbin/chroot", f"--userspec={user}", str(self.root), *words]

    def run(self, script):
        command = self.command("sh", "-ec", script)
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"


@pytest.mark.slow
@pytest.mark.served
def test_the_steps_of_the_containerfile_make_a_server(tmp_path):
    if os.geteuid() != 0 or not debian.install("mmdebstrap", lambda: shutil.which("mmdebstrap")):
        pytest.skip("making a plain Debian needs root, and apt-get install mmdebstrap")
    system = System(tmp_path / "system", find_base()[1])
    user = command = ""
    for name, arguments in read_steps():
        if name == "RUN":
            system.run(arguments.replace(COMPILER, ""))
        elif name == "COPY" and not arguments.startswith("--from"):
            *sources, there = arguments.split()
            for source in sources:
                place = system.root / there.strip("/")
                target = place / source if there.endswith("/") else place
                target.parent.mkdir(parents=True, exist_ok=True)
                subprocess.run(["cp", "-a", ROOT / source, target], check=True)
        elif name == "ENV":
            key, value = arguments.split("=")
            system.environment[key] = value
        elif name == "USER":
            user = arguments
        elif name == "CMD":
            command = yaml.safe_load(arguments)
    port, other = map(str, free_ports(2))
    more = ("--port", port, "-D", f"admin.serverPort={other}")
    server = subprocess.Popen(system.command(*command, *more, user=user), env=system.environment)
    try:
        system.run(f"zkpy status --wait 60 {HOST}:{port}")
    finally:
        server.terminate()
        server.wait(30)
    assert (system.root / "data/identity").exists()
    system.run("etcd --version")
    # The commands for a service need the same system.  It lacks /proc, and so /dev/stdin.
    system.environment["PATH"] = PATH
    settle = {
        "/opt/zkpy/bin/pip install .": "true",
        "useradd": "userdel zkpy; useradd",
        "echo 1 |": "echo 1 >/one;",
        "/dev/stdin": "/one",
    }
    system.run(example("docs/guides/operations/service.md", "useradd", settle))
    assert (system.root / "var/lib/zkpy/myid").read_text() == "1\n"


@pytest.mark.served
def test_the_command_of_the_image_serves_the_port_and_volume_of_docker_run(tmp_path):
    build, run = commands("docs/guides/operations/containers.md", "docker run")
    options = dict(pairwise(build + run))
    assert (options["-f"], options["-t"]) == ("Containerfile", run[-1])
    port, volume = (options[name].partition(":")[2] for name in ("-p", "-v"))
    steps = read_steps()
    last = dict(steps)
    assert port in last["EXPOSE"].split() and volume == last["VOLUME"]
    variables = dict(each.split("=") for name, each in steps if name == "ENV")
    variables = {name: f"{tmp_path}{path}" for name, path in variables.items() if name != "PATH"}
    command = [sys.executable, "-m", *yaml.safe_load(last["CMD"])]
    (free,) = free_ports(1)
    command += [f"--port={free}", f"-DclientPortAddress={HOST}", "-Dadmin.enableServer=false"]
    with subprocess.Popen(command, env=os.environ | variables) as server:
        try:
            until(lambda: server.poll() is not None or opens_session(free))
        finally:
            server.terminate()
    assert server.returncode == 0
    assert Path(f"{tmp_path}{volume}/identity").exists()


def test_the_variables_for_compose_make_an_ensemble(tmp_path, monkeypatch):
    variables = read_compose()["services"]["zk3"]["environment"]
    monkeypatch.setattr(os, "environ", {name: str(value) for name, value in variables.items()})
    config = load_config(None, None, str(tmp_path), ("clientPortAddress=0.0.0.0",))
    assert (config.server_id, config.membership.voters, config.warnings) == (3, [1, 2, 3], ())


def test_a_pod_knows_its_number(tmp_path):
    pod = read_kubernetes()["StatefulSet"]["spec"]["template"]["spec"]
    script = pod["containers"][0]["command"][2]
    write, _, serve = script.replace("/data", str(tmp_path)).partition(" && exec ")
    subprocess.run(["bash", "-ec", write], env={"HOSTNAME": "zk-2"}, check=True)
    assert (tmp_path / "myid").read_text() == "3\n"
    assert serve == "zkpy serve /etc/zkpy/zoo.cfg"


def test_the_settings_for_kubernetes_are_accepted():
    text = read_kubernetes()["ConfigMap"]["data"]["zoo.cfg"]
    config = parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 3)
    assert config.data_dir == "/data"
    # Probes need this address: the page says how to restrict access.
    assert [each for each in config.warnings if "admin.serverAddress" not in each] == []


def test_the_flags_of_the_static_pod_are_accepted():
    pod = yaml.safe_load(example("docs/guides/programs/kubernetes.md", "kind: Pod"))
    config = load_flags(read_flags(pod["spec"]["containers"][0]["command"][1:], {}))
    assert config.membership.voters == [config.server_id] and config.etcd.manages_members
    assert config.warnings == ("these have no effect on zkpy: --feature-gates",)


def test_the_page_on_kubernetes_builds_the_image_that_replaces_etcds():
    (build,) = commands("docs/guides/programs/kubernetes.md", "docker build")
    file, target = (build[build.index(option) + 1] for option in ("-f", "--target"))
    stage = (ROOT / file).read_text().partition(f" AS {target}\n")[2].partition("\nFROM ")[0]
    assert "/usr/local/bin/etcd" in stage


def test_kubernetes_knows_the_fields():
    validation = pytest.importorskip("kubernetes_validate", reason="scripts/test -e install")
    for each in read_kubernetes().values():
        validation.validate(each, validation.latest_version(), strict=True)
