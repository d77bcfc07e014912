"""One writer for each address, for tests/bench/failover.py, which describes the output."""

import os
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.protocol.states import KazooState


def write(address):
    def say(event):
        os.write(1, f"{address} {event}\n".encode())

    def note(state):
        if state == KazooState.SUSPENDED:
            say("lost")

    client = KazooClient(address)
    client.add_listener(note)
    client.start()
    while True:
        try:
            client.set("/", b"x")
        except KazooException:
            say("failed")
        else:
            say("written")
        time.sleep(0.01)


if __name__ == "__main__":
    for each in sys.argv[1:]:
        threading.Thread(target=write, args=(each,), daemon=True).start()
    sys.stdin.read()
