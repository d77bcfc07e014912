"""No copy of a protected configuration is easier to read than its znode."""

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from tests.waiting import LIMIT_S, until
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber

ACL = [
    make_digest_acl("ops", "pw", all=True),
    make_digest_acl("app", "pw", read=True),
    make_digest_acl("ci", "pw", read=True, write=True),
]
VALUES = {"word": "sesame"}


@pytest.fixture
def login(connect):
    def connect_as(user):
        client = connect()
        client.add_auth("digest", f"{user}:pw")
        return client

    return connect_as


@pytest.fixture
def publisher(login, root):
    ops = login("ops")
    ops.create(root, acl=ACL)
    return ConfigPublisher(ops, root, dict)


def assert_closed(stranger, root, revisions):
    for revision in revisions:
        with pytest.raises(NoAuthError):
            stranger.get(f"{root}/history/{revision:010d}")
    for folder in ("history", "subscribers"):
        with pytest.raises(NoAuthError):
            stranger.create(f"{root}/{folder}/0000000099")


def test_the_history_has_the_readers_of_the_znode(publisher, login, client, root):
    publisher.publish(VALUES)
    assert_closed(client, root, [1])
    assert ConfigPublisher(login("app"), root, dict).at(1).value == VALUES


def test_a_publish_closes_copies_that_are_older_than_the_acl(publisher, client, root):
    publisher.client.set_acls(root, OPEN_ACL_UNSAFE)
    publisher.publish(VALUES)
    publisher.client.set_acls(root, ACL)
    publisher.publish(VALUES)
    assert_closed(client, root, [1, 2])


def test_a_publish_does_not_open_a_copy(publisher, client, root):
    publisher.publish(VALUES)
    publisher.client.set_acls(f"{root}/history/0000000001", ACL[:1])
    publisher.publish(VALUES)
    assert publisher.client.get_acls(f"{root}/history/0000000001")[0] == ACL[:1]


def test_a_publisher_that_cannot_see_digests_warns(publisher, login, client, root, caplog):
    publisher.publish(VALUES)
    limited = ConfigPublisher(login("ci"), root, dict)
    assert limited.rollback(limited.publish(VALUES)) == 3
    assert "the rights of ops, app" in caplog.text
    assert_closed(client, root, [2, 3])
    limited.client.default_acl = ACL
    assert publisher.at(limited.publish(VALUES)).value == VALUES


def test_a_subscriber_that_may_only_read_reports_without_values(publisher, login, root, caplog):
    def accept(values):
        raise ValueError(f"{values['word']} does not open the door")

    with ConfigSubscriber(login("app"), root, dict, name="web", accept=accept):
        until(lambda: "web cannot report" in caplog.text)  # The first publish creates the folder.
        publisher.publish(VALUES)
        until(publisher.subscribers)
        assert publisher.subscribers()[0].problem == "*** does not open the door"
    until(lambda: not publisher.subscribers())


def test_only_its_owner_can_read_the_copy_on_disk(publisher, root, tmp_path):
    publisher.publish(VALUES)
    (tmp_path / "copy.new").touch(0o644)
    with ConfigSubscriber(publisher.client, root, dict, file=tmp_path / "copy") as subscriber:
        subscriber.wait(timeout=LIMIT_S)
    assert (tmp_path / "copy").stat().st_mode & 0o777 == 0o600
