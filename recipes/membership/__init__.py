"""`ClusterMember` announces a program, and `ClusterObserver` tells which members are alive, suspect
or gone."""

from zkpy.recipes.membership.member import ClusterMember
from zkpy.recipes.membership.observer import ClusterObserver
from zkpy.recipes.membership.view import Event, Kind, Member, Presence, Status, choose_master
from zkpy.recipes.shared.wait import TimeUp

__all__ = [
    "ClusterMember",
    "ClusterObserver",
    "Event",
    "Kind",
    "Member",
    "Presence",
    "Status",
    "TimeUp",
    "choose_master",
]
