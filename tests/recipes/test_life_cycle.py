"""One life cycle for all public classes.  `life_cycle.py` has a row for each."""

import asyncio
import contextlib
import copy
import enum
import gc
import importlib
import inspect
import json
import logging
import multiprocessing
import pickle
import random
import threading
import traceback
import types
import weakref
from concurrent.futures import Future

import pytest
from kazoo.client import KazooClient

from tests.recipes.conftest import QUICK, TIMEOUT_S, end
from tests.recipes.life_cycle import ELSEWHERE, ERRORS, PARTS, RECIPES, VALUES, until
from tests.reference.api import MODULES
from tests.silence import silent_address
from tests.waiting import LIMIT_S
from zkpy.recipes import config, kafka
from zkpy.recipes.kafka.formats import encode_broker
from zkpy.recipes.shared.aio import run, running_loop
from zkpy.recipes.shared.session import State

HOMES = [importlib.import_module(each) for names in MODULES.values() for each in names]
NAMED = [
    getattr(home, name) for home in HOMES if "testing" not in home.__name__ for name in home.__all__
]
PUBLIC = dict.fromkeys(filter(inspect.isclass, NAMED))
ROWS = {make.func: kind for kind, make in reversed(RECIPES.items())}
"""A row that makes several classes runs once, unless the class is all that differs."""
KINDS = [
    kind for kind, make in RECIPES.items() if ROWS[make.func] is kind or "locks" in kind.__module__
]
OF_A_PROCESS = (threading.Thread, asyncio.AbstractEventLoop, asyncio.Future, Future)


def name_of(kind):
    return f"{kind.__module__.removeprefix('zkpy.').removeprefix('recipes.')}.{kind.__name__}"


def test_every_public_class_has_a_row():
    rows = [*RECIPES, *PARTS, *VALUES, *ELSEWHERE]
    needed = [each for each in PUBLIC if not issubclass(each, BaseException | enum.Enum)]
    assert sorted(map(name_of, rows)) == sorted(map(name_of, needed))
    for each in VALUES:
        assert "client" not in inspect.signature(each).parameters and not hasattr(each, "start")


def as_celery_does(why):
    return type(why)(*json.loads(json.dumps(why.args)))


@pytest.mark.parametrize("kind", [e for e in PUBLIC if issubclass(e, BaseException)], ids=name_of)
def test_an_error_survives_pickle_copy_and_celery(kind):
    why = kind(*ERRORS.get(kind, ["the reason"]))
    assert why.args == (str(why),)
    for made in (
        pickle.loads(pickle.dumps(why)),
        copy.copy(why),
        copy.deepcopy(why),
        as_celery_does(why),
    ):
        assert (type(made), str(made), made.args, vars(made)) == (
            kind,
            str(why),
            why.args,
            vars(why),
        )


# --- recipes --------------------------------------------------------------------------------------


class Program:
    """A module that has made a client and a row's objects, and has started nothing."""

    def __init__(self, kind, hosts, *, has_tasks):
        self.client = KazooClient(hosts, timeout=TIMEOUT_S, connection_retry=QUICK)
        self._has_tasks, self._heard = has_tasks, []
        self.life = RECIPES[kind](self.client, self._tell_async if has_tasks else self._tell)

    def _tell(self, *ignored):
        self._heard.append(None)
        return True

    async def _tell_async(self, *ignored):
        self._heard.append(running_loop())
        return True

    def live(self, *turns):
        """One start and stop for each turn, with tasks in a new event loop.  Returns the name."""
        for turn in turns:
            name = asyncio.run(run(self._live, turn)) if self._has_tasks else self._live(turn)
        return name

    def _live(self, turn):
        self._heard.clear()
        self.client.start(LIMIT_S)
        try:
            with self.life.running():
                self.life.check(turn)
                if self.life.tells:
                    until(lambda: running_loop() in self._heard)
                return self.life.name and self.life.name()
        finally:
            end(self.client)


@pytest.fixture
def hosts(server, connect, root):
    connect().create(root)
    zk = kafka.Znodes(connect(server.hosts + root))
    kafka.prepare(zk)
    zk.client.create("/brokers/ids/99", encode_broker(kafka.Broker.at(99, "h", 1)))
    kafka.create_topic(zk, "t", assignment={0: [99]})
    return server.hosts + root


def in_fork(call):
    def work():
        try:
            theirs.send((True, call()))
        except BaseException:
            theirs.send((False, traceback.format_exc()))

    fork = multiprocessing.get_context("fork")
    ours, theirs = fork.Pipe()
    child = fork.Process(target=work)
    child.start()
    try:
        assert ours.poll(LIMIT_S), "the child waits for ever"
        is_well, result = ours.recv()
        assert is_well, result
        return result
    finally:
        child.kill()
        child.join()


def find_parts(start):
    """All that the object refers to, but not through classes and modules."""
    found, waiting = {}, [start]
    while waiting:
        each = waiting.pop()
        if id(each) not in found and not isinstance(each, type | types.ModuleType | logging.Logger):
            found[id(each)] = each
            is_function = isinstance(each, types.FunctionType)
            waiting += each.__closure__ or () if is_function else gc.get_referents(each)
    return found.values()


@pytest.mark.parametrize("has_tasks", [False, True], ids=["threads", "tasks"])
@pytest.mark.parametrize("kind", KINDS, ids=name_of)
def test_an_object_may_be_made_before_a_fork_and_start_again(kind, has_tasks, hosts):
    before = set(threading.enumerate())
    program = Program(kind, hosts, has_tasks=has_tasks)
    assert set(threading.enumerate()) <= before
    parts = find_parts(program.life)
    assert [each for each in parts if isinstance(each, OF_A_PROCESS)] == []
    # Each copy would draw the same numbers.  Python seeds only the module's own generator anew.
    assert [e for e in parts if type(e) is random.Random and e is not random._inst] == []
    names = [in_fork(lambda: program.live(1, 2)), program.live(3)]
    names += [in_fork(lambda: program.live(4)), program.live(5)]
    assert program.life.name is None or len(set(names[:3])) == 3


@pytest.mark.parametrize("kind", KINDS, ids=name_of)
def test_a_child_that_stops_everything_does_not_harm_its_parent(kind, hosts):
    program = Program(kind, hosts, has_tasks=False)
    client, changes = program.client, []
    with contextlib.ExitStack() as stack:
        stack.callback(client.close)
        stack.callback(client.stop)
        client.start(LIMIT_S)
        client.add_listener(changes.append)
        stack.enter_context(program.life.running())
        program.life.check(1)
        in_fork(stack.close)
        program.life.check(2)
        assert changes == []


@pytest.mark.parametrize("kind", KINDS, ids=name_of)
def test_a_closed_client_is_freed(kind, hosts):
    def is_freed():
        gc.collect()
        return client() is None

    program = Program(kind, hosts, has_tasks=False)
    program.live(1)
    client = weakref.ref(program.client)
    del program
    until(is_freed)


@pytest.mark.parametrize("kind", KINDS, ids=name_of)
def test_an_object_works_on_if_the_next_address_is_silent(kind, hosts, server, proxy):
    program = Program(kind, hosts, has_tasks=False)
    client, states = program.client, []
    with contextlib.ExitStack() as stack:
        silent = stack.enter_context(silent_address())
        # More addresses make each share, and so the test, shorter.
        addresses = [proxy.hosts, silent, *[server.hosts] * 7, hosts]
        client.set_hosts(",".join(addresses), randomize_hosts=False)
        stack.callback(end, client)
        client.start(LIMIT_S)
        stack.enter_context(program.life.running())
        program.life.check(1)
        session = client._zkpy_session  # `Session.of` would add hooks that the recipe has not.
        session.add_listener(states.append)
        until(lambda: session.confirms)
        proxy.cut()
        until(lambda: State.SUSPENDED in states and states[-1] is State.CONFIRMED)
        assert set(states) == {State.SUSPENDED, State.CONFIRMED}
        until(lambda: getattr(program.life.made, "held", True))  # A lock reads its znode again.
        program.life.check(2)


def test_a_child_may_start_what_its_parent_left_running_on_a_stopped_client(hosts, caplog):
    def as_child():
        program.client.start(LIMIT_S)
        assert subscriber.value.rate == 1 and "shows old data for ever" in caplog.text
        with subscriber:
            program.life.check(2)

    program = Program(config.ConfigSubscriber, hosts, has_tasks=False)
    program.client.start(LIMIT_S)
    with program.life.running() as subscriber:
        program.life.check(1)
        end(program.client)
        in_fork(as_child)
