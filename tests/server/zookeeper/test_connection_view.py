"""The figures of client connections."""

from types import SimpleNamespace

from tests.server.fakes import until
from zkpy.base.summary import Summary
from zkpy.replica.status import LinkStatus
from zkpy.server.zookeeper.connection_view import RESETS_AT_ONCE, reset_connections


async def test_many_connections_are_reset_in_several_turns():
    links = {
        number: SimpleNamespace(latency=Summary(), received_before=0, sent_before=0)
        for number in range(2 * RESETS_AT_ONCE + 1)
    }
    known = [LinkStatus(number, 0, 0, 0, 7, 8, 0, 0) for number in links]
    del links[RESETS_AT_ONCE]  # it closes meanwhile
    reset_connections(SimpleNamespace(link=links.get), iter(known))
    assert sum(link.sent_before == 8 for link in links.values()) == RESETS_AT_ONCE
    await until(lambda: all(link.received_before == 7 for link in links.values()))
