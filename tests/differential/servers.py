"""Apache ZooKeeper and zkpy, one process each, on loopback, with fresh directories."""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import attrs

from tests import debian, maven
from zkpy.testing.realserver import HOST, end, free_ports, opens_session

ARTIFACTS = (
    "org.apache.zookeeper:zookeeper:3.9.6",
    "io.dropwizard.metrics:metrics-core:4.1.12.1",
    "org.xerial.snappy:snappy-java:1.1.10.5",
    "commons-cli:commons-cli:1.5.0",
)
"""ZooKeeper, and the libraries that its server and shell need but its artifact does not bring."""
MAIN_CLASS = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
START_S = 60
SUPER = b"super:secret"
SUPER_DIGEST = "super:lK75jTNcA+U9vtVEw5vB51mj/w4="
_CHECK_INTERVAL = "znode.container.checkIntervalMs"
"""A property without ZooKeeper's prefix.  No container may be deleted during the test."""
Properties = Mapping[str, str]
"""Settings of both servers: to ZooKeeper, system properties."""
DEFAULT = {
    "DigestAuthenticationProvider.superDigest": SUPER_DIGEST,
    _CHECK_INTERVAL: "86400000",
}
"""Only what the test itself needs; every other key has its default."""
EXTENDED = {**DEFAULT, "extendedTypesEnabled": "true", "enforceQuota": "true"}
_JAVA_ONLY = {"forceSync": "no"}
_CONFIG = """\
tickTime=2000
initLimit=10
syncLimit=5
dataDir={data}
clientPort={port}
clientPortAddress=127.0.0.1
maxClientCnxns=0
4lw.commands.whitelist=*
admin.enableServer=false
"""


@attrs.define
class Server:
    name: str
    port: int
    process: subprocess.Popen[bytes]
    log: Path

    def version(self):
        """The first line of the answer to `srvr`."""
        with contextlib.suppress(OSError), socket.create_connection((HOST, self.port), 2) as s:
            s.sendall(b"srvr")
            return s.makefile("rb").readline().decode(errors="replace").strip()
        return "not serving"

    def serves(self):
        return opens_session(self.port)

    def wait(self):
        deadline = time.monotonic() + START_S
        while not self.serves():
            if self.process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"{self.name} does not serve:\n{self.log_tail()}")
            time.sleep(0.05)

    def log_tail(self):
        return self.log.read_text(errors="replace")[-3000:]

    def stop(self):
        end(self.process)


def classpath(jars):
    """The jars in the directory, else those that Maven downloads once; None without Maven."""
    if jars is not None:
        return str(jars / "*")
    if debian.install("maven", lambda: shutil.which("mvn")) is None:
        return None
    return maven.classpath(*ARTIFACTS)


def start_zookeeper(directory, classes, data=None, properties=EXTENDED):
    """`data` is the directory of an earlier server; without it the server starts empty."""
    options = [f"-Dzookeeper.{key}={each}" for key, each in {**properties, **_JAVA_ONLY}.items()]
    options.append(f"-D{_CHECK_INTERVAL}={properties[_CHECK_INTERVAL]}")
    command = ["java", "-Xmx800m", *options, "-cp", classes, MAIN_CLASS]
    return _start("zookeeper", directory, command, data)


def start_zkpy(directory, data=None, properties=EXTENDED):
    options = [word for key, value in properties.items() for word in ("-D", f"{key}={value}")]
    return _start("zkpy", directory, [sys.executable, "-m", "zkpy", "serve", *options], data)


def environment():
    """zkpy as it is installed, whatever the current directory is."""
    return {**os.environ, "PYTHONSAFEPATH": "1"}


def _start(name, directory, command, data):
    if data is None:
        data = directory / name
        data.mkdir()
    port = free_ports(1)[0]
    config = directory / f"{name}.cfg"
    config.write_text(_CONFIG.format(data=data, port=port))
    log = directory / f"{name}.log"
    with log.open("wb") as out:
        process = subprocess.Popen(
            [*command, str(config)],
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=subprocess.STDOUT,
            env=environment(),
        )
    return Server(name, port, process, log)
