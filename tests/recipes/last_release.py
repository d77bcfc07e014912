"""The part of `test_last_release.py` that runs on the recipes of the last release.

Each line of the input is a statement, after which the script prints one line.
"""

import os
import sys

import attrs
from kazoo.client import KazooClient

from zkpy.recipes import barriers, config, counter, kafka, locks, membership, queue, registry, tasks


@attrs.frozen
class Settings:
    rate: int = 0


if __name__ == "__main__":
    client = KazooClient(sys.argv[1])
    client.start(30)
    modules = (barriers, config, counter, kafka, locks, membership, queue, registry, tasks)
    names = {each.__name__.rpartition(".")[2]: each for each in modules}
    names |= {"client": client, "Settings": Settings}
    for line in sys.stdin:
        exec(line, names)
        os.write(1, b"done\n")
    client.stop()
