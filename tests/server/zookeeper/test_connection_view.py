"""The figures of client connections."""

from types import SimpleNamespace

from zkpy.base.summary import Summary
from zkpy.replica.status import LinkStatus
from zkpy.server.zookeeper.connection_view import reset_connections


def test_the_figures_of_connections_are_reset():
    links = {
        number: SimpleNamespace(latency=Summary(), received_before=0, sent_before=0)
        for number in range(3)
    }
    known = [LinkStatus(number, 0, 0, 0, 7, 8, 0, 0) for number in links]
    del links[1]  # it has closed
    reset_connections(SimpleNamespace(link=links.get), iter(known))
    assert [(link.received_before, link.sent_before) for link in links.values()] == [(7, 8)] * 2
