"""The heaviest clients are dropped, and only while memory is short."""

from functools import partial

import pytest

from zkpy.base.data_limits import DataLimits
from zkpy.server import scale as module
from zkpy.server.scale import Load, Scale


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
    scale, ended = Scale(DataLimits(client_bytes=1000, short_bytes=5000)), []
    scale.sources.append(lambda: [Load(size, "a", partial(ended.append, size)) for size in sizes])
    scale.note_output(10)
    assert not ended, "so little traffic is not worth a look"
    scale.note_input(10)
    assert ended == dropped
    assert scale.admits(200) == (used != 5500)
