"""Names of contenders: Curator's and kazoo's forms, and paths that mix them."""

import uuid

import pytest

from zkpy.formats.contenders import (
    CURATOR_LATCH,
    CURATOR_LEASE,
    CURATOR_MUTEX,
    CURATOR_READ_WRITE,
    FAMILIES,
    KAZOO,
    Contender,
    Role,
    parse,
)
from zkpy.recipes.locks.names import MixedContendersError, contenders_of

ID = uuid.UUID("0f8b3c5e-1a2b-4c3d-8e4f-5a6b7c8d9e0f")
SAMPLES = [
    (KAZOO, Role.WRITE, f"{ID.hex}__lock__0000000007"),
    (KAZOO, Role.READ, f"{ID.hex}__rlock__0000000007"),
    (CURATOR_MUTEX, Role.WRITE, f"_c_{ID}-lock-0000000007"),
    (CURATOR_READ_WRITE, Role.WRITE, f"_c_{ID}-__WRIT__0000000007"),
    (CURATOR_READ_WRITE, Role.READ, f"_c_{ID}-__READ__0000000007"),
    (CURATOR_LEASE, Role.WRITE, f"_c_{ID}-lease-0000000007"),
    (CURATOR_LATCH, Role.WRITE, f"_c_{ID}-latch-0000000007"),
]


@pytest.mark.parametrize(("family", "role", "name"), SAMPLES, ids=lambda part: str(part)[-20:])
def test_written_names_are_read(family, role, name):
    assert family.prefix(ID) + family.marker_of(role) + "0000000007" == name
    assert parse(name, family) == Contender(name, role, 7)
    assert all(parse(name, other) is None for other in FAMILIES if other is not family)


@pytest.mark.parametrize(("family", "role", "name"), SAMPLES, ids=lambda part: str(part)[-20:])
def test_negative_number_is_read(family, role, name):
    """The sign must not be taken for the dash in Curator's names: `lock-` and then
    `-2147483648`."""
    low = name[:-10] + "-2147483648"
    assert parse(low, family) == Contender(low, role, -(2**31))


@pytest.mark.parametrize(
    "name",
    [
        "a__lock__",
        "a__lock__123",
        "a__lock__0000000007x",
        "__lock__/0000000007",
        "x-0000000007",
        "0000000007",
    ],
)
def test_other_names_are_no_contenders(name):
    assert parse(name, KAZOO) is None


@pytest.mark.parametrize("family", FAMILIES, ids=lambda family: family.name)
@pytest.mark.parametrize("foreign", FAMILIES, ids=lambda family: family.name)
def test_path_with_two_formats_is_refused(family, foreign):
    own = [name for its, _, name in SAMPLES if its is family]
    theirs = [name for its, _, name in SAMPLES if its is foreign]
    if family is foreign:
        assert [each.name for each in contenders_of(own, family)] == own
    else:
        with pytest.raises(MixedContendersError, match="is not a node of"):
            contenders_of(own + theirs, family)


def test_kazoo_ignores_children_without_a_number():
    """For Curator, every child is a contender."""
    own = SAMPLES[0][2]
    assert [each.name for each in contenders_of(["config", own], KAZOO)] == [own]
    with pytest.raises(MixedContendersError):
        contenders_of(["config"], CURATOR_MUTEX)
    with pytest.raises(MixedContendersError):
        contenders_of(["lock-0000000001"], KAZOO)


@pytest.mark.parametrize("name", ["1000000000", "run-1700000000", "block-1700000000"])
def test_name_that_ends_in_digits_is_no_contender(name):
    assert contenders_of([name], KAZOO) == []
