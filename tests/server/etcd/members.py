"""Members that `zkpy etcd` runs with kubeadm's flags, and certificates like kubeadm's."""

import http.client
import json
import signal
import ssl
import sys

from cryptography.hazmat.primitives.serialization import Encoding

from tests.server.authority import Authority
from tests.server.processes import Process
from tests.waiting import LIMIT_S, until
from zkpy.testing.realserver import free_ports

ZKPY = (sys.executable, "-m", "zkpy", "etcd")
HOST, SECOND_HOST = "127.0.0.1", "127.0.0.2"


def issue(authority, name, subject, hosts=(HOST, SECOND_HOST, "localhost")):
    """Write NAME.crt and NAME.key, and return their paths."""
    issued = authority.issue(f"CN={subject}", hosts=hosts)
    certificate, key = (authority.directory / f"{name}.{end}" for end in ("crt", "key"))
    certificate.write_bytes(issued.certificate.public_bytes(Encoding.PEM))
    key.write_bytes(issued.key_pem())
    return certificate, key


def ask(port, path, body=None, tls=None, host=HOST, **headers):
    """The status and the text of an answer; (0, "") without one.  `body` is sent as JSON."""
    link = http.client.HTTPConnection(host, port, timeout=LIMIT_S)
    if tls is not None:
        link = http.client.HTTPSConnection(host, port, timeout=LIMIT_S, context=tls)
    try:
        link.request(
            "GET" if body is None else "POST",
            path,
            None if body is None else json.dumps(body),
            headers,
        )
        answer = link.getresponse()
        return answer.status, answer.read().decode()
    except OSError:
        return 0, ""
    finally:
        link.close()


class Member(Process):
    def __init__(self, cluster, name, ports):
        super().__init__(cluster.directory / f"{name}.log")
        self.cluster, self.name = cluster, name
        self.port, self.peer_port, self.metrics_port = ports
        self.url, self.peer_url = (f"https://{HOST}:{port}" for port in ports[:2])
        self.data = cluster.directory / name
        self.first_flags = []
        """Flags that replace those of a cluster that begins with all members."""

    @property
    def flags(self):
        """The flags of kubeadm 1.34's static pod."""
        home, members = self.cluster.directory, self.cluster.members
        return [
            f"--advertise-client-urls={self.url}",
            f"--cert-file={home}/server.crt",
            "--client-cert-auth=true",
            f"--data-dir={self.data}",
            "--feature-gates=InitialCorruptCheck=true",
            f"--initial-advertise-peer-urls={self.peer_url}",
            "--initial-cluster=" + ",".join(f"{each.name}={each.peer_url}" for each in members),
            f"--key-file={home}/server.key",
            f"--listen-client-urls=https://{SECOND_HOST}:{self.port},{self.url}",
            f"--listen-metrics-urls=http://{HOST}:{self.metrics_port}",
            f"--listen-peer-urls={self.peer_url}",
            f"--name={self.name}",
            f"--peer-cert-file={home}/peer.crt",
            "--peer-client-cert-auth=true",
            f"--peer-key-file={home}/peer.key",
            f"--peer-trusted-ca-file={home}/ca.crt",
            "--snapshot-count=10000",
            f"--trusted-ca-file={home}/ca.crt",
            "--watch-progress-notify-interval=5s",
            *self.first_flags,
        ]

    def start(self, *more):
        self.spawn([*ZKPY, *self.flags, *more])

    def wait(self):
        self.until(lambda _: self.probe("/readyz")[0] == 200)

    def probe(self, path):
        return ask(self.metrics_port, path)

    def call(self, route, host=HOST, **body):
        status, text = ask(self.port, f"/v3/{route}", body, self.cluster.tls, host)
        assert status == 200, text
        return json.loads(text)

    def refusal(self, route, **body):
        """The message with which a call is refused; None if it succeeds."""
        status, text = ask(self.port, f"/v3/{route}", body, self.cluster.tls)
        assert status, "no answer"
        return None if status == 200 else json.loads(text)["message"]

    def list_members(self):
        """Peer URL -> member."""
        listed = self.call("cluster/member/list", linearizable=True)["members"]
        return {each["peerURLs"][0]: each for each in listed}

    def add(self, other, **more):
        """Add a member, and give it the flags that `kubeadm join` would write.  Returns its id."""
        added = self.call("cluster/member/add", peerURLs=[other.peer_url], **more)
        names = {each["peerURLs"][0]: each.get("name", "") for each in added["members"]}
        names[other.peer_url] = other.name
        listed = ",".join(f"{name}={url}" for url, name in names.items())
        other.first_flags = [f"--initial-cluster={listed}", "--initial-cluster-state=existing"]
        return added["member"]["ID"]

    def forget_the_others(self):
        """As `kubeadm init` and `kubeadm upgrade` write the flags."""
        self.first_flags = [f"--initial-cluster={self.name}={self.peer_url}"]

    def stop(self):
        self.end(signal.SIGTERM)


class Cluster:
    """All members stop when the `with` block ends."""

    def __init__(self, directory, count):
        self.directory = directory
        self.authority = Authority(directory)
        (directory / "ca.crt").write_bytes(self.authority.path.read_bytes())
        for name in ("server", "peer"):
            issue(self.authority, name, "control")
        self.client_files = issue(self.authority, "client", "kube-apiserver-etcd-client")
        self.tls = ssl.create_default_context(cafile=self.authority.path)
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.load_cert_chain(*self.client_files)
        ports = free_ports(3 * count)
        names = ("north", "east", "west", "south")[:count]
        self.members = [Member(self, name, ports[n::count]) for n, name in enumerate(names)]

    def start(self, *more):
        for each in self.members:
            each.start(*more)
        for each in self.members:
            each.wait()

    def find_leader(self):
        def leads(member):
            return "\netcd_server_is_leader 1" in member.probe("/metrics")[1]

        return until(lambda: next(filter(leads, self.members), None))

    def stop(self):
        for each in self.members:
            each.stop()

    def __enter__(self):
        return self

    def __exit__(self, *failure):
        self.stop()
