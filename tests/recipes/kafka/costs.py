"""The controller's jobs for `tests.recipes.costs`.  Each returns seconds of processor time."""

import contextlib
import threading
import time

from tests.recipes.servers import started
from zkpy.recipes.kafka import (
    Broker,
    Controller,
    StopReplica,
    TopicPartition,
    Znodes,
    change_isr,
    create_topic,
    delete_topic,
    paths,
    request_moves,
)
from zkpy.recipes.kafka.formats import encode_broker


@contextlib.contextmanager
def led_topic(hosts, path, size):
    """A topic on brokers 1 to 3, and a function that waits for an order for each partition."""
    told = threading.Semaphore(0)

    def tell(orders):
        for each in orders:
            if isinstance(each, StopReplica):
                controller.report_deleted(each.where, each.broker)
            else:
                told.release()

    def await_orders():
        assert all(told.acquire(timeout=600) for _ in range(size))

    with started(hosts) as client:
        for each in (1, 2, 3, 4):
            data = encode_broker(Broker.at(each, "h", 9092))
            client.create(path + paths.broker(each), data, makepath=True)
    with started(hosts + path) as admin, started(hosts + path) as client:
        create_topic(Znodes(admin), "t", assignment=dict.fromkeys(range(size), (1, 2, 3)))
        with Controller(client, 1, tell=tell) as controller:
            await_orders()
            yield Znodes(admin), await_orders


def await_end(zk, path):
    while zk.client.exists(path):
        time.sleep(0.05)


def delete_partitions(hosts, path, size):
    with led_topic(hosts, path, size) as (zk, _):
        before = time.process_time()
        delete_topic(zk, "t")
        await_end(zk, paths.topic("t"))
        return time.process_time() - before


def move_partitions(hosts, path, size):
    """The new replicas catch up one after the other.  The leader's time does not count."""
    every = [TopicPartition("t", number) for number in range(size)]
    with led_topic(hosts, path, size) as (zk, await_orders):
        before = time.process_time() - time.thread_time()
        request_moves(zk, dict.fromkeys(every, (1, 2, 4)))
        await_orders()
        for where in every:
            change_isr(zk, where, (1, 2, 3, 4), leader=1, leader_epoch=1)
        await_end(zk, paths.REASSIGN_PARTITIONS)
        return time.process_time() - time.thread_time() - before
