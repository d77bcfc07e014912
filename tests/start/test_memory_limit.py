"""The memory that a process may use is found in both versions of cgroups."""

import pytest

from zkpy.config.etcd_flags import read_flags
from zkpy.config.etcd_settings import load_flags
from zkpy.start.memory_limit import derive_bound, find_memory, fit_memory, warn_of_bound

LIMIT = 200 << 20


@pytest.mark.parametrize(
    "files",
    [
        {"": "0::/\n", "memory.max": LIMIT},
        {"": "0::/a/b\n", "a/b/memory.max": "max", "a/memory.max": LIMIT},
        {"": "0::/a\n", "a/memory.max": 2 * LIMIT, "a/memory.high": LIMIT},
        {"": "5:cpu:/\n4:memory:/docker/1\n", "memory/memory.limit_in_bytes": LIMIT},
    ],
    ids=["container", "parent", "high", "version 1"],
)
def test_the_lowest_limit_counts(files, tmp_path):
    for name, text in files.items():
        path = tmp_path / (f"sys/fs/cgroup/{name}" if name else "proc/self/cgroup")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
    assert find_memory(tmp_path) == LIMIT


def test_without_cgroups_the_machine_counts(tmp_path):
    assert find_memory(tmp_path) > LIMIT


def test_readers_lower_the_bound_and_a_tiny_machine_still_has_one():
    assert derive_bound(1 << 30, 0) == 320 << 20 > derive_bound(1 << 30, 2)
    assert derive_bound(32 << 20, 0) > 0


@pytest.mark.parametrize(
    ("flags", "bound", "warning"),
    [
        ("", 320 << 20, ""),
        ("--quota-backend-bytes=1000000", 1_000_000, ""),
        ("--quota-backend-bytes=8589934592", 320 << 20, "--quota-backend-bytes is lowered"),
        ("--quota-backend-bytes=-1", 320 << 20, "--quota-backend-bytes is lowered"),
        ("--quota-backend-bytes=1000000 -D maxDataBytes=8GiB", 8 << 30, "may end the server"),
        ("-D maxDataBytes=320MiB", 320 << 20, ""),
        ("-D maxDataBytes=off", 0, ""),
    ],
)
def test_etcds_quota_never_raises_the_bound(flags, bound, warning):
    limits = load_flags(read_flags(flags.split(), {})).limits
    assert fit_memory(limits, 1 << 30, 0).data.bytes_max == bound
    warnings = warn_of_bound(limits.data, 1 << 30, 0)
    assert [warning in each for each in warnings] == ([True] if warning else [])
