"""A short storm, and the checker itself.  `scripts/prove recipes` runs long storms."""

import pytest

from tests.recipes.beliefs.believer import TIMEOUT_S
from tests.recipes.beliefs.checker import Checker
from tests.recipes.beliefs.storm import run

FAULTS = [
    "silence_links",
    "pause_program",
    "isolate_leader",
    "make_read_only",
    "kill_leader",
    "restore",
]


@pytest.mark.ensemble
def test_no_two_programs_believe_that_they_have_the_same(tmp_path):
    problems, terms = run(tmp_path, 1, FAULTS)
    assert problems == []
    assert terms > 10 * len(FAULTS)


def find(resource, looks):
    """`looks` are (program, term, time before, time after)."""
    checker = Checker()
    checker.note_outdated(1, 0)
    for program, term, before, after in looks:
        checker.note(program, before, {resource: term}, after)
    return [text for _, text in checker.find_violations()]


def test_one_look_within_another_term_is_an_overlap():
    looks = [(1, 1, 0, 1), (2, 1, 2, 3), (1, 1, 4, 5)]
    assert find("lock", looks) == ["lock: programs 1 and 2 had it for 0.00 s"]


def test_terms_that_follow_each_other_do_not_overlap():
    assert find("lock", [(1, 1, 0, 1), (2, 1, 2, 3), (1, 2, 4, 5)]) == []


def test_a_pause_within_a_look_is_no_overlap():
    assert find("lock", [(1, 1, 0, 1), (1, 1, 2, 9), (2, 1, 4, 5), (2, 1, 6, 7)]) == []


def test_a_semaphore_has_room_for_two():
    two = [(program, 1, at, at) for at in (0, 9) for program in (1, 2)]
    assert find("semaphore", two) == []
    assert len(find("semaphore", [*two, (3, 1, 4, 5)])) == 1


def test_a_replaced_configuration_is_current_for_less_than_a_session():
    assert find("config", [(1, 1, TIMEOUT_S - 1, 99), (2, 2, 99, 99)]) == []
    assert len(find("config", [(1, 1, TIMEOUT_S + 1, 99)])) == 1
