"""`Transaction`: kazoo's transaction, for tasks too, which raises the error that refused it."""

from typing import Any, Self

from kazoo.client import KazooClient, TransactionRequest

from zkpy.recipes.shared.aio import run
from zkpy.recipes.shared.wait import Wait, raise_first


class Transaction(TransactionRequest):  # type: ignore[misc]
    """A transaction that collects the writes of an `async with` block, and sends them at its end.
    `results` then has one result for each write.  The methods are those of kazoo's
    TransactionRequest.

    If the transaction is refused, nothing is written, and it raises kazoo's error for the first
    write that failed."""

    def __init__(self, client: KazooClient) -> None:
        super().__init__(client)
        self.results: list[Any] = []

    def create(self, path: str, value: bytes = b"", **options: Any) -> None:
        """Add the creation of a znode to the transaction."""
        if path.endswith("/"):
            # kazoo would drop the slash here, and create a numbered sibling of the parent.
            raise ValueError(f"{path!r}: a name is needed before the number of a sequential node")
        super().create(path, value, **options)

    def commit(self) -> list[Any]:
        """Send the writes, and return one result for each."""
        with Wait(self.client) as wait:
            wait.connection()
            self.results = wait.result(self.commit_async())
        raise_first(self.results)
        return list(self.results)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        if kind is None:
            await run(self.commit)
