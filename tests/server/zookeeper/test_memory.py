"""Memory that was freed after a peak goes back to the system."""

import platform
import subprocess
import sys

import pytest

SCRIPT = """
import os
from zkpy.server.zookeeper import memory

def pages():
    return int(open("/proc/self/statm").read().split()[1])

before = pages()
blocks = [bytes(100_000) for _ in range(1000)]
kept = blocks[::100]
del blocks
freed = pages()
memory._trim()
print((freed - before) * os.sysconf("SC_PAGE_SIZE") >> 20)
print((pages() - before) * os.sysconf("SC_PAGE_SIZE") >> 20)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_trim_gives_freed_memory_back():
    """A separate process measures this, since the memory of this one has other uses."""
    done = subprocess.run(
        [sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=True
    )
    freed, trimmed = map(int, done.stdout.split())
    assert freed > 50
    assert trimmed < 10
