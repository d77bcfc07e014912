"""zkpy/etcd/tokens.py: how long a token lasts, and where."""

import random
import re

import pytest

from tests.etcd.scene import Scene, fail
from tests.etcd.test_auth import INVALID, anna, cheap_passwords, login  # noqa: F401
from zkpy.etcd import tokens
from zkpy.etcd.api import EtcdService
from zkpy.etcd.users import Users
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.etcd import RangeRequest
from zkpy.wire.etcd_admin import AuthUserChangePasswordRequest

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


def test_a_token_with_the_padding_of_earlier_releases_is_valid(scene, token):
    assert token.startswith("YW5uYQ.") and is_valid(scene, token.replace(".", "==.", 1))


def test_a_token_lasts_its_lifetime_and_the_time_of_a_renewal(scene, token):
    scene.advance(LIFETIME_MS + 1500)
    assert is_valid(scene, token)


def test_two_logins_in_one_millisecond_both_succeed(scene, token):
    assert login(scene, "anna") == token and is_valid(scene, token)


def test_a_token_without_a_lease_ends_with_its_time_and_its_last_use(scene, token):
    born, use = scene.api.users.born_of("anna"), scene.api.tokens.use
    without_lease = scene.api.tokens.issue("anna", born, has_lease=False)
    scene.solo.wall += LIFETIME_MS
    assert use(without_lease, 5000) == "anna"
    scene.solo.wall += 1
    with pytest.raises(Refusal):
        use(without_lease, 5000 + LIFETIME_MS)
    assert use(without_lease, 4999 + LIFETIME_MS) == "anna"


def test_no_token_is_valid_without_a_secret(scene):
    """Any client could sign with the empty one."""
    forged = scene.api.tokens.issue("nobody", -1, has_lease=False)
    with pytest.raises(Refusal):
        scene.api.tokens.use(forged, 0)


def test_a_token_of_an_earlier_secret_is_not_remembered(scene, token):
    assert is_valid(scene, token)
    scene.ask("AuthDisable")
    scene.ask("AuthEnable")
    assert not is_valid(scene, token)


@pytest.mark.patches
def test_few_verified_tokens_are_remembered(scene, token, monkeypatch):
    monkeypatch.setattr(tokens, "TOKENS_MAX", 2)
    for _ in range(9):
        scene.solo.wall += 1
        assert is_valid(scene, login(scene, "anna"))
    assert len(scene.api.tokens._verified) <= 3


def test_a_backup_judges_a_token_by_the_state_that_it_sends(scene, token):
    def find(token, leases=None):
        space, users = scene.api.keys.keyspace(ETCD_AUTH), Users()
        users.load(space.table)
        try:
            return scene.api.tokens.find_user(token, users, space.leases if leases is None else ())
        except Refusal:
            return None

    born = scene.api.users.born_of("anna")
    without_lease = scene.api.tokens.issue("anna", born, has_lease=False)
    scene.solo.wall += LIFETIME_MS
    assert [find(token), find(without_lease, ()), find(token, ())] == ["anna", "anna", None]
    assert find(without_lease[:-1] + "x") is None
    scene.solo.wall += 1
    assert [find(token), find(without_lease)] == ["anna", None]
    scene.ask("UserChangePassword", AuthUserChangePasswordRequest(name="anna", password="new"))
    assert find(token) is None


def test_a_signature_that_is_not_ascii_is_invalid(scene, token):
    assert not is_valid(scene, token[:-1] + "ä")


@pytest.mark.patches
def test_a_token_is_verified_once(scene, token, monkeypatch):
    assert is_valid(scene, token)
    monkeypatch.setattr(tokens, "_check_signature", None)
    assert is_valid(scene, token)


def test_members_of_all_releases_find_the_same_lease_for_a_token(scene):
    assert scene.api.tokens.lease_for(f"YQ.1.01.{'0' * 14}f{'e' * 49}").ID == 16


def test_a_use_renews_a_lease_once_and_only_while_there_is_a_leader(scene, token):
    api, born = scene.api, scene.api.users.born_of("anna")

    def count_renewals():
        before = api.keys.last_number
        api.tick(scene.solo.now)
        return api.keys.last_number - before

    count_renewals()
    api.tokens.use(api.tokens.issue("anna", born, has_lease=False), 0)
    assert count_renewals() == 0
    api.tokens.use(token, 0)
    api.status = Scene(voters=(1, 2, 3)).api.status
    assert count_renewals() == 0
    scene.run()
    assert count_renewals() > 0 == count_renewals()


def test_the_tokens_of_open_streams_are_used_three_times_in_their_lifetime(scene, token):
    """There may be many thousands of streams."""
    scene.start("Watch", token=token)
    api, start = scene.api, scene.solo.now + LIFETIME_MS
    api.tick(start)
    for ms, is_used in ((LIFETIME_MS // 3 - 1, False), (LIFETIME_MS // 3, True)):
        before = api.keys.last_number
        api.tick(start + ms)
        assert (api.keys.last_number > before) == is_used
