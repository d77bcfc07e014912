"""The controller of Kafka's brokers, which chooses the leader of each partition.

election     Controller: takes part in elections
active       the work of the elected controller: it reads, writes, and answers requests
cluster      its view of the cluster, and the decisions that follow from it (pure)
partition    the states of one partition and its replicas (pure)
steps        its writes, and its orders to brokers
writer       the fenced transactions for the writes
orders       what the brokers were told, and the orders that they lack (pure)
courier      passes the orders to the program
setbacks     the pauses of znodes and orders that have failed
"""

from zkpy.recipes.kafka.controller.active import ControllerMoved, NotController
from zkpy.recipes.kafka.controller.cluster import StaleBroker
from zkpy.recipes.kafka.controller.election import Controller
from zkpy.recipes.kafka.controller.steps import LeaderAndIsr, Order, StopReplica

__all__ = [
    "Controller",
    "ControllerMoved",
    "LeaderAndIsr",
    "NotController",
    "Order",
    "StaleBroker",
    "StopReplica",
]
