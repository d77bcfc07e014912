"""A registry of services in the znodes of Curator's x-discovery, with balancing and rules."""

from zkpy.recipes.registry.balancers import (
    Balancer,
    Call,
    Candidate,
    Choice,
    ConsistentHash,
    LeastActive,
    RandomChoice,
    Reason,
    RoundRobin,
)
from zkpy.recipes.registry.consumer import RULES, NoInstanceError, NotAdmittedError, ServiceConsumer
from zkpy.recipes.registry.discovery import Found, ServiceView, find, list_services
from zkpy.recipes.registry.dubbo import dubbo_instance
from zkpy.recipes.registry.ejection import Ejection
from zkpy.recipes.registry.instance import FormatError, ServiceInstance, ServiceType
from zkpy.recipes.registry.registration import ServiceRegistration, SomebodyElseError
from zkpy.recipes.registry.rules import Access, Route, ServiceRules
from zkpy.recipes.registry.view import Event, Kind
from zkpy.recipes.shared.wait import TimeUp

__all__ = [
    "RULES",
    "Access",
    "Balancer",
    "Call",
    "Candidate",
    "Choice",
    "ConsistentHash",
    "Ejection",
    "Event",
    "FormatError",
    "Found",
    "Kind",
    "LeastActive",
    "NoInstanceError",
    "NotAdmittedError",
    "RandomChoice",
    "Reason",
    "RoundRobin",
    "Route",
    "ServiceConsumer",
    "ServiceInstance",
    "ServiceRegistration",
    "ServiceRules",
    "ServiceType",
    "ServiceView",
    "SomebodyElseError",
    "TimeUp",
    "dubbo_instance",
    "find",
    "list_services",
]
