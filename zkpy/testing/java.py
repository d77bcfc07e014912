"""A stand-in for the command `java`, for suites that start Apache ZooKeeper themselves.

`kazoo.testing` runs `java ... org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg`.  With the
stand-in first on PATH, that starts zkpy with the same zoo.cfg and properties.  Any other command
line goes to the java behind it, so that suites written in Java run, too.
"""

import os
import shlex
import sys
from pathlib import Path
from typing import Final

from zkpy.testing.realserver import AS_ZOOKEEPER, free_ports

VERSION: Final = "3.9.5"
"""ZooKeeper's release whose settings the suites may use."""
PORTS: Final = 30
"""`kazoo.testing` counts ten up for each of three servers."""
SCRIPT: Final = """\
#!/bin/sh
for argument; do
    case $argument in org.apache.zookeeper.server.*) serves=yes ;; esac
done
if [ -z "$serves" ]; then
    PATH={path}
    exec java "$@"
fi
# The suite stops its server with a signal, so the server takes the place of this process.
for argument; do
    shift
    case $argument in
        -D*) set -- "$@" "$argument" ;;
    esac
    config=$argument
done
exec {python} -P -m zkpy serve {options} "$@" "$config" >>{log} 2>&1
"""


def stand_in(directory: Path, log: Path, options: tuple[str, ...] = ()) -> dict[str, str]:
    """Write the script into `directory`; returns the environment in which suites use it.

    `options` are those of `zkpy serve`, such as `-Dreaders=2`.  Unless they say otherwise, a change
    of leader disconnects all clients, as the suites expect.

    Variables of kazoo.testing that are set already keep their values."""
    path = os.environ.get("PATH", os.defpath)
    words = {"path": path, "python": sys.executable, "log": str(log)}
    script = directory / "java"
    quoted = {key: shlex.quote(word) for key, word in words.items()}
    options = (*(f"-D{setting}" for setting in AS_ZOOKEEPER), *options)
    script.write_text(SCRIPT.format(**quoted, options=shlex.join(options)))
    script.chmod(0o755)
    ours = {
        "ZOOKEEPER_VERSION": VERSION,
        "ZOOKEEPER_CLASSPATH": "unused",
        "ZOOKEEPER_PORT_OFFSET": str(free_ports(PORTS)[0]),
    }
    kept = {key: os.environ.get(key, value) for key, value in ours.items()}
    return {**kept, "PATH": f"{directory}{os.pathsep}{path}"}
