"""Subscribers with a name report what has arrived."""

import pytest

from tests.recipes.config.settings import Settings
from tests.recipes.faults import meet_all
from tests.waiting import LIMIT_S, until
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, Freshness, Report


def test_a_report_follows_the_subscriber(client, root):
    publisher = ConfigPublisher(client, root, dict)
    with ConfigSubscriber(client, root, Settings, name="web/1") as subscriber:
        subscriber.wait_read(LIMIT_S)
        assert client.exists(root) is None  # The publisher chooses the ACL.
        publisher.publish({"left": 1})
        until(lambda: publisher.subscribers() == [Report("web/1", 1, 1, "")])
        publisher.publish({"left": "x"})
        until(lambda: publisher.subscribers() == [Report("web/1", 1, 2, "left: not an int")])
        client.delete(f"{root}/subscribers", recursive=True)
        publisher.rollback(1)
        until(lambda: publisher.subscribers() == [Report("web/1", 3, 3, "")])
    assert publisher.subscribers() == []
    with subscriber:
        until(publisher.subscribers)


def test_a_start_after_a_bad_revision_survives_a_fault_at_every_request(fault_at, victims, client):
    def play(fault):
        with victims(fault) as (victim, path, _):
            publisher = ConfigPublisher(client, path, dict)
            for left in (1, 2, "x", "y"):
                publisher.publish({"left": left})
            with ConfigSubscriber(victim, path, Settings, name="web") as subscriber:
                assert subscriber.wait(timeout=LIMIT_S).value == Settings(left=2)
                assert subscriber.refused and subscriber.freshness is Freshness.STALE
                until(lambda: publisher.subscribers() == [Report("web", 2, 4, "left: not an int")])
            until(lambda: not publisher.subscribers())

    assert 8 <= meet_all(play, fault_at, 30) < 30


@pytest.mark.parametrize(
    ("revision", "seen", "problem", "state"),
    [
        (4, 4, "", "behind"),
        (3, 4, "bad", "behind"),
        (5, 5, "", "current"),
        (6, 6, "", "current"),
        (5, 6, "bad", "current"),
        (4, 5, "bad", "refused"),
        (9, 5, "bad after a restore", "refused"),
    ],
)
def test_a_report_tells_what_became_of_a_revision(revision, seen, problem, state):
    assert Report("web", revision, seen, problem).state(5) == state


@pytest.mark.parametrize("name", ["", "a\nb", "x" * 201, 7])
def test_an_unusable_name_is_refused(client, root, name):
    with pytest.raises(ValueError, match="printable"):
        ConfigSubscriber(client, root, Settings, name=name)
