"""Three servers, each with a console."""

import attrs

from tests.server.processes import STEADY_LEADER
from zkpy.testing.realserver import HOST, RealEnsemble, RealServer, free_ports


@attrs.define
class ConsoleServer(RealServer):
    console_port: int = attrs.field(factory=lambda: free_ports(1)[0])

    @property
    def url(self):
        return f"http://{HOST}:{self.console_port}/"

    def _write_config(self):
        config = super()._write_config()
        off, on = "admin.enableServer=false", f"admin.serverPort={self.console_port}"
        config.write_text(config.read_text().replace(off, on))
        return config


class Consoles(RealEnsemble):
    def __init__(self, directory, size=3):
        super().__init__(directory, size, tick_ms=500, keeps_clients=True)
        lines = zip(self.servers[0].more.split(), self.servers, strict=True)
        more = "".join(f"{line};{server.hosts}\n" for line, server in lines)
        more += f"{STEADY_LEADER}\n"
        self.servers = [
            ConsoleServer(
                each.directory, number=each.number, tick_ms=500, more=more, port=each.port
            )
            for each in self.servers
        ]

    def url(self, server):
        assert isinstance(server, ConsoleServer)
        return server.url

    @property
    def leader(self):
        leader = self.find_leader()
        assert leader is not None, "an ensemble that serves has a leader"
        return leader

    @property
    def follower(self):
        leader = self.leader
        return next(server for server in self.servers if server is not leader)
