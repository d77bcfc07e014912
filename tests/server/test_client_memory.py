"""The heaviest clients are dropped, and only while memory is short."""

from functools import partial

import pytest

from zkpy.base.data_limits import DataLimits
from zkpy.server import client_memory as module
from zkpy.server.client_memory import ClientMemory, Load


@pytest.mark.patches
@pytest.mark.parametrize(
    ("used", "sizes", "dropped"),
    [
        (4999, [900, 900], []),
        (5000, [100, 400], []),
        (5000, [100, 400, 50, 300], [400, 300]),
        (5500, [50, 400], [400]),
        (0, [900], [900]),
    ],
)
def test_the_heaviest_loads_end_when_memory_is_short(used, sizes, dropped, monkeypatch):
    monkeypatch.setattr(module, "find_used", lambda: used)
    memory, ended = ClientMemory(DataLimits(client_bytes=1000, short_bytes=5000)), []
    memory.sources.append(lambda: [Load(size, "a", partial(ended.append, size)) for size in sizes])
    memory.note_output(10)
    assert not ended, "so little traffic is not worth a look"
    memory.note_input(10)
    assert ended == dropped
    assert memory.admits(200) == (used != 5500)
