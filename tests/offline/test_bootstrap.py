"""`zkpy init --seed` on directories that have data."""

from dataclasses import replace

import pytest

from zkpy.base.effects import Identity, Recovered, WriteIdentity
from zkpy.base.errors import StorageError
from zkpy.config import parse, read_properties
from zkpy.offline.bootstrap import plant
from zkpy.start import markers
from zkpy.zab.origin import id_with
from zkpy.zab.quorum import VoterSet

ALONE = VoterSet.of([1])


@pytest.fixture
def config(tmp_path):
    text = f"dataDir={tmp_path}\nclientPort=2181\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2"
    return parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 1)


def test_a_seed_without_its_marker_can_be_planted_again(config):
    """As after a crash before the marker was written."""
    (step,) = plant(config, Recovered(), ALONE, bytes(16)).steps.steps
    assert isinstance(step, WriteIdentity)
    assert plant(config, Recovered(step.identity), ALONE, bytes(16)).steps is None


def test_restored_data_that_has_waited_for_a_majority_can_become_a_seed(config):
    three = VoterSet.of([1, 2, 3])
    waiting = Identity(id_with(b"backup", b""), 1, True, 0, three.encode(), three.encode())
    markers.change(config.data_dir, {markers.RESTORED: ""})
    assert plant(config, Recovered(waiting), ALONE, bytes(16)).steps is None
    founded = replace(waiting, proposed_voters=three.at(7).encode())
    with pytest.raises(StorageError, match="nothing was changed"):
        plant(config, Recovered(founded), ALONE, bytes(16))
