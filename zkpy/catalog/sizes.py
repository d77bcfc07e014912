"""How much JSON the catalog reads at once.

A registration is parsed and checked in one step, whose time depends on the number of its values.
Long texts cost little, and the outputs of 64 checks may have 256 kB.  So values are limited, and
not bytes.
"""

from typing import Final

VALUES_MAX: Final = 4000
"""Items of all lists and objects in one document.  They take 2 to 7 ms.  A service with Consul's 64
pairs of metadata and 64 checks has 1,400, and each tag is one more."""
TOO_MANY: Final = f"more than {VALUES_MAX:,} JSON values"


def has_too_many(data: bytes | None) -> bool:
    """Whether JSON has more than `VALUES_MAX`; it is not parsed for that."""
    if data is None or _count_signs(data) <= VALUES_MAX:
        return False
    bare = data.replace(b"\\\\", b"..").replace(b'\\"', b"..")
    # A value has two texts at most.  With more quotes than that, the rest is counted as it is.
    between_texts = b"".join(bare.split(b'"', 4 * VALUES_MAX)[::2])
    return _count_signs(between_texts) > VALUES_MAX


def _count_signs(data: bytes) -> int:
    """One of these comes before each item."""
    return data.count(b",") + data.count(b"[") + data.count(b"{")
