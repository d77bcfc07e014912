"""What entitles servers to begin an ensemble."""

import pytest

from zkpy.base.effects import Identity, Recovered, WriteIdentity
from zkpy.config import parse, read_properties
from zkpy.offline.bootstrap import (
    MARK,
    SEED,
    find_claim,
    forget,
    has_mark,
    let_go_on,
    mark_seed,
    note_serving,
    plant,
    unmark,
)
from zkpy.zab.bootstrap import Permit
from zkpy.zab.quorum import VoterSet

ALONE = VoterSet.of([1])
THREE = VoterSet.of([1, 2, 3])
DECIDED = ALONE.join(THREE.members, b"").at(7).leave().join(ALONE.members, b"").at(8).leave()
LINES = ("server.1=a:1:2", "server.2=b:1:2", "server.3=c:1:2")


def read(directory, *lines):
    text = "\n".join((f"dataDir={directory}", "clientPort=2181", *lines))
    return parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 1)


def held(voters, founding=False):
    encoded = voters.encode()
    return Identity(bytes(16), 1, founding, 0, encoded, encoded)


@pytest.mark.parametrize(
    ("line", "may"), [("", 0), ("db.autocreate=true", 1), ("db.autocreate=false", 0)]
)
@pytest.mark.parametrize("identity", [None, held(THREE, founding=True)])
def test_empty_servers_wait_for_all_unless_the_file_says_otherwise(tmp_path, line, may, identity):
    config = read(tmp_path, *LINES, line)
    assert find_claim(config, identity) == may
    assert "goes on without them" in let_go_on(config)
    assert find_claim(config, identity) == Permit.TOLD


def test_a_server_that_served_alone_asks_the_others_before_it_serves_as_a_seed(tmp_path):
    """Once it has served beside the new lines, it is an ensemble, and starts without them."""
    config = read(tmp_path, *LINES, "db.autocreate=true")
    assert find_claim(config, held(ALONE)) == Permit.NONE
    mark_seed(config)
    assert find_claim(config, held(ALONE)) == Permit.TOLD
    note_serving(config, THREE)
    assert find_claim(config, held(ALONE)) == Permit.TOLD
    note_serving(config, ALONE)
    assert find_claim(config, held(ALONE)) == Permit.HELD
    unmark(config, SEED)
    assert find_claim(config, held(DECIDED)) == Permit.HELD, "a reconfig left one voter"


def test_marks_go_when_they_are_not_needed_any_more(tmp_path):
    config = read(tmp_path, *LINES)
    mark_seed(config)
    let_go_on(config)
    forget(config, Recovered(held(ALONE, founding=True)))
    assert has_mark(config, MARK)
    forget(config, Recovered(held(ALONE)))
    assert not has_mark(config, MARK) and has_mark(config, SEED)
    forget(config, Recovered(held(THREE)))
    assert not has_mark(config, SEED)


def test_a_seed_without_its_mark_can_be_planted_again(tmp_path):
    """As after a crash before the mark was written."""
    planted = plant(read(tmp_path, *LINES), Recovered(), ALONE, bytes(16))
    (step,) = planted.steps.steps
    assert isinstance(step, WriteIdentity)
    assert plant(read(tmp_path, *LINES), Recovered(step.identity), ALONE, bytes(16)).steps is None
