"""Servers that each have a console, and ports for etcd and Consul."""

from tests.server.all_ports import send
from tests.server.processes import ALL_WORDS, Group, Member
from zkpy.testing.realserver import HOST, free_ports


class ConsoleServer(Member):
    def __init__(self, number, directory, ports):
        super().__init__(number, directory, ports)
        self.console_port, self.etcd_port, self.consul_port = free_ports(3)
        self.admin = (
            f"admin.serverPort={self.console_port}\n"
            f"etcdPort={self.etcd_port}\nconsulPort={self.consul_port}"
        )
        self.url = f"http://{HOST}:{self.console_port}/"

    def etcd(self, route, body):
        return call(self.etcd_port, "POST", f"/v3/{route}", body)

    def consul(self, route, body=b"", method="PUT"):
        return call(self.consul_port, method, f"/v1/{route}", body)


def call(*request):
    status, answer = send(*request)
    assert status == 200, answer
    return answer


class Consoles(Group):
    kind = ConsoleServer

    def __init__(self, directory):
        super().__init__(directory, 3)
        lines = [ALL_WORDS, *(each.line() for each in self.members), ""]
        for each in self.members:
            each.write_files("\n".join(lines))
        self.hosts = ",".join(each.hosts for each in self.members)

    @property
    def leader(self):
        return self.find_leader()

    @property
    def follower(self):
        leader = self.leader
        return next(each for each in self.members if each is not leader)
