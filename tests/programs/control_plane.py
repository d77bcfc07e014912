"""kube-apiserver and kube-controller-manager on loopback, and clients that keep them busy."""

import http.client
import json
import secrets
import shutil
import subprocess
import threading
import time
from contextlib import closing, contextmanager
from itertools import count

from tests.server.etcd.members import HOST, issue
from tests.waiting import until
from zkpy.testing.realserver import end, free_ports

PROGRAMS = ("kube-apiserver", "kube-controller-manager", "etcd", "etcdctl")
START_S = 300
MAPS = "/api/v1/namespaces/{}/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PODS = "/api/v1/namespaces/default/pods"


def find_missing():
    """Why Kubernetes cannot run here; "" if it can."""
    missing = [name for name in PROGRAMS if shutil.which(name) is None]
    return f"not in PATH: {', '.join(missing)} (conda-forge: kubernetes-server)" if missing else ""


class RequestFailed(Exception):
    pass


class ControlPlane:
    """As with kubeadm, the API server talks to one member alone.  It has no cache for ConfigMaps,
    so that each list of them is read from that member."""

    def __init__(self, member):
        self.member, self.cluster = member, member.cluster
        self.directory = self.cluster.directory
        (self.port,) = free_ports(1)
        self.token = secrets.token_hex(16)
        self.processes = {}

    def __enter__(self):
        return self

    def __exit__(self, *failure):
        for process in reversed(self.processes.values()):
            end(process, 9)  # the API server would wait a minute for its watches

    def start(self):
        home, (certificate, key) = self.directory, issue(self.cluster.authority, "api", "api")
        (home / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        self._spawn(
            "kube-apiserver",
            f"--etcd-servers={self.member.url}",
            f"--etcd-cafile={home}/ca.crt",
            f"--etcd-certfile={self.cluster.client_files[0]}",
            f"--etcd-keyfile={self.cluster.client_files[1]}",
            f"--bind-address={HOST}",
            f"--advertise-address={HOST}",
            f"--secure-port={self.port}",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={home}/tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://localhost",
            f"--service-account-key-file={certificate}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--watch-cache-sizes=configmaps#0",
        )
        until(lambda: self.find_exited() or self._is_ready(), START_S)
        assert not self.find_exited(), (home / "kube-apiserver.log").read_text()[-2000:]
        server = {"server": f"https://{HOST}:{self.port}", "certificate-authority": "ca.crt"}
        settings = {
            "clusters": [{"name": "here", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        (home / "kubeconfig").write_text(json.dumps(settings))
        self._spawn("kube-controller-manager", f"--kubeconfig={home}/kubeconfig", "--secure-port=0")

    def _spawn(self, name, *flags):
        with (self.directory / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen([name, *flags], stdout=log, stderr=log)

    def _is_ready(self):
        try:
            return bool(self.ask("GET", "/readyz"))
        except RequestFailed:
            time.sleep(0.5)  # each probe costs a handshake, and the start needs the processor
            return False

    def find_exited(self):
        return [name for name, process in self.processes.items() if process.poll() is not None]

    def connect(self):
        context = self.cluster.authority.client()
        return closing(http.client.HTTPSConnection(HOST, self.port, timeout=90, context=context))

    def ask(self, method, path, body=None, link=None):
        """The bytes of the answer.  Nothing is tried twice."""
        if link is None:
            with self.connect() as link:
                return self.ask(method, path, body, link)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        try:
            link.request(method, path, body and json.dumps(body), headers)
            answer = link.getresponse()
            data = answer.read()
        except (OSError, http.client.HTTPException) as why:
            link.close()
            raise RequestFailed(f"{method} {path}: {why!r}") from None
        if answer.status >= 300:
            raise RequestFailed(f"{method} {path}: {answer.status} {data[:300]}")
        return data

    def deploy(self, replicas):
        labels = {"app": "web"}
        pod = {
            "metadata": {"labels": labels},
            "spec": {"containers": [{"name": "a", "image": "a"}]},
        }
        spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod}
        self.ask("POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
        return self._wait_for_pods(replicas)

    def scale(self, replicas):
        """Return the pods' ids once the controllers have made them."""
        self.ask("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"replicas": replicas}})
        return self._wait_for_pods(replicas)

    def _wait_for_pods(self, replicas):
        def find_pods():
            time.sleep(0.2)
            try:
                listed = json.loads(self.ask("GET", PODS))
            except RequestFailed as why:
                if "storage is (re)initializing" in str(why):
                    return None  # after a restore, the API server fills its caches again
                raise
            pods = {each["metadata"]["uid"] for each in listed["items"]}
            return pods if len(pods) == replicas or self.find_exited() else None

        return until(find_pods, START_S)


class Load:
    """Small requests at a steady rate, and what became of them."""

    CLIENTS = 4
    PAUSE_S = 0.05

    def __init__(self, plane):
        self.plane = plane
        self.times_s = []
        self.failures = []
        self._numbers = count()

    @contextmanager
    def running(self, *, writes=True):
        stopped = threading.Event()
        work = self._write if writes else self._read
        threads = [
            threading.Thread(target=self._repeat, args=(work, stopped)) for _ in range(self.CLIENTS)
        ]
        for each in threads:
            each.start()
        try:
            self.wait_for(20)
            yield
            self.wait_for(20)
        finally:
            stopped.set()
            for each in threads:
                each.join()

    def wait_for(self, more):
        enough = len(self.times_s) + more
        until(lambda: len(self.times_s) >= enough or self.failures, START_S)

    def _repeat(self, work, stopped):
        with self.plane.connect() as link:
            while not stopped.wait(self.PAUSE_S):
                try:
                    work(link)
                except RequestFailed as why:
                    self.failures.append(str(why))

    def _ask(self, link, *request):
        begun = time.monotonic()
        answer = json.loads(self.plane.ask(*request, link=link))
        self.times_s.append(time.monotonic() - begun)
        return answer

    def _read(self, link):
        self._ask(link, "GET", "/api/v1/namespaces/default")

    def _write(self, link):
        name, maps = f"small-{next(self._numbers)}", MAPS.format("default")
        self._ask(link, "POST", maps, {"metadata": {"name": name}})
        self._ask(link, "PATCH", f"{maps}/{name}", {"data": {"name": name}})
        if self._ask(link, "GET", f"{maps}/{name}").get("data") != {"name": name}:
            raise RequestFailed(f"{name} lacks an acknowledged write")
        self._ask(link, "DELETE", f"{maps}/{name}")
