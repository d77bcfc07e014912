"""Checks that the tree stays the same when zkpy imports ZooKeeper's data and exports it again."""

import subprocess
import sys

from tests.differential import servers
from tests.differential.duel import Duel

MOVE_S = 120


def move(scratch, data, classes):
    """The first difference, or an empty text.  `data` is the directory of a stopped ZooKeeper."""
    place = scratch / "moving"
    place.mkdir()
    config = place / "import.cfg"
    config.write_text(f"dataDir={place / 'imported'}\nclientPort=0\n")
    _zkpy("import", str(config), "--from", str(data))
    found = _compare(place, classes, data, place / "imported")
    if found is not None:
        return f"imported: {found}"
    _zkpy("export", str(config), "--to", str(place / "exported"))
    found = _compare(place, classes, place / "exported", place / "imported")
    return "" if found is None else f"exported: {found}"


def _zkpy(*arguments):
    command = [sys.executable, "-m", "zkpy", *arguments]
    done = subprocess.run(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=servers.environment(),
        timeout=MOVE_S,
        check=False,
    )
    print(done.stdout.splitlines()[0] if done.stdout else f"zkpy {arguments[0]} said nothing")
    if done.returncode:
        sys.exit(f"zkpy {arguments[0]}: {done.stdout}")


def _compare(place, classes, theirs, ours):
    started = [servers.start_zookeeper(place, classes, theirs)]
    try:
        started.append(servers.start_zkpy(place, ours))
        for server in started:
            server.wait()
        duel = Duel(started[0].port, started[1].port)
        return duel.inspect("/")
    finally:
        for server in started:
            server.stop()
