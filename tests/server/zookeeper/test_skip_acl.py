"""`skipACL=yes` with a real server: the way back into a tree whose owner is lost."""

import asyncio

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from zkpy.server import app
from zkpy.testing.realserver import RealServer


@pytest.mark.served
def test_with_skip_acl_a_lost_owners_znodes_can_be_repaired(tmp_path):
    server = RealServer(tmp_path)
    lost = [make_digest_acl("ann", "forgotten", all=True)]
    for skips in (False, True, False):
        server.more = "skipACL=yes\n" if skips else ""
        with server:
            client = KazooClient(server.hosts, timeout=10)
            client.start(30)
            try:
                if skips:
                    client.set_acls("/a", OPEN_ACL_UNSAFE)
                elif client.exists("/a") is None:
                    client.create("/a", b"kept", acl=lost)
                    with pytest.raises(NoAuthError):
                        client.get("/a")
                else:
                    assert client.get("/a")[0] == b"kept"
            finally:
                client.stop()
                client.close()
    assert server.log.read_text().count("NO ACL PROTECTS ANYTHING") == 1


def test_the_log_reminds_of_skipped_acls_again_and_again(monkeypatch):
    told = []

    def warn(text):
        told.append(text)
        if len(told) == 2:
            raise EOFError

    monkeypatch.setattr(app, "REMINDER_S", 0)
    monkeypatch.setattr(app.log, "warning", warn)
    with pytest.raises(EOFError):
        asyncio.run(app.remind_of_acls())
    assert "skipACL is still on" in told[1]
