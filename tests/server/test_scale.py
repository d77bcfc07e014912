"""The heaviest clients are dropped, and only while memory is short."""

from functools import partial

import pytest

from zkpy.base.data_limits import DataLimits
from zkpy.server.scale import Load, Scale, find_used


@pytest.mark.skipif(not find_used(), reason="this system does not tell the memory of a process")
@pytest.mark.parametrize(
    ("short_bytes", "sizes", "dropped"),
    [(1, [100, 400, 50, 300], [400, 300]), (1, [100, 400], []), (1 << 60, [900, 900], [])],
)
def test_the_heaviest_loads_end_when_memory_is_short(short_bytes, sizes, dropped):
    scale, ended = Scale(DataLimits(client_bytes=1000, short_bytes=short_bytes)), []
    scale.sources.append(lambda: [Load(size, "a", partial(ended.append, size)) for size in sizes])
    scale.note_output(10)
    assert not ended, "so little traffic is not worth a look"
    scale.note_input(10)
    assert ended == dropped
