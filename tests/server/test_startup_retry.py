"""How long a start waits for what keeps it from starting."""

import pytest

from zkpy.base.errors import ConfigError, InUseError, NotYetError
from zkpy.server.startup_retry import retry_start


class Clock:
    now = 0.0

    def read(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


def wait(attempt, clock):
    return retry_start(attempt, clock.read, clock.sleep)


def test_an_obstacle_that_passes_costs_time_alone(caplog):
    clock = Clock()

    def attempt():
        if clock.now < 12:
            raise NotYetError("the port is taken")
        return "served"

    assert wait(attempt, clock) == "served"
    assert caplog.messages == [
        f"the port is taken; trying again for {left} s" for left in (30, 25, 20)
    ]


@pytest.mark.parametrize(("obstacle", "seconds"), [(NotYetError, 30), (InUseError, 6)])
def test_one_that_stays_ends_the_start(obstacle, seconds):
    clock = Clock()

    def attempt():
        raise obstacle("in the way")

    with pytest.raises(obstacle):
        wait(attempt, clock)
    assert clock.now == seconds


def test_a_mistake_is_not_waited_for():
    clock = Clock()

    def attempt():
        raise ConfigError("a typo")

    with pytest.raises(ConfigError):
        wait(attempt, clock)
    assert clock.now == 0
