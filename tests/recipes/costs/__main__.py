"""Measures requests and processor time of everyday jobs: zkpy's recipes beside kazoo's and aiozk.

    python -m tests.recipes.costs [--only lock] [--rounds 7] [--server zookeeper]

The two libraries do each job in turn, and the table has the medians of the rounds.  The server
counts the requests, so pings and heartbeats count too.  The time is that of this process, which has
all clients.  A job is a context manager: it prepares, and yields the function that is measured.
"""

import argparse
import asyncio
import contextlib
import json
import re
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count

import aiozk
import attrs

from tests.recipes.figures import QUEUES, make
from tests.recipes.kafka.costs import delete_partitions, move_partitions
from tests.recipes.servers import NAMES, measured_server, started
from zkpy.recipes.aio import AsyncClient
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber
from zkpy.recipes.locks import Lock
from zkpy.recipes.queue import Queue

PLACES = count(1)
CONTENDERS = 10
SUBSCRIBERS = 100
READERS = 100


def connect(stack, hosts, number):
    return [stack.enter_context(started(hosts)) for _ in range(number)]


# --- beside kazoo ---------------------------------------------------------------------------------


@contextlib.contextmanager
def take_turns(kind, hosts, path, times, contenders):
    def hold(lock):
        for _ in range(times // contenders):
            lock.acquire()
            lock.release()

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(contenders) as threads:
        locks = [make(kind, each, path) for each in connect(stack, hosts, contenders)]
        yield lambda: list(threads.map(hold, locks))


@attrs.frozen
class Settings:
    number: int = 0


@contextlib.contextmanager
def change_configuration(kind, hosts, path, times):
    """kazoo's side also decodes the JSON into the class."""
    told, numbers = threading.Semaphore(0), count()

    def on_data(data, stat):
        Settings(**json.loads(data))
        told.release()

    def publish():
        value = Settings(next(numbers))
        if kind == "zkpy":
            publisher.publish(value)
        else:
            client.set(path, json.dumps(attrs.asdict(value)).encode())

    def await_all():
        for _ in range(SUBSCRIBERS):
            assert told.acquire(timeout=60)

    def run():
        for _ in range(times):
            publish()
            await_all()

    with contextlib.ExitStack() as stack:
        (client,) = connect(stack, hosts, 1)
        client.ensure_path(path)
        publisher = ConfigPublisher(client, path, Settings)
        publish()
        for _ in range(SUBSCRIBERS):
            if kind == "zkpy":
                subscriber = stack.enter_context(ConfigSubscriber(client, path, Settings))
                subscriber.add_listener(lambda new: told.release())
            else:
                client.DataWatch(path, on_data)
        await_all()
        yield run


@contextlib.contextmanager
def take_items(kind, hosts, path, times, items):
    with started(hosts) as client:
        queue = QUEUES[kind](client, path)
        for _ in range((items + 2 * times) // 100):
            queue.put_all([b"item"] * 100)
        yield lambda: [queue.take_one(lambda: None) for _ in range(times)]


# --- beside aiozk ---------------------------------------------------------------------------------


@contextlib.contextmanager
def in_tasks(kind, hosts, clients):
    """Yield a function that runs a coroutine, and clients of that kind."""
    with contextlib.ExitStack() as stack:
        run = stack.enter_context(asyncio.Runner()).run
        if kind == "zkpy":
            yield run, connect(stack, hosts, clients)
            return

        async def start():
            client = aiozk.ZKClient(hosts, session_timeout=20)
            await client.start()
            stack.callback(lambda: run(client.close()))
            return client

        yield run, [run(start()) for _ in range(clients)]


async def repeat_all(steps, times):
    async def repeat(step):
        for _ in range(times // len(steps)):
            await step()

    await asyncio.gather(*map(repeat, steps))


@contextlib.contextmanager
def read_in_tasks(kind, hosts, path, times, tasks):
    with started(hosts) as writer:
        writer.create(path, b"x" * 100, makepath=True)
    with in_tasks(kind, hosts, 1) as (run, (client,)):
        read = AsyncClient(client).get if kind == "zkpy" else client.get
        yield lambda: run(repeat_all([partial(read, path)] * tasks, times))


@contextlib.contextmanager
def take_turns_in_tasks(kind, hosts, path, times):
    async def hold(lock):
        async with lock:
            pass

    with in_tasks(kind, hosts, CONTENDERS) as (run, clients):
        locks = [Lock(c, path) if kind == "zkpy" else c.recipes.Lock(path) for c in clients]
        yield lambda: run(repeat_all([partial(hold, each) for each in locks], times))


# --- at two sizes ---------------------------------------------------------------------------------


def take_from(hosts, path, items, times):
    """Seconds of processor time to take `times` of the items, with the first listing, and to
    finish them."""
    with started(hosts) as client:
        queue = Queue(client, path)
        for _ in range(items // 500):
            queue.put_all([b"item"] * 500)
        taking, began = 0, time.process_time()
        for _ in range(times):
            before = time.process_time()
            item = queue.take()
            taking += time.process_time() - before
            item.done()
        return taking, time.process_time() - began - taking


def drain_queue(hosts, path, size):
    return sum(take_from(hosts, path, size, size))


def take_from_long_queue(hosts, path, size):
    return take_from(hosts, path, size, 200)[0] / 200


SIZED_JOBS = {
    # Name -> the smaller size, and the job.  Ten times the size may cost fifteen times as much.
    "drain a queue": (500, drain_queue),
    # From 100,000 items, a take may cost 5 ms.
    "take from a long queue, on average of 200": (10_000, take_from_long_queue),
    # A topic of 1,000 partitions may cost 2 s.
    "delete a Kafka topic": (100, delete_partitions),
    "move a Kafka topic's partitions": (100, move_partitions),
}


def compare_sizes(server, name):
    size, job = SIZED_JOBS[name]
    small, large = (job(server.hosts, f"/costs/{next(PLACES)}", each) for each in (size, 10 * size))
    return f"| {name} | {size:,} | {1000 * small:.1f} | {1000 * large:.1f} | {large / small:.1f} |"


# --- all ------------------------------------------------------------------------------------------

JOBS = {
    # Name -> the other library, how often a round does the job, and the job.
    "acquire and release a free lock": ("kazoo", 100, partial(take_turns, contenders=1)),
    "hand a lock over among 10 clients": ("kazoo", 100, partial(take_turns, contenders=CONTENDERS)),
    "send a change to 100 subscribers": ("kazoo", 5, change_configuration),
    "take one of 200 items": ("kazoo", 50, partial(take_items, items=200)),
    "take one of 2,000 items": ("kazoo", 10, partial(take_items, items=2000)),
    "read a znode in one task": ("aiozk", 500, partial(read_in_tasks, tasks=1)),
    "read a znode in 100 tasks": ("aiozk", 1000, partial(read_in_tasks, tasks=READERS)),
    "hand a lock over among 10 tasks": ("aiozk", 100, take_turns_in_tasks),
}


def count_requests(server):
    return int(re.search(r"Received: (\d+)", server.ask("srvr"))[1])


def measure(server, job, kind, times):
    """Requests, milliseconds of processor time and milliseconds on the clock, for doing it once."""
    with job(kind, server.hosts, f"/costs/{next(PLACES)}", times) as run:
        run()  # makes the parents
        before = count_requests(server), 1000 * time.process_time(), 1000 * time.monotonic()
        run()
        after = count_requests(server), 1000 * time.process_time(), 1000 * time.monotonic()
    return [(late - early) / times for early, late in zip(before, after, strict=True)]


def compare(server, name, rounds):
    other, times, job = JOBS[name]
    found = [[measure(server, job, kind, times) for kind in ("zkpy", other)] for _ in range(rounds)]

    def median(figure):
        return statistics.median(figure(*pair) for pair in found)

    requests = f"{median(lambda a, b: a[0]):.1f} | {median(lambda a, b: b[0]):.1f}"
    ratios = f"{median(lambda a, b: a[1] / b[1]):.2f} | {median(lambda a, b: a[2] / b[2]):.2f}"
    return f"| {name} | {other} | {requests} | {median(lambda a, b: a[1]):.2f} | {ratios} |"


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--only", default="", help="the jobs with these words in their name")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--server", choices=NAMES, default="zkpy")
    options = parser.parse_args()
    print("| Job | Beside | Requests | Its requests | Processor, ms | Ratio | Ratio by the clock |")
    print("| --- " * 7 + "|")
    with measured_server(options.server) as server:
        for name in JOBS:
            if options.only in name:
                print(compare(server, name, options.rounds), flush=True)
        print("\n| Job | Size | Processor, ms | At ten times the size | Ratio |")
        print("| --- " * 5 + "|")
        for name in SIZED_JOBS:
            if options.only in name:
                print(compare_sizes(server, name), flush=True)


if __name__ == "__main__":
    main()
