"""zkpy/etcd/tokens.py: how long a token lasts, and where."""

import random
import re

import pytest

from tests.etcd.scene import Scene, fail
from tests.etcd.test_auth import INVALID, anna, cheap_passwords, login  # noqa: F401
from zkpy.etcd.api import EtcdService
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.etcd import RangeRequest

LIFETIME_MS = 10_000
SLACK_MS = 3000


@pytest.fixture
def scene():
    return Scene(etcd_token_s=LIFETIME_MS // 1000)


@pytest.fixture
def token(anna):  # noqa: F811
    return anna


def is_valid(scene, token):
    return scene.ask("Range", RangeRequest(key=b"r"), token=token) != INVALID


def test_a_token_in_use_is_valid_in_a_process_that_has_never_seen_it(scene, token):
    for _ in range(4):
        scene.advance(LIFETIME_MS)
        assert is_valid(scene, token)
    other = EtcdService(scene.api.keys, random.Random(1), lambda: scene.solo.wall, list, None, fail)
    assert other.tokens.use(token, scene.solo.now) == "anna"
    scene.advance(LIFETIME_MS + SLACK_MS)
    with pytest.raises(Refusal, match="invalid auth token"):
        other.tokens.use(token, scene.solo.now)


@pytest.mark.parametrize("jump_ms", [-86_400_000, 86_400_000])
def test_the_wall_clock_does_not_matter(scene, token, jump_ms):
    scene.solo.wall += jump_ms
    assert is_valid(scene, token)
    scene.advance(LIFETIME_MS + SLACK_MS)
    assert not is_valid(scene, token)


def test_an_open_stream_keeps_its_token(scene, token):
    stream = scene.start("Watch", token=token)
    scene.advance(3 * LIFETIME_MS)
    assert is_valid(scene, token)
    stream.leave()
    scene.advance(LIFETIME_MS + SLACK_MS)
    assert not is_valid(scene, token)


def test_a_login_works_while_the_disk_is_full(scene, token):
    """Its token has no lease, like one of an earlier release."""
    scene.solo.replica.backend.set_low_space(True)
    without_lease = login(scene, "anna")
    assert not without_lease.split(".")[2].startswith("0")
    for _ in range(3):
        assert is_valid(scene, without_lease)
        scene.advance(LIFETIME_MS - 1000)
    scene.advance(SLACK_MS)
    assert not is_valid(scene, without_lease)


@pytest.mark.parametrize("damage", ["{}0", "ä{}", ".{}", "{:.20}"])
def test_a_damaged_token_is_invalid(scene, token, damage):
    assert not is_valid(scene, damage.format(token))


def test_a_token_fits_into_the_subprotocol_of_a_websocket(scene, token):
    assert re.fullmatch(r"[\w.-]+", token) and is_valid(scene, token)
    scene.api.has_old_member = lambda: True
    padded = login(scene, "anna")
    assert padded.startswith("YW5uYQ==.")
    assert is_valid(scene, padded) and is_valid(scene, padded.replace("=", ""))
