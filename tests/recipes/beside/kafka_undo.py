"""The znodes of a topic are deleted by mistake and come back, while Kafka's brokers run."""

import json
import subprocess
import sys
from contextlib import ExitStack

from tests.maven import classpath
from tests.recipes.beside.kafka import NEW, PROPERTIES
from tests.recipes.beside.programs import LOGGING, START_S, Java
from tests.recipes.faults import until
from tests.recipes.servers import started
from zkpy.recipes.kafka import Znodes, create_topic
from zkpy.testing.realserver import free_ports, opens_session

ZKPY = (sys.executable, "-m", "zkpy")
TOPIC = "/brokers/topics/orders"
STATE = f"{TOPIC}/partitions/0/state"


def test_a_topic_survives_an_undo_and_the_next_failover(tmp_path):
    live, spare, *broker_ports = free_ports(4)
    java = Java(classpath(NEW, "org.apache.kafka:kafka-tools:3.9.1", LOGGING), tmp_path)
    addresses = ",".join(f"127.0.0.1:{port}" for port in broker_ports)
    of_topic = ("--bootstrap-server", addresses, "--topic", "orders")

    def zkpy(words, given=None):
        return subprocess.check_output([*ZKPY, *words.split()], cwd=tmp_path, input=given)

    def serve(directory, port):
        words = f"serve --data-dir {directory} --port {port} -D admin.enableServer=false"
        process = stack.enter_context(subprocess.Popen([*ZKPY, *words.split()], cwd=tmp_path))
        stack.callback(process.terminate)
        until(lambda: opens_session(port), START_S)

    def start_broker(number):
        settings = tmp_path / f"{number}.properties"
        where = {"port": broker_ports[number], "logs": tmp_path / f"logs-{number}"}
        settings.write_text(PROPERTIES.format(id=number, hosts=f"127.0.0.1:{live}", **where))
        broker = stack.enter_context(ExitStack())
        broker.enter_context(java.running(f"broker-{number}", "kafka.Kafka", settings))
        until(lambda: client.exists(f"/brokers/ids/{number}"), START_S)
        return broker

    def has_state(leader, replicas):
        state = json.loads(client.get(STATE)[0])
        return (state["leader"], len(state["isr"])) == (leader, replicas)

    def produce(text):
        java.run("kafka.tools.ConsoleProducer", *of_topic, "--sync", text=f"{text}\n")

    with ExitStack() as stack:
        serve("data", live)
        client = stack.enter_context(started(f"127.0.0.1:{live}"))
        follower, leader = start_broker(0), start_broker(1)
        create_topic(Znodes(client), "orders", assignment={0: [1, 0]})
        produce("before")
        follower.close()
        start_broker(0)
        until(lambda: has_state(leader=1, replicas=2), START_S)
        version = client.exists(STATE).version
        assert version >= 2

        zkpy(f"shell -s 127.0.0.1:{live} deleteall {TOPIC}")
        subprocess.run(["cp", "-r", "data", "copy"], cwd=tmp_path, check=True)
        lines = zkpy(f"log copy --path {TOPIC}").decode().splitlines()
        zxid = next(line.split()[0] for line in lines if "delete" in line)
        zkpy(f"restore copy --before {zxid} --data-dir earlier")
        serve("earlier", spare)
        dump = zkpy(f"dump {TOPIC} -s 127.0.0.1:{spare}")
        zkpy(f"load - -s 127.0.0.1:{live} --keep-existing", dump)
        assert client.exists(STATE).version >= version, "the controller may have written again"

        leader.close()
        until(lambda: has_state(leader=0, replicas=1), START_S)
        produce("after")
        which = ("--partition", 0, "--offset", 0, "--max-messages", 2)
        records = java.run("org.apache.kafka.tools.consumer.ConsoleConsumer", *of_topic, *which)
        assert records.split() == ["before", "after"]
