"""A fork never harms the parent.  With gevent, the parent's greenlets go on in the child."""

from pathlib import Path

import pytest

from tests.hosts.conftest import need


@pytest.mark.parametrize("kind", ["threads", "gevent", "gevent-handler"])
def test_the_parent_keeps_its_connection_and_its_lock(kind, site):
    need("gevent")
    site.write("forking.py", Path(__file__).with_name("forking.py").read_text())
    site.run("forking", site.hosts, kind)
    assert "Traceback" not in site.said()
