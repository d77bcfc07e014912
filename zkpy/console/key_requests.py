"""The requests of the page about etcd and Consul: their names, and the checks of their arguments.

A request has the name of its protocol in front, as in `etcd/children`.  The requests on keys have
the names and the answers of those on znodes.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import attrs

from zkpy.console import stores
from zkpy.console.consul import STATUSES, ConsulApi
from zkpy.console.etcd import EtcdKeys
from zkpy.console.stores import Document, KeyStore, check_revision, to_key
from zkpy.console.tree import ROWS_MAX, Refused, Rest, check_as_of, read_data


@attrs.frozen
class Asked:
    """One request.  The properties raise Refused if their argument is unsound."""

    question: Mapping[str, Any]
    rest: Rest

    def text(self, name: str) -> str:
        value = self.question.get(name)
        if not isinstance(value, str | None):
            raise Refused(400, f"The argument {name} must be a text.")
        return value or ""

    def required(self, name: str) -> str:
        """An empty name could widen a request: Consul would remove a node instead of a service."""
        if not self.text(name):
            raise Refused(400, f"The argument {name} must not be empty.")
        return self.text(name)

    @property
    def prefix(self) -> bytes:
        return to_key(self.required("path"))

    @property
    def key(self) -> bytes:
        return to_key(self.question.get("path"))

    @property
    def version(self) -> int:
        return check_revision(self.question.get("version"))

    @property
    def size(self) -> int:
        size = self.question.get("size", 100)
        if type(size) is not int or size < 1:
            raise Refused(400, "A list has a size above 0.")
        return min(size, ROWS_MAX)

    async def value(self) -> bytes:
        return await read_data(self.rest, self.question.get("data"))


async def _search(store: KeyStore, asked: Asked) -> Document:
    if not asked.text("text"):
        raise Refused(400, "A search needs a text.")
    return await store.search(asked.text("text"), to_key(asked.text("below")))


async def _set(store: KeyStore, asked: Asked) -> Document:
    return await stores.replace(store, asked.key, await asked.value(), asked.version)


async def _create(store: KeyStore, asked: Asked) -> Document:
    return await stores.create(store, asked.key, await asked.value())


async def _list_services(consul: ConsulApi, asked: Asked) -> Document:
    if asked.text("status") not in ("", *STATUSES):
        raise Refused(400, "A status is critical, warning or passing.")
    return await consul.list_services(asked.text("find"), asked.text("status"), asked.size)


_ON_KEYS: Final[dict[str, Callable[[KeyStore, Asked], Awaitable[Document]]]] = {
    "node": lambda store, asked: store.read(asked.key),
    "children": lambda store, asked: store.children(
        asked.key, asked.size, to_key(asked.text("after"))
    ),
    "search": _search,
    "set": _set,
    "create": _create,
    "delete": lambda store, asked: stores.delete(store, asked.key, asked.version),
    "count": lambda store, asked: stores.count(store, asked.prefix),
    "delete-all": lambda store, asked: stores.delete_all(
        store, asked.prefix, check_as_of(asked.question.get("as_of"))
    ),
}
ON_ETCD: Final[dict[str, Callable[[EtcdKeys, Asked], Awaitable[Document]]]] = {
    **_ON_KEYS,
    "login": lambda etcd, asked: etcd.log_in(),
    "history": lambda etcd, asked: etcd.history(asked.key, asked.version),
    "locks": lambda etcd, asked: etcd.list_locks(asked.text("find"), asked.size),
    "leases": lambda etcd, asked: etcd.list_leases(asked.text("find"), asked.size),
    "end": lambda etcd, asked: etcd.revoke_lease(asked.required("id")),
}
ON_CONSUL: Final[dict[str, Callable[[ConsulApi, Asked], Awaitable[Document]]]] = {
    **_ON_KEYS,
    "locks": lambda consul, asked: consul.list_locks(asked.text("find"), asked.size),
    "sessions": lambda consul, asked: consul.list_sessions(asked.text("find"), asked.size),
    "end": lambda consul, asked: consul.destroy_session(asked.required("id")),
    "deregister": lambda consul, asked: consul.deregister(
        *map(asked.required, ("name", "node", "id"))
    ),
    "services": _list_services,
    "service": lambda consul, asked: consul.read_service(asked.text("name"), asked.size),
}
