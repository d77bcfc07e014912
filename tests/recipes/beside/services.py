"""`recipes.registry` together with Dubbo 3, Spring Cloud Zookeeper and Curator's x-discovery.

This needs root on Linux: Dubbo calls the machine's own address, so all programs run in a network
namespace of their own.
"""

import ctypes
import os
import re
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from tests.maven import classpath
from tests.recipes.beside.dubbo_server import answering
from tests.recipes.beside.programs import START_S, Java, until_printed
from tests.recipes.faults import until
from zkpy.recipes.registry import (
    RoundRobin,
    ServiceConsumer,
    ServiceInstance,
    ServiceRegistration,
    ServiceView,
    dubbo_instance,
    find,
)
from zkpy.recipes.registry.instance import encode

PROGRAMS = Path(__file__).parent / "java"
DUBBO = ("org.apache.dubbo:dubbo:3.3.6", "org.apache.curator:curator-x-discovery:5.9.0")
SPRING = ("org.springframework.cloud:spring-cloud-starter-zookeeper-discovery:4.3.0",)
BASE = "/services"
OVERRIDE = b"""
configVersion: v3.0
scope: application
key: greeting
enabled: true
configs: [{side: provider, addresses: ["0.0.0.0"], parameters: {weight: 10}}]
"""
"""Providers apply it to themselves, and register again."""
RULES = {
    "route of v3.0": (
        "greeting.condition-router",
        b"""
configVersion: v3.0
force: true
key: greeting
conditions: ["=> port=29002"]
""",
    ),
    "route of v3.1": (
        "greeting.condition-router",
        b"""
configVersion: v3.1
force: true
key: greeting
conditions: [{from: {match: method=hello}, to: [{match: port=29002, weight: 10}, {match: port=1}]}]
""",
    ),
    "override": (
        "caller.configurators",
        b"""
configVersion: v3.0
scope: application
key: caller
configs: [{side: consumer, providerAddresses: ["127.0.0.1:29001"], parameters: {weight: 0}}]
""",
    ),
    "override that matches": (
        "Dubbo$Greeting::.configurators",
        b"""
configVersion: v3.0
scope: service
key: Dubbo$Greeting
configs:
  - side: consumer
    match: {providerAddress: {wildcard: "127.0.0.1:29001"}, app: {oneof: [{exact: caller}]}}
    parameters: {disabled: true}
""",
    ),
}
"""They leave only the provider at port 29002. `disabled` comes last, since Dubbo 3.3 does not call
a provider again that returns unchanged."""
NEW_NETWORK = 0x40000000
"""CLONE_NEWNET of unshare(2)."""


@pytest.fixture(scope="session", autouse=True)
def classes():
    """The class paths, downloaded before this process and its children enter the namespace."""
    found = classpath(*DUBBO), classpath(*SPRING)
    if ctypes.CDLL(None, use_errno=True).unshare(NEW_NETWORK):
        pytest.fail(f"a network of its own needs root: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return found


@pytest.fixture
def dubbo(classes, tmp_path):
    return Java(classes[0], tmp_path)


@pytest.fixture
def read(classes, tmp_path, server):
    """The instances of a service that each reader in Java finds, by the reader's name."""
    java = Java(classes[1], tmp_path)

    def read(name):
        printed = java.run(PROGRAMS / "Readers.java", server.hosts, name)
        return dict(re.findall(r"^(\w+): (.*)$", printed, re.MULTILINE))

    return read


def register(client, name, id, port=1, **metadata):
    instance = ServiceInstance(name, "127.0.0.1", port, id)
    registration = ServiceRegistration(client, BASE, instance.with_metadata(**metadata))
    registration.register(timeout=START_S)
    return registration


def calls(output, number=60):
    """The ports of the last answers, and the failures."""
    seen = len(re.findall("answer|failure", output.read_text()))
    until(lambda: len(re.findall("answer|failure", output.read_text())) >= seen + number, START_S)
    lines = re.findall(r"^(?:answer (\d+)|failure \w+)$", output.read_text(), re.MULTILINE)
    return Counter(lines[-number // 2 :])


def test_dubbo_consumers_work_with_a_python_instance_and_obey_its_status(dubbo, server, client):
    """Consumers start and continue with an instance from Python, and obey a status that Python
    writes."""
    program = PROGRAMS / "Dubbo.java"
    with (
        dubbo.running("one", program, "provide", server.hosts, 29001) as one,
        dubbo.running("two", program, "provide", server.hosts, 29002) as two,
    ):
        until_printed(one, "serving")
        until_printed(two, "serving")
        ours = ServiceRegistration(client, BASE, ServiceInstance("greeting", "127.0.0.1", 1, "py"))
        ours.register(timeout=START_S)
        with dubbo.running("caller", program, "call", server.hosts) as caller:
            until_printed(caller, "answer")
            assert set(calls(caller)) == {"29001", "29002"}
            with ServiceView(client, BASE, "greeting") as view:
                view.wait(lambda found: len(found) == 3, START_S)
                theirs = next(each for each in view.available if each.port == 29001)
                assert theirs.url.startswith("dubbo://")
                for _ in range(2):
                    write(client, away := theirs.put_in_service(False))
                    assert set(calls(caller)) == {"29002"}
                    write(client, theirs := away.put_in_service(True))
                    assert set(calls(caller)) == {"29001", "29002"}
        ours.deregister()


def test_rules_of_dubbo_bind_consumers_in_java_and_python(dubbo, server, client):
    program, both = PROGRAMS / "Dubbo.java", {"29001", "29002"}
    me = {"application": "caller", "interface": "Dubbo$Greeting"}
    with (
        dubbo.running("one", program, "provide", server.hosts, 29001) as one,
        dubbo.running("two", program, "provide", server.hosts, 29002) as two,
        ServiceConsumer(client, BASE, "greeting", me=me, dubbo="/dubbo") as ours,
    ):
        until_printed(one, "serving")
        until_printed(two, "serving")
        with dubbo.running("caller", program, "call", server.hosts) as caller:
            for name, rule in RULES.values():
                until(lambda: set(calls(caller)) == both, START_S)
                until(lambda: len(ours.candidates(method="hello")) == 2, START_S)
                client.create(f"/dubbo/config/dubbo/{name}", rule, makepath=True)
                until(lambda: set(calls(caller)) == {"29002"}, START_S)
                until(lambda: [e.port for e in ours.candidates(method="hello")] == [29002], START_S)
                client.delete(f"/dubbo/config/dubbo/{name}")


def test_parameters_of_a_dubbo_application_are_found(dubbo, server, client):
    """Also those that an override has changed, which the provider applies itself."""
    program, rule = PROGRAMS / "Dubbo.java", "/dubbo/config/dubbo/greeting.configurators"
    remote = ("provide", server.hosts, 29005, "instance", "remote")
    with (
        dubbo.running("one", program, *remote) as one,
        ServiceView(client, BASE, "greeting") as view,
    ):
        until_printed(one, "serving")
        (found,) = find(client, BASE, "greeting").instances.values()
        assert (found.weight, found.metadata["zone"]) == (30, "x")
        client.create(rule, OVERRIDE, makepath=True)
        view.wait(lambda found: [each.weight for each in found.values()] == [10], START_S)
        client.delete(rule)


def test_dubbo_consumer_calls_a_provider_in_python(dubbo, server, client):
    interface = "Dubbo$Greeting"
    with answering("from Python") as port:
        ours = ServiceInstance("greeting", "127.0.0.1", port, "py")
        ours = dubbo_instance(client, ours, {interface: {"methods": "hello"}})
        with (
            ServiceRegistration(client, BASE, ours),
            dubbo.running("caller", PROGRAMS / "Dubbo.java", "call", server.hosts) as caller,
        ):
            until_printed(caller, "answer from Python")


def test_providers_that_dubbo_registers_by_interface_are_found(dubbo, server, client):
    program = PROGRAMS / "Dubbo.java"
    with dubbo.running("one", program, "provide", server.hosts, 29004, "all") as one:
        until_printed(one, "serving")
        (found,) = find(client, "/dubbo", "Dubbo%24Greeting").instances.values()
        assert (found.endpoint, found.weight) == ("127.0.0.1:29004", 30)
        assert found.metadata["zone"] == "x"
        client.create("/dubbo/config/dubbo/greeting.configurators", OVERRIDE, makepath=True)
        with ServiceView(client, "/dubbo", "Dubbo%24Greeting") as view:
            view.wait(lambda found: [each.weight for each in found.values()] == [10], START_S)
        client.delete("/dubbo/config/dubbo/greeting.configurators")


def write(client, instance):
    client.set(f"{BASE}/{instance.name}/{instance.id}", encode(instance))


def test_curator_and_spring_find_python_instances(read, client):
    plain = ServiceRegistration(client, BASE, ServiceInstance("plain", "127.0.0.1", 1, "py"))
    plain.register(timeout=START_S)
    assert read("plain") == {"Object": "[py]", "Void": "[py]", "Spring": "[py]"}
    plain.put_in_service(False)
    plain.wait(START_S)
    found = read("plain")
    assert (found["Object"], found["Spring"]) == ("[]", "[]")
    plain.deregister()


def test_spring_service_accepts_a_python_instance(classes, tmp_path, server, read, client):
    java = Java(classes[1], tmp_path)
    program = PROGRAMS / "Readers.java"
    with java.running("spring", program, server.hosts, "orders", "spring", 29003) as spring:
        until_printed(spring, "registered")
        ours = register(client, "orders", "py", zone="x")
        assert read("orders")["Spring"] == "[py, spring]"
        with ServiceConsumer(client, BASE, "orders", balancer=RoundRobin()) as orders:
            orders.wait(START_S)
            until(lambda: len(orders.candidates()) == 2)
            assert {each.id: each.weight for each in orders.view.available}["spring"] == 1
        ours.deregister()
