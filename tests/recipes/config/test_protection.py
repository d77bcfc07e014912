"""No copy of a protected configuration is easier to read than its znode."""

import os

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_digest_acl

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


@pytest.mark.parametrize("place", ["subscribers", "subscribers/ada"])
def test_a_publish_does_not_open_a_programs_own_znode_named_subscribers(publisher, root, place):
    publisher.client.create(f"{root}/{place}", b"private", acl=ACL[:1], makepath=True)
    publisher.publish(VALUES)
    assert publisher.client.get_acls(f"{root}/subscribers")[0] == ACL[:1]


def test_a_publish_corrects_the_acl_of_a_folder_with_reports(publisher, login, root):
    publisher.publish(VALUES)
    folder = f"{root}/subscribers"
    acl, _ = publisher.client.get_acls(folder)
    with ConfigSubscriber(login("app"), root, dict, name="web"):
        until(publisher.subscribers)
        publisher.client.set_acls(folder, ACL[:1])
        publisher.publish(VALUES)
        assert publisher.client.get_acls(folder)[0] == acl


def test_a_publisher_that_cannot_see_digests_warns(publisher, login, client, root, caplog):
    publisher.publish(VALUES)
    limited = ConfigPublisher(login("ci"), root, dict)
    assert limited.rollback(limited.publish(VALUES)) == 3
    assert "the rights of ops, app" in caplog.text
    assert_closed(client, root, [2, 3])
    limited.client.default_acl = ACL
    assert publisher.at(limited.publish(VALUES)).value == VALUES


def test_a_publisher_that_cannot_see_digests_locks_no_user_out_of_old_copies(
    publisher, login, root, caplog
):
    publisher.client.set_acls(root, OPEN_ACL_UNSAFE)
    publisher.publish(VALUES)
    publisher.client.set_acls(root, ACL)
    ConfigPublisher(login("ci"), root, dict).publish({})
    assert "older copies keep their ACLs" in caplog.text
    assert publisher.rollback(1) == 3


@pytest.mark.parametrize("of_history", [ACL[:1], ACL], ids=["newly admitted", "setAcl -R"])
def test_a_publish_gives_other_publishers_their_rights(publisher, login, root, of_history):
    publisher.publish(VALUES)
    publisher.client.set_acls(f"{root}/history", of_history)
    limited = ConfigPublisher(login("ci"), root, dict)
    with pytest.raises(NoAuthError, match=f"READ, CREATE and DELETE on {root}/history"):
        limited.publish(VALUES)
    publisher.publish(VALUES)
    assert limited.publish(VALUES) == 3


def test_a_subscriber_replaces_a_report_that_it_may_no_longer_write(publisher, login, root):
    publisher.publish(VALUES)
    with ConfigSubscriber(login("app"), root, dict, name="web") as subscriber:
        until(publisher.subscribers)
        (node,) = publisher.client.get_children(f"{root}/subscribers")
        subscriber.client.set_acls(f"{root}/subscribers/{node}", ACL)  # as `setAcl -R PATH` does
        publisher.publish(VALUES)
        until(lambda: [report.revision for report in publisher.subscribers()] == [2])


def test_a_subscriber_that_may_only_read_reports_without_values(publisher, login, root, caplog):
    def accept(values):
        raise ValueError(f"{values['word']} does not open the door")

    with ConfigSubscriber(login("app"), root, dict, name="web", accept=accept):
        until(lambda: "web cannot report" in caplog.text)  # The first publish creates the folder.
        publisher.publish(VALUES)
        until(publisher.subscribers)
        assert publisher.subscribers()[0].problem == "*** does not open the door"
    until(lambda: not publisher.subscribers())


def mode_of_copy(client, root, file):
    ConfigPublisher(client, root, dict).publish(VALUES)
    with ConfigSubscriber(client, root, dict, file=file) as subscriber:
        subscriber.wait(timeout=LIMIT_S)
    return file.stat().st_mode & 0o777


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [("copy.new", 0o644, 0o600), ("copy", 0o644, 0o600), ("copy", 0o640, 0o640)],
)
def test_the_copy_on_disk_is_closed_to_other_users(publisher, root, tmp_path, name, before, after):
    (tmp_path / name).touch()
    (tmp_path / name).chmod(before)
    assert mode_of_copy(publisher.client, root, tmp_path / "copy") == after


def test_without_a_login_the_copy_on_disk_is_an_ordinary_file(client, root, tmp_path):
    (tmp_path / "ordinary").touch()
    ordinary = (tmp_path / "ordinary").stat().st_mode & 0o777
    assert mode_of_copy(client, root, tmp_path / "copy") == ordinary


def test_with_a_login_the_copy_of_an_open_znode_is_private_too(publisher, root, tmp_path):
    """A client cannot see whether the server lets in only clients with a login."""
    publisher.client.set_acls(root, ACL + READ_ACL_UNSAFE)
    assert mode_of_copy(publisher.client, root, tmp_path / "copy") == 0o600


def test_a_copy_whose_group_cannot_be_kept_is_still_written(publisher, root, tmp_path, monkeypatch):
    def refuse(*arguments):
        raise PermissionError

    monkeypatch.setattr(os, "fchown", refuse)
    file = tmp_path / "copy"
    file.touch()
    file.chmod(0o640)
    assert mode_of_copy(publisher.client, root, file) == 0o600
    assert "sesame" in file.read_text()
