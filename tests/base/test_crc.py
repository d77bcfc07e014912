"""zlib and zlib-ng compute the same CRC, so each can read what the other wrote."""

import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkpy.base.crc import crc32


@given(data=st.binary(max_size=400), start=st.integers(0, 0xFFFFFFFF))
def test_crc_equals_zlibs(data, start):
    assert crc32(data, start) == zlib.crc32(data, start)
    assert crc32(memoryview(data)) == zlib.crc32(data)


@pytest.mark.parametrize("size", [1 << 12, (1 << 20) + 3])
def test_crc_of_long_data_equals_zlibs(size):
    data = bytes(range(256)) * (size // 256) + b"end"
    assert crc32(data, 7) == zlib.crc32(data, 7)
