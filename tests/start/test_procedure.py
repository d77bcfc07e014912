"""What a start reads from the settings and the directory, and the advice in its refusals."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.offline.test_refusals import DATA, leave_data, serve, surroundings
from tests.start.test_start_plan import ALL, ALONE, OURS, record
from zkpy.base.effects import Recovered
from zkpy.base.errors import ConfigError, MissingError, NotYetError, StorageError
from zkpy.cli.serve import build_config
from zkpy.start import startup_checks
from zkpy.start.data import find_server_id, open_storage
from zkpy.start.facts import Autocreate, Directory
from zkpy.start.outcomes import Refusal
from zkpy.start.procedure import describe_directory, gather_facts, peek, require_plan
from zkpy.start.startup_checks import refuse_unmounted, refuse_unrepairable

__all__ = ["surroundings"]


def load(zoo_cfg, *options):
    return build_config(zoo_cfg, None, None, options)


# --- the facts


@pytest.mark.parametrize(
    ("recovered", "expected"),
    [
        (Recovered(), Directory(DATA)),
        (Recovered(suspect="no identity"), Directory(DATA, is_damaged=True)),
        (Recovered(record(ALL), suspect="a gap"), Directory(DATA, record(ALL), voters=ALL)),
    ],
)
def test_a_directory_is_damaged_only_if_its_data_has_no_identity(recovered, expected):
    assert describe_directory(DATA, recovered) == expected


def test_a_spoiled_identity_does_not_look_like_an_empty_directory():
    leave_data(ALONE)
    Path(DATA, "identity").write_text("spoiled")
    assert peek(DATA).has_data


def test_a_directory_is_no_marker_and_the_text_of_zookeepers_marker_is_not_read():
    Path(DATA, "seed").mkdir(parents=True)
    Path(DATA, "initialize").write_text("yes\n")
    assert peek(DATA).markers == {"initialize": ""}


def test_the_id_comes_from_the_settings_or_else_from_the_data():
    directory = Directory(DATA, record(ALONE, sid=7))
    assert gather_facts(load("three.cfg"), directory).server_id == 2
    assert gather_facts(load("one.cfg"), directory).server_id == 7
    assert find_server_id(load("three.cfg"), Recovered()) == 2


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ([], Autocreate.UNSET),
        (["db.autocreate=true"], Autocreate.YES),
        (["db.autocreate=false"], Autocreate.NO),
    ],
)
def test_the_default_of_autocreate_differs_from_both_values(options, expected):
    assert gather_facts(load("three.cfg", *options), Directory(DATA)).autocreate is expected


# --- the refusals


@pytest.mark.parametrize(("is_temporary", "error"), [(True, MissingError), (False, ConfigError)])
def test_only_a_temporary_refusal_asks_for_another_start(is_temporary, error):
    with pytest.raises(ConfigError) as refusal:
        require_plan(Refusal("no", may_be_temporary=is_temporary))
    assert refusal.type is error


@pytest.mark.parametrize(
    ("zoo_cfg", "advice"), [("one.cfg", "name another dataDir"), ("three.cfg", "all but myid")]
)
def test_an_id_that_does_not_fit_the_data_is_blamed_on_myid(zoo_cfg, advice):
    Path(zoo_cfg).write_text(Path(zoo_cfg).read_text().replace("serverId=2", ""))
    Path(DATA).mkdir(parents=True)
    Path(DATA, "myid").write_text("3\n")
    with pytest.raises(ConfigError, match=f"myid: it says 3.*{advice}"):
        find_server_id(load(zoo_cfg), Recovered(record(ALL)))


def test_a_disk_that_is_not_mounted_stops_only_a_server_without_data(monkeypatch):
    monkeypatch.setattr(startup_checks, "find_unmounted", lambda _: "/disk")
    with pytest.raises(NotYetError, match="/disk is not mounted"):
        refuse_unmounted(load("one.cfg"))
    leave_data(ALONE)
    refuse_unmounted(load("one.cfg"))


def test_a_member_leaves_the_repair_to_a_leader(caplog):
    refuse_unrepairable(load("three.cfg"), Recovered(record(ALL), suspect="a gap"))
    assert "fetched again from a leader" in caplog.text


@pytest.mark.parametrize(("zoo_cfg", "voters"), [("one.cfg", ALL), ("three.cfg", ALONE)])
def test_damage_that_no_leader_can_repair_needs_a_backup(zoo_cfg, voters):
    leave_data(voters)
    storage, recovered = open_storage(load(zoo_cfg))
    recovered.suspect = "a gap"
    with closing(storage), pytest.raises(StorageError, match=r"from a backup$"):
        refuse_unrepairable(load(zoo_cfg), recovered)


def test_a_spoiled_end_of_the_log_is_left_to_zkpy_recover():
    leave_data(ALONE)
    (log,) = Path(DATA).glob("gen-*/log.*")
    log.write_bytes(log.read_bytes().partition(OURS * 2)[0].ljust(4096, b"\xff"))
    with pytest.raises(StorageError, match=r"end of the log by `zkpy recover one\.cfg`"):
        serve("one.cfg")
