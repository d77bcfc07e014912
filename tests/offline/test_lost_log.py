"""A log directory that was moved, or whose disk is not mounted: advice that fits, and helps."""

import asyncio
import shutil

import pytest

from tests.server.inside import serving
from zkpy.base.errors import ConfigError, MissingError
from zkpy.config import option_setting, standalone
from zkpy.start.data import open_storage
from zkpy.start.startup_checks import check_data


@pytest.fixture
def used(tmp_path):
    """Leaves the data of a server with this `dataLogDir`."""

    async def use(log):
        async with serving(tmp_path, *log_option(tmp_path, log)):
            pass

    return lambda log: asyncio.run(use(log)) or tmp_path


def log_option(base, log):
    return [f"dataLogDir={base}/{log}"] if log else []


def start(base, log):
    """Raises what a start would."""
    config = standalone(f"{base}/data", 0, map(option_setting, log_option(base, log)))
    storage, recovered = open_storage(config)
    try:
        check_data(config, recovered, None)
        assert recovered.entries
    finally:
        storage.close()


@pytest.mark.parametrize("now", ["logs", "", "elsewhere"])
def test_a_log_that_is_not_there_is_waited_for(used, now):
    base = used("logs")
    disk = (base / "logs").rename(base / "unplugged")
    with pytest.raises(MissingError, match="Is the disk of the log mounted"):
        start(base, now)
    shutil.rmtree(base / "logs", ignore_errors=True)  # a mount would cover it
    disk.rename(base / "logs")
    start(base, "logs")


def test_a_new_setting_does_not_move_the_log(used):
    base = used("")
    with pytest.raises(ConfigError, match=r"is not there, but in .*: move the files log\.\* from"):
        start(base, "logs")
    home = base / "logs/gen-0001"
    home.mkdir(parents=True)
    for file in (base / "data/gen-0001").glob("log.*"):
        shutil.move(file, home)
    start(base, "logs")
