"""One scene of `scripts/prove network`."""

import sys

import pytest

from tests.faults.slow_network import SCENES, play
from zkpy.base.limits import Limits


@pytest.mark.ensemble
@pytest.mark.skipif(sys.platform != "linux", reason="the relays tell members apart by /proc")
def test_a_write_that_crosses_the_links_for_longer_than_the_failover_time_does_no_harm(tmp_path):
    outcome = play(SCENES["large"], tmp_path)
    assert outcome.seconds > Limits().failover_ms / 1000
    assert not outcome.harm
