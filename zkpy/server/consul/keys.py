"""The handlers of /v1/kv and /v1/txn.  `zkpy.consul.kv` says what the requests mean."""

import asyncio
from collections.abc import Awaitable
from functools import partial
from http import HTTPStatus

import attrs

from zkpy.base.steps import Steps
from zkpy.base.web import Response
from zkpy.consul import answers, kv
from zkpy.consul.answers import Answer
from zkpy.consul.catalog.definitions import read_json
from zkpy.consul.errors import Refusal, bad_request
from zkpy.server.consul.callers import Call
from zkpy.server.consul.key_store import KeyStore
from zkpy.server.consul.long_answers import LongAnswers
from zkpy.state.keys import consul_rules
from zkpy.wire.consul import ConsulResponse, Operation, Verb


@attrs.define
class Keys:
    _store: KeyStore
    _long_answers: LongAnswers
    _listing: asyncio.Lock = attrs.field(factory=asyncio.Lock, init=False)
    """Transactions that list keys take turns, because each holds a copy of them until it ends."""

    def read(self, call: Call) -> Response | Awaitable[Response]:
        query, name, store = call.query, self._key_of(call), self._store
        key = consul_rules.stored_key(name.encode())
        if kv.reads_tree(query):
            return store.block_on_prefix(call, key, partial(self._list, call, name, key))
        if not name:
            raise bad_request("Missing key name")
        if store.is_current(query) and not query.is_blocking:
            return self._show_key(call, name, key).response
        return store.block_on_key(call, key, partial(self._look, call, name, key))

    async def _look(self, call: Call, name: str, key: bytes) -> Answer:
        await self._store.catch_up(call.query)
        return self._show_key(call, name, key)

    def _show_key(self, call: Call, name: str, key: bytes) -> Answer:
        store = self._store
        store.access(call.identities).require(name)
        index, rows = consul_rules.look_up(store.keyspace, key, False)
        return kv.show_row(
            call.query, rows[0] if rows else None, index, has_leader=store.has_leader
        )

    async def _list(self, call: Call, name: str, prefix: bytes) -> Answer:
        await self._store.catch_up(call.query)
        return await self._long_answers.make(partial(self._begin_list, call, name, prefix))

    def _begin_list(self, call: Call, name: str, prefix: bytes) -> Steps[Answer]:
        store = self._store
        access = store.access(call.identities)
        access.require(name)
        index, rows = consul_rules.look_up(store.keyspace, prefix, True)
        readable = access.readable(rows)
        return kv.show_rows(call.query, name, readable, index, has_leader=store.has_leader)

    def write(self, call: Call) -> Awaitable[Response]:
        return self._change(call, kv.parse_write(call.query, self._key_of(call), call.request.body))

    def delete(self, call: Call) -> Awaitable[Response]:
        return self._change(call, kv.parse_delete(call.query, self._key_of(call)))

    def _key_of(self, call: Call) -> str:
        return kv.clean_key(self._store.keyspace, call.query, call.rest)

    async def _change(self, call: Call, operation: Operation) -> Response:
        errors = (await self._store.transact(call, [operation])).errors
        if errors and errors[0].what.startswith(("invalid session", "missing session")):
            raise Refusal(500, errors[0].what)
        return answers.FALSE if errors else answers.TRUE

    async def transact(self, call: Call) -> Response:
        operations = kv.parse_txn(read_json(call.request.body))
        if all(each.verb != Verb.GET_TREE for each in operations):
            return await self._transact(call, operations)
        async with self._listing:
            return await self._transact(call, operations)

    async def _transact(self, call: Call, operations: list[Operation]) -> Response:
        is_read = all(each.verb in kv.READS for each in operations)
        response = ConsulResponse(errors=kv.find_keyless(operations))
        if not response.errors:
            response = await self._store.transact(call, operations, is_read=is_read)
        show = partial(self._show_txn, call, response, is_read)
        answer = await self._long_answers.make(show, is_owed=not is_read)
        return attrs.evolve(answer.response, headers=answers.FRESH)

    def _show_txn(self, call: Call, response: ConsulResponse, is_read: bool) -> Steps[Answer]:
        access = self._store.access(call.identities)
        entries = map(consul_rules.unpacked, response.entries)
        readable = (each if access.may_read(each.key) else None for each in entries)
        pieces = yield from kv.encode_txn(readable, response.errors, is_read=is_read)
        status = HTTPStatus.CONFLICT if response.errors else HTTPStatus.OK
        return (yield from answers.show(call.query, pieces, 0, status))
