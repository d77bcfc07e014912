"""kubeadm itself writes the manifests of three control plane nodes, joins two and resets the first.

    python -m tests.programs.kubeadm_trial

kubeadm refuses loopback addresses, so the nodes are network namespaces on a bridge that no other
network reaches.  That needs root.  The trial does the kubelet's part: it runs the commands of the
manifests, and tells the API server of their pods.  `zkpy etcd` takes the place of `etcd`, and no
flag is changed.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import yaml

from tests.pages import ROOT, example
from tests.server.etcd.members import ZKPY
from tests.waiting import until
from zkpy.testing.realserver import end

PROGRAMS = ("kubeadm", "kubectl", "kube-apiserver", "etcdctl", "ip", "unshare")
NETWORK = "192.0.2"
START_S = 120
SHARED = ("ca.*", "sa.*", "front-proxy-ca.*", "etcd/ca.*")


def find_missing():
    """Why the trial cannot run here; "" if it can."""
    missing = [name for name in PROGRAMS if shutil.which(name) is None]
    if missing:
        return f"not in PATH: {', '.join(missing)} (conda-forge: kubernetes)"
    has_namespaces = subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode
    return "this user cannot make network namespaces" if has_namespaces else ""


def run(*command, text=None):
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=START_S)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


class Node:
    def __init__(self, home, number, stack):
        self.name, self.address, self.stack = f"cp{number}", f"{NETWORK}.{number}", stack
        self.root = home / self.name
        self.files = self.root / "etc/kubernetes"
        self.files.mkdir(parents=True)
        self.inside = ("ip", "netns", "exec", self.name)
        self.processes = {}
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "type", "veth", "peer", "eth0", "netns", self.name)
        run("ip", "link", "set", self.name, "master", "hub", "up")
        run(*self.inside, "ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        for link in ("lo", "eth0"):
            run(*self.inside, "ip", "link", "set", link, "up")
        run(*self.inside, "ip", "route", "add", "default", "dev", "eth0")
        (self.root / "proc/net").mkdir(parents=True)  # kubeadm looks for the default route
        (self.root / "proc/net/route").write_text(run(*self.inside, "cat", "/proc/net/route"))

    def configure(self, kind, *more, **fields):
        registration = {"name": self.name, "criSocket": "unix:///none"}
        first = {"kind": kind, "nodeRegistration": registration, **fields}
        documents = [{"apiVersion": "kubeadm.k8s.io/v1beta4", **each} for each in (first, *more)]
        (self.root / "kubeadm.yaml").write_text(yaml.safe_dump_all(documents))

    def kubeadm(self, words, config=("--config=/kubeadm.yaml",)):
        return [*self.inside, "kubeadm", f"--rootfs={self.root}", *words.split(), *config]

    def read_manifest(self, component):
        path = self.files / f"manifests/{component}.yaml"
        return path.exists() and yaml.safe_load(path.read_text())

    def start(self, component):
        program, *flags = self.read_manifest(component)["spec"]["containers"][0]["command"]
        flags = [flag.replace("=/", f"={self.root}/") for flag in flags]
        command = [*self.inside, *(ZKPY if program == "etcd" else [program]), *flags]
        with (self.root / f"{component}.log").open("ab") as log:
            self.processes[component] = subprocess.Popen(command, stdout=log, stderr=log)
        self.stack.callback(end, self.processes[component], 9)

    def kubectl(self, *words, text=None):
        server = f"--server=https://{self.address}:6443"
        return run(
            "kubectl", f"--kubeconfig={self.files}/super-admin.conf", server, *words, text=text
        )

    def announce(self, node):
        """Create what the node's kubelet would: the Node, and a copy of each static pod."""
        known = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": node.name}}
        known["metadata"]["annotations"] = {
            "kubeadm.alpha.kubernetes.io/cri-socket": "unix:///none"
        }
        pods = [node.read_manifest(component) for component in ("etcd", "kube-apiserver")]
        for pod in pods:
            pod["metadata"]["name"] += f"-{node.name}"
            pod["metadata"]["annotations"]["kubernetes.io/config.mirror"] = "trial"
            pod["spec"]["nodeName"] = node.name
        self.kubectl("create", "-f", "-", text=yaml.safe_dump_all([known, *pods]))

    def etcdctl(self, *words):
        pki = self.files / "pki/etcd"
        files = f"--cacert={pki}/ca.crt", f"--cert={pki}/peer.crt", f"--key={pki}/peer.key"
        return ["etcdctl", f"--endpoints=https://{self.address}:2379", *files, *words]

    def list_voters(self):
        listed = json.loads(run(*self.etcdctl("member", "list", "-w", "json")))["members"]
        return sorted(each["name"] for each in listed if not each.get("isLearner"))


def succeeds(work, *arguments):
    try:
        work(*arguments)
    except AssertionError:
        return False
    return True


def init(first):
    version = run("kubeadm", "version", "-o", "short").strip()
    cluster = {"kubernetesVersion": version, "controlPlaneEndpoint": f"{first.address}:6443"}
    cluster |= yaml.safe_load(example("docs/guides/programs/kubernetes.md", "imageRepository"))
    endpoint = {"advertiseAddress": first.address}
    first.configure("InitConfiguration", cluster, localAPIEndpoint=endpoint)
    for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane apiserver"):
        run(*first.kubeadm(f"init phase {phase}"))
    first.start("etcd")
    first.start("kube-apiserver")
    until(lambda: succeeds(first.kubectl, "get", "--raw=/readyz"), START_S)
    first.announce(first)
    for phase in ("upload-config all", "bootstrap-token"):
        run(*first.kubeadm(f"init phase {phase}"))


def join(first, node):
    for pattern in SHARED:
        for path in (first.files / "pki").glob(pattern):
            copy = node.root / path.relative_to(first.root)
            copy.parent.mkdir(exist_ok=True, parents=True)
            shutil.copy(path, copy)
    shutil.copy(first.files / "admin.conf", node.root / "discovery.conf")
    node.configure(
        "JoinConfiguration",
        discovery={"file": {"kubeConfigPath": "/discovery.conf"}},
        controlPlane={"localAPIEndpoint": {"advertiseAddress": node.address}},
    )
    run(*node.kubeadm("join phase control-plane-prepare all"))
    joining = subprocess.Popen(node.kubeadm("join phase etcd-join"))
    node.stack.callback(end, joining)
    until(lambda: joining.poll() is not None or node.read_manifest("etcd"))
    node.start("etcd")
    assert joining.wait(START_S) == 0
    first.announce(node)


def run_trial(home, stack):
    run("mount", "-t", "tmpfs", "none", "/run")  # for the names of the namespaces
    run("ip", "link", "add", "hub", "up", "type", "bridge")
    run("ip", "address", "add", f"{NETWORK}.254/24", "dev", "hub")
    first, *others = nodes = [Node(home, number, stack) for number in (1, 2, 3)]
    init(first)
    for node in others:
        join(first, node)
    assert first.list_voters() == ["cp1", "cp2", "cp3"]
    images = {each.read_manifest("etcd")["spec"]["containers"][0]["image"] for each in nodes}
    assert images == {"registry.example.org/zkpy/etcd:3.6.0"}

    for node in nodes:
        end(node.processes["etcd"], 9)
    for node in nodes:
        node.start("etcd")
    until(lambda: succeeds(first.kubectl, "create", "namespace", "restarted"))

    run(*first.kubeadm("reset phase remove-etcd-member", ()))
    first.processes["etcd"].wait(START_S)
    for node in others:
        assert node.list_voters() == ["cp2", "cp3"]
        assert run(*node.etcdctl("get", "/registry/namespaces/restarted", "--keys-only"))


def run_in_namespaces():
    """Return the exit code of the whole trial."""
    inside = [sys.executable, "-m", "tests.programs.kubeadm_trial", "inside"]
    direct = {key: value for key, value in os.environ.items() if not key.lower().endswith("_proxy")}
    return subprocess.call(["unshare", "--net", "--mount", *inside], env=direct, cwd=ROOT)


if __name__ == "__main__":
    if sys.argv[1:] != ["inside"]:
        sys.exit(run_in_namespaces())
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as started:
        run_trial(Path(scratch), started)
