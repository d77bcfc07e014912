"""`Running`: the base of objects that work for the length of a `with` or `async with` block."""

import asyncio
from abc import abstractmethod
from typing import Final, Self

from zkpy.recipes.shared.aio import run
from zkpy.recipes.shared.wait import TRY_S

LEAVE_S: Final = 5.0
"""How long an object that stops waits for the server, to delete its own znodes."""


class Running:
    """A subclass defines `with`, and gets `async with`."""

    @abstractmethod
    def __enter__(self) -> Self: ...

    @abstractmethod
    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None: ...

    async def __aenter__(self) -> Self:
        return await run(self.__enter__)

    async def __aexit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        await run(self.__exit__, kind, *failure)


def patience(kind: type[BaseException] | None) -> float:
    """How long the end of a block may wait.  A task that is cancelled has to end soon."""
    return TRY_S if kind is asyncio.CancelledError else LEAVE_S
