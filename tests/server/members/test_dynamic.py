"""The committed membership: the members' addresses, and the file beside zoo.cfg."""

import logging
import os
from dataclasses import replace
from pathlib import Path

import attrs
import pytest

from tests import os_messages
from zkpy.base.membership import parse_configuration
from zkpy.config import load, parse_server
from zkpy.config.given import Given
from zkpy.replica.membership import founding_set, known_to, members_of
from zkpy.server.members import dynamic
from zkpy.server.members.reconfig import difference, merge_lines
from zkpy.zab.quorum import VoterSet

ONE = "server.1=a:1:2:participant;a:3"
TWO = "server.2=b:1:2:participant;b:3"
FOUNDED = founding_set(parse_configuration(ONE), 0).at(0x10)


def decided(text, version):
    new = parse_configuration(text)
    note = founding_set(new, 0).note
    return FOUNDED.join(members_of(new), note).at(version).leave().at(version + 1)


@pytest.fixture
def config(tmp_path):
    zoo = tmp_path / "zoo.cfg"
    (tmp_path / "myid").write_text("1")
    zoo.write_text(f"dataDir={tmp_path}\nreconfigEnabled=true\nclientPort=3\n{ONE}\n")
    return load(str(zoo))


def test_each_version_gets_a_file_beside_zoo_cfg(config, tmp_path):
    before = Path(config.source).read_text()
    dynamic.keep(config, FOUNDED)
    dynamic.keep(config, decided(f"{TWO}\n{ONE}", 0x20))
    assert (tmp_path / "zoo.cfg.dynamic.10").read_text() == f"{ONE}\nversion=10\n"
    assert (tmp_path / "zoo.cfg.dynamic.20").read_text() == f"{ONE}\n{TWO}\nversion=20\n"
    assert Path(config.source).read_text() == before
    assert len(list(tmp_path.iterdir())) == 4, "an incomplete file remains"


def test_the_file_that_zoo_cfg_names_is_replaced_and_read_again(config, tmp_path):
    named, zoo = tmp_path / "members", Path(config.source)
    named.write_text(f"{ONE}\n")
    zoo.write_text(
        f"dataDir={tmp_path}\nreconfigEnabled=true\nclientPort=3\ndynamicConfigFile={named}\n"
    )
    dynamic.keep(load(str(zoo)), decided(f"{ONE}\n{TWO}", 0x20))
    assert named.read_text() == f"{ONE}\n{TWO}\nversion=20\n"
    again = load(str(zoo))
    assert [spec.server_id for spec in again.servers] == [1, 2]
    dynamic.keep(again, decided(TWO, 0x30))
    assert "version=20" in named.read_text(), "without its own line it could not start again"


@pytest.mark.parametrize(
    "voters",
    [
        VoterSet.of([1]).at(5),
        replace(FOUNDED, version=0),
        FOUNDED.join(FOUNDED.members, FOUNDED.note).at(0x20),
    ],
    ids=["no addresses", "not in the log", "joint"],
)
def test_sets_that_are_not_settled_are_not_written(config, tmp_path, voters):
    dynamic.keep(config, voters)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["myid", "zoo.cfg"]


def test_a_file_that_cannot_be_written_brings_a_warning(config, tmp_path, caplog):
    target = str(tmp_path / "none" / "members")
    caplog.set_level(logging.WARNING)
    dynamic.keep(attrs.evolve(config, dynamic_file=target), FOUNDED)
    assert caplog.messages == [
        f"{target}: cannot write the membership to this file: {os_messages.ENOENT}"
    ]
    dynamic.keep(attrs.evolve(config, given=Given("the command line")), FOUNDED)
    assert len(caplog.messages) == 1


def test_addresses_in_the_log_win_over_those_in_the_files():
    static = [parse_server(1, "a:1:2"), parse_server(2, "old:1:2"), parse_server(3, "c:1:2")]
    logged = map(known_to, (FOUNDED, decided(f"{ONE}\n{TWO}", 0x20)))
    merged = {s.server_id: s for s in merge_lines(static, *logged)}
    assert [a.host for a in merged[1].addresses] == ["a"]
    assert [a.host for a in merged[2].addresses] == ["b", "old"]
    assert [a.host for a in merged[3].addresses] == ["c"]


@pytest.mark.parametrize(
    ("named", "counted"),
    [
        (ONE, None),
        (f"{ONE}\n{TWO}", "voters 1 2"),
        (f"{ONE}\nserver.2=b:1:2:observer;b:3", "voters 1 and observers 2"),
        (f"{ONE}\nweight.1=2", "voters 1 (of weight 2)"),
        (f"{ONE}\ngroup.1=1\nweight.1=3", "voters 1 (in group 1 of weight 3)"),
    ],
    ids=["the same", "a voter more", "an observer more", "a weight", "a group"],
)
def test_a_difference_between_files_and_log_is_described(config, named, counted):
    Path(config.source).write_text(Path(config.source).read_text().replace(ONE, named))
    found = difference(load(config.source), FOUNDED)
    if counted is None:
        assert found is None
    else:
        assert found == (
            f"{config.source} names {counted}, but the ensemble has voters 1; only "
            "`zkpy reconfig` changes its members"
        )


def test_the_file_is_durable_readable_and_not_written_twice(config, tmp_path, monkeypatch):
    path, synced = tmp_path / "zoo.cfg.dynamic.10", []
    monkeypatch.setattr(os, "fsync", lambda file: synced.append((os.fstat(file), path.exists())))
    for _ in range(2):
        dynamic.keep(config, FOUNDED)
    ((then, was_in_place),) = synced
    assert then.st_size == path.stat().st_size and not was_in_place
    assert path.stat().st_mode & 0o777 == 0o644


def test_a_failed_write_leaves_no_file(config, tmp_path, monkeypatch):
    def fail(descriptor):
        raise OSError(28, os_messages.ENOSPC)

    monkeypatch.setattr(os, "fsync", fail)
    dynamic.keep(config, FOUNDED)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["myid", "zoo.cfg"]


def test_a_server_without_a_zoo_cfg_writes_no_file(config, tmp_path):
    dynamic.keep(attrs.evolve(config, given=Given(str(tmp_path / "flags"))), FOUNDED)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["myid", "zoo.cfg"]
