"""The keys of zoo.cfg for the bound on stored data and for the retention of history."""

import pytest

from zkpy.base.data_limits import AUTO
from zkpy.base.errors import ConfigError
from zkpy.config import option_setting, standalone


def read(*lines):
    return standalone("data", 2181, [*map(option_setting, lines)])


@pytest.mark.parametrize(
    ("text", "size"),
    [
        *[("auto", AUTO), ("0", AUTO), ("off", 0), ("-1", 0), ("8589934592", 8 << 30)],
        *[("2GiB", 2 << 30), ("512Mi", 512 << 20), ("500 MB", 500_000_000), ("1g", 10**9)],
    ],
)
def test_sizes(text, size):
    assert read(f"maxDataBytes={text}").limits.data.bytes_max == size


@pytest.mark.parametrize(
    ("text", "kept_ms"),
    [("1", 3_600_000), ("1h30m", 5_400_000), ("0.5h", 1_800_000), ("10s", 10_000), ("0", 0)],
)
def test_times(text, kept_ms):
    assert read(f"etcdCompactionRetention={text}").limits.data.kept_ms == kept_ms


@pytest.mark.parametrize(
    "lines",
    [
        ["maxDataBytes=512"],
        ["maxDataBytes=2 gigs"],
        ["etcdCompactionMode=weekly"],
        ["etcdCompactionRetention=3d"],
        ["etcdCompactionRetention=-1"],
        ["etcdCompactionMode=revision", "etcdCompactionRetention=1h"],
    ],
)
def test_a_wrong_value_is_refused_with_its_key(lines):
    with pytest.raises(ConfigError, match=lines[-1].partition("=")[0]):
        read(*lines)
