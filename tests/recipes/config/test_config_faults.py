"""A fault at every request of a publisher and of a subscriber.

No revision may be half published, published twice, or lost, and no subscriber may go back. Each
play has its own path. The publisher or the subscriber is behind the proxy; a rival publisher and
another subscriber see no fault. History is the proof afterwards. It has each revision that a
publisher was told of, once, and every revision that a subscriber has shown.
"""

from collections.abc import Callable

import pytest

from tests.recipes.config.settings import Settings, increment
from tests.recipes.faults import meet_all
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, Freshness, Published
from zkpy.testing.proxy import LIMIT_S, Fault

Play = Callable[[Fault | None], int]
"""Play and check; returns the number of requests of the client behind the proxy."""
Views = list[Published[Settings]]
KEEP = 100
LIMIT = 60


class Place:
    """One path, with a rival publisher and a subscriber that sees no fault."""

    def __init__(self, witness, path):
        self.client, self.path = witness, path
        self.rival = self.publisher(witness)

    def publisher(self, client):
        return ConfigPublisher(client, self.path, Settings, keep=KEEP, timeout=LIMIT_S)

    def judge_history(self, publishes):
        """Each publish is in history once, and was based on the revision before it."""
        revisions = self.rival.history()
        assert revisions == list(range(1, publishes + 1))
        assert [self.rival.at(each).value.left for each in revisions] == revisions
        assert self.client.get_children(self.path) == ["history"]

    def judge_views(self, views):
        revisions = [each.revision for each in views]
        assert revisions == sorted(set(revisions))
        assert views == [self.rival.at(each) for each in revisions]


def play_publisher(place, victim):
    """The first publish, a conditional one, and a change in a race with a rival. The value of each
    revision is its own number."""
    views = []
    with ConfigSubscriber(place.client, place.path, Settings) as subscriber:
        subscriber.add_listener(views.append)
        publisher = place.publisher(victim)
        assert publisher.publish(Settings.pair(1), expected=0) == 1
        assert publisher.publish(Settings.pair(2), expected=1) == 2
        rivals = iter([place.rival])

        def edit(now):
            for rival in rivals:
                rival.change(increment)
            return increment(now)

        assert publisher.change(edit) == 4
        subscriber.wait(revision=4, freshness=Freshness.CURRENT, timeout=LIMIT_S)
    place.judge_history(4)
    place.judge_views(views)


def play_subscriber(place, victim):
    """Starts before the znode exists, then follows three publishes."""
    views = []
    with ConfigSubscriber(victim, place.path, Settings) as subscriber:
        subscriber.add_listener(views.append)
        for number in range(1, 4):
            place.rival.publish(Settings.pair(number))
            subscriber.wait(revision=number, freshness=Freshness.CURRENT, timeout=LIMIT_S)
    place.judge_history(3)
    place.judge_views(views)
    assert len(views) == 3


PLAYS = {"publisher": play_publisher, "subscriber": play_subscriber}


@pytest.fixture
def stage(request, connect, proxy, victims):
    """The other subscriber comes through `proxy`, so that a restart can keep it waiting."""
    witness = connect(proxy.hosts)

    def perform(fault):
        with victims(fault) as (victim, path, _):
            PLAYS[request.param](Place(witness, path), victim)

    return perform


@pytest.mark.parametrize("stage", list(PLAYS), indirect=True)
def test_subscriber_survives_a_fault_at_every_request(fault_at, stage):
    # Four requests are made in any case; watches that fire together may save the others.
    assert 4 <= meet_all(stage, fault_at, LIMIT) < LIMIT


@pytest.mark.sweep
@pytest.mark.parametrize("stage", list(PLAYS), indirect=True)
def test_restart_of_the_server_at_every_request_does_no_harm(restart_at, stage):
    assert 4 <= meet_all(stage, restart_at, LIMIT) < LIMIT
