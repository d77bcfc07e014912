"""Znodes of a small shop, written by the recipes themselves: what pictures and tests look at."""

import itertools
import json
import threading
from contextlib import ExitStack, contextmanager, suppress

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError

from zkpy.recipes.config import ConfigPublisher
from zkpy.recipes.kafka import Broker, BrokerRegistration, Controller, Znodes, create_topic
from zkpy.recipes.locks import Lock
from zkpy.recipes.registry import ServiceInstance, ServiceRegistration


@attrs.frozen
class Settings:
    rate: float = 20.0
    hosts: tuple[str, ...] = ("db-1", "db-2")
    banner: str | None = None


def wait_for(lock):
    with suppress(CancelledError):
        lock.acquire()


@contextmanager
def busy(clients):
    """Reads and writes come and go while this runs."""
    over = threading.Event()

    def work(client, number):
        path = f"/app/load-{number}"
        client.create(path, b"")
        for turn in itertools.count():
            for _ in range(turn // 8 % 5 * (number + 1)):
                client.get("/app/limits")
            client.set(path, b"%d" % turn)
            if over.wait(0.05):
                return

    threads = [
        threading.Thread(target=work, args=(client, number))
        for number, client in enumerate(clients)
    ]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()


@contextmanager
def shop(hosts):
    """Three clients with a lock, a service, a configuration, and two of Kafka's brokers."""
    with ExitStack() as stack:
        clients = []
        for _ in range(3):
            client = KazooClient(hosts, timeout=10)
            client.start(timeout=20)
            stack.callback(client.close)
            stack.callback(client.stop)
            clients.append(client)
        first, second, third = clients
        for rate in (20, 30):
            ConfigPublisher(first, "/config/shop", Settings, by="ops").publish(Settings(rate))
        stack.enter_context(Lock(first, "/locks/reports", "worker-7"))
        waiting = Lock(second, "/locks/reports", "worker-2")
        thread = threading.Thread(target=wait_for, args=(waiting,), daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(waiting.cancel)
        for number, client in enumerate(clients, 1):
            instance = ServiceInstance("orders", f"10.0.0.{number}", 8080, f"orders-{number}")
            service = ServiceRegistration(client, "/providers", instance.with_metadata(zone="x"))
            service.register(timeout=20)
            if number == 3:
                service.put_in_service(False)
                service.wait(timeout=20)
        for number, client in enumerate((second, third), 1):
            broker = BrokerRegistration(client, Broker.at(number, f"kafka-{number}", 9092))
            broker.start()
            stack.callback(broker.stop)
            controller = Controller(client, number)
            controller.start()
            stack.callback(controller.stop)
        create_topic(Znodes(first), "orders", partitions=4, copies=2)
        first.ensure_path("/app")
        text = {"owner": "shop", "limits": {"orders": 200, "mails": 50}, "open": True}
        first.create("/app/limits", json.dumps(text).encode())
        yield clients
