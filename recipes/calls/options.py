"""`options`: settings for the calls in a block, whatever client makes them."""

import contextlib
import contextvars
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from zkpy.recipes.calls.strategy import Strategy


@attrs.frozen
class Options:
    strategy: Strategy | None = None
    key: str = ""
    idempotent: bool | None = None
    attributes: Mapping[str, str] = attrs.field(factory=dict)


NONE: Final = Options()
_current: Final = contextvars.ContextVar("zkpy.recipes.calls.options", default=NONE)


@contextlib.contextmanager
def options(
    strategy: Strategy | None = None,
    *,
    key: str | None = None,
    idempotent: bool | None = None,
    **attributes: str,
) -> Iterator[None]:
    """Apply settings to all calls that this thread or task makes in the block. An inner block
    inherits the settings that it does not name.

        with options(FailBack(), key="customer 7", tag="gray"):
            http.post("http://orders/items", json=order)

    ConsistentHash chooses the instance by `key`. `idempotent` says whether the calls may be
    repeated, whatever their method. The rules of the service can test `attributes`."""
    outer = _current.get()
    inner = Options(
        strategy or outer.strategy,
        outer.key if key is None else key,
        outer.idempotent if idempotent is None else idempotent,
        {**outer.attributes, **attributes},
    )
    token = _current.set(inner)
    try:
        yield
    finally:
        _current.reset(token)


def current() -> Options:
    return _current.get()
