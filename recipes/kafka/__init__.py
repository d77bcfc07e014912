"""Kafka's coordination on ZooKeeper: live brokers, partition leaders and consumer groups.

The znodes are Kafka's own, with its paths, fields and versions, so that these recipes work together
with Kafka's brokers, tools and consumers.  Kafka's log and its replication are not part of this.

    formats, paths     the contents of the znodes, and their paths
    placement, assign  replicas to brokers, partitions to consumers
    brokers            BrokerRegistration
    controller         Controller: its election, its decisions, and its work
    topics             create_topic, delete_topic, request_moves, change_isr
    producer           ClusterView, choose
    consumer           Consumer; in group, the data and decisions of its group

docs/guides/recipes/kafka.md lists the guarantees and their limits.
"""

from zkpy.recipes.kafka.assign import UnequalSubscriptions
from zkpy.recipes.kafka.brokers import BrokerRegistration, list_brokers
from zkpy.recipes.kafka.consumer import Consumer, NotOwner
from zkpy.recipes.kafka.controller import Controller, LeaderAndIsr, NotController, StopReplica
from zkpy.recipes.kafka.controller.cluster import StaleBroker
from zkpy.recipes.kafka.fields import FormatError
from zkpy.recipes.kafka.formats import (
    Broker,
    Endpoint,
    Leadership,
    Replicas,
    Subscription,
    ThreadId,
    Topic,
)
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.placement import PlacementError
from zkpy.recipes.kafka.producer import ClusterView, Metadata, NoLeader, Route, choose
from zkpy.recipes.kafka.topics import (
    StaleLeader,
    TopicError,
    TopicExists,
    add_partitions,
    change_isr,
    create_topic,
    delete_topic,
    prepare,
    request_moves,
    request_preferred,
)
from zkpy.recipes.kafka.znodes import SomebodyElse, Znodes
from zkpy.recipes.shared.wait import UnknownOutcomeError

__all__ = [
    "Broker",
    "BrokerRegistration",
    "ClusterView",
    "Consumer",
    "Controller",
    "Endpoint",
    "FormatError",
    "LeaderAndIsr",
    "Leadership",
    "Metadata",
    "NoLeader",
    "NotController",
    "NotOwner",
    "PlacementError",
    "Replicas",
    "Route",
    "SomebodyElse",
    "StaleBroker",
    "StaleLeader",
    "StopReplica",
    "Subscription",
    "ThreadId",
    "Topic",
    "TopicError",
    "TopicExists",
    "TopicPartition",
    "UnequalSubscriptions",
    "UnknownOutcomeError",
    "Znodes",
    "add_partitions",
    "change_isr",
    "choose",
    "create_topic",
    "delete_topic",
    "list_brokers",
    "prepare",
    "request_moves",
    "request_preferred",
]
