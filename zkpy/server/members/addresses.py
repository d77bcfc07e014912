"""The addresses of the other members, looked up again and again.

In: the `server.N` lines, and new ones when the membership changes.  Out: for each server
id the addresses of its quorum and its election port, as sockets take them, and whether a
sender's address belongs to the id that it claims.

Where the membership may change, there are *joiners*, too: a server that is about to join asks the
members for the leader, and they answer to the address that it asked from.  No member connects to
it.

A name may resolve late, or to another address tomorrow (containers).  So a thread looks up all
names again every `LOOK_UP_S`, or sooner on request.  It is a thread of its own, since a resolver
may hang for half a minute and a server must stop at once.
"""

import asyncio
import logging
import threading
from collections.abc import Callable, Iterable
from typing import Any, Final

import attrs

from zkpy.base.hosts import is_address, is_loopback, join_address
from zkpy.config import ServerSpec
from zkpy.server.sockets import Place, look_up, place, plain_host

log = logging.getLogger("zkpy.server")

LOOK_UP_S: Final = 10.0
LOOK_UP_MIN_S: Final = 1.0
"""The least time between two look-ups."""
JOINERS_MAX: Final = 16
"""Joiners remembered at a time: any sender can claim to be one."""


@attrs.define(frozen=True)
class Places:
    """The addresses of one member."""

    quorum: tuple[Place, ...] = ()
    election: tuple[Place, ...] = ()
    hosts: frozenset[str] = frozenset()


NOWHERE: Final = Places()


class Directory:
    """All members except this one, by server id."""

    def __init__(self, servers: Iterable[ServerSpec], me: int, *, admits_joiners: bool = False):
        self.specs = {spec.server_id: spec for spec in servers if spec.server_id != me}
        self.me = me
        self.admits_joiners = admits_joiners
        self._joiners: dict[int, Place] = {}
        """Servers that are not in `specs` -> the address that they last asked from; newest last."""
        self._thread: threading.Thread | None = None
        self._places: dict[int, Places] = {sid: places_of(self.specs[sid]) for sid in self.specs}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._wake = threading.Event()
        self._stopped = False
        self._first = asyncio.Event()

    def __contains__(self, sid: object) -> bool:
        return sid in self.specs

    def admits(self, sid: int) -> bool:
        """Whether that server may connect here: a member, or a joiner where there may be any."""
        return sid != self.me and (sid in self.specs or self.admits_joiners)

    def why_not(self, sid: int) -> str:
        """Why that server may not connect here, in words for the operator."""
        if sid == self.me:
            return f"another server.{sid} runs there: is myid right on both machines?"
        return f"server {sid} is not in the configuration (no line server.{sid})"

    def update(self, servers: Iterable[ServerSpec]) -> None:
        """Take a new membership.  Members whose lines are unchanged keep their addresses."""
        before, places = self.specs, self._places
        self.specs = {spec.server_id: spec for spec in servers if spec.server_id != self.me}
        self._places = {
            sid: places[sid] if is_where(before.get(sid), spec) else places_of(spec)
            for sid, spec in self.specs.items()
        }
        for sid in self.specs:
            self._joiners.pop(sid, None)
        if self._loop is not None and self._has_names():
            self._look_up_names()
            self._wake.set()

    def meet(self, sid: int, family: int, sender: Any) -> None:
        """Remember the address of a joiner; beyond `JOINERS_MAX`, the oldest is forgotten."""
        self._joiners.pop(sid, None)
        self._joiners[sid] = family, sender
        if len(self._joiners) > JOINERS_MAX:
            del self._joiners[next(iter(self._joiners))]

    def quorum(self, sid: int) -> tuple[Place, ...]:
        return self._places.get(sid, NOWHERE).quorum

    def election(self, sid: int) -> tuple[Place, ...]:
        joiner = self._joiners.get(sid)
        return self._places.get(sid, NOWHERE).election if joiner is None else (joiner,)

    def show(self, sid: int) -> str:
        """The quorum ports of that member, as its line names them."""
        addresses = self.specs[sid].addresses if sid in self.specs else ()
        return " or ".join(join_address(each.host, each.quorum_port) for each in addresses)

    def is_at(self, sid: int, host: str) -> bool:
        """Whether `host` is a configured address of that member."""
        return host in self._places.get(sid, NOWHERE).hosts

    def is_elsewhere(self) -> bool:
        """Whether a member is known to be on another machine."""
        hosts = [host for places in self._places.values() for host in places.hosts]
        return not all(map(is_loopback, hosts))

    # --- looking up -------------------------------------------------------------

    async def start(self, patience_s: float) -> None:
        """Start looking up names; wait `patience_s` at most for the first answers."""
        self._loop = asyncio.get_running_loop()
        if not self._has_names():
            return
        self._look_up_names()
        try:
            async with asyncio.timeout(patience_s):
                await self._first.wait()
        except TimeoutError:
            log.warning("looking up the names of the other servers takes long; going on meanwhile")

    def _has_names(self) -> bool:
        return any(map(has_names, self.specs.values()))

    def _look_up_names(self) -> None:
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="zkpy-names", daemon=True)
            self._thread.start()

    def stop(self) -> None:
        self._stopped = True
        self._wake.set()

    def look_again(self) -> None:
        """Look up all names soon: a member may have another address by now."""
        self._wake.set()

    def _run(self) -> None:
        pause = threading.Event()
        while not self._stopped:
            specs = self.specs  # replaced, never changed
            self._tell(specs, {sid: places_of(spec, look_up) for sid, spec in specs.items()})
            pause.wait(LOOK_UP_MIN_S)
            self._wake.wait(LOOK_UP_S)
            self._wake.clear()

    def _tell(self, specs: dict[int, ServerSpec], found: dict[int, Places]) -> None:
        assert self._loop is not None
        if not self._stopped:
            try:
                self._loop.call_soon_threadsafe(self._note, specs, found)
            except RuntimeError:  # the loop was closed just now
                self._stopped = True

    def _note(self, specs: dict[int, ServerSpec], found: dict[int, Places]) -> None:
        """Take the addresses that were found.  A name that does not resolve keeps its old ones."""
        for sid, places in found.items():
            if not is_where(self.specs.get(sid), specs[sid]):
                continue  # looked up for an older membership
            before = self._places[sid]
            if places.hosts and places != before:
                self._places[sid] = places
                if before.hosts:
                    log.info("server %d is now at %s", sid, ", ".join(sorted(places.hosts)))
        self._first.set()


LookUp = Callable[[str], list[str]]


def is_where(before: ServerSpec | None, spec: ServerSpec) -> bool:
    """Whether that server has the same addresses as before."""
    return before is not None and before.addresses == spec.addresses


def has_names(spec: ServerSpec) -> bool:
    return not all(is_address(address.host) for address in spec.addresses)


def no_look_up(host: str) -> list[str]:
    return []


def is_usable(address: str) -> bool:
    """An IPv6 address may name an interface that this machine does not have: `fe80::1%eth1`."""
    try:
        place(address, 0)
    except (OSError, ValueError):
        return False
    return True


def places_of(spec: ServerSpec, look: LookUp = no_look_up) -> Places:
    hosts = [
        (host, address)
        for address in spec.addresses
        for host in ([address.host] if is_address(address.host) else look(address.host))
        if is_usable(host)
    ]
    quorum = tuple(place(host, address.quorum_port) for host, address in hosts)
    election = tuple(place(host, address.election_port) for host, address in hosts)
    # As datagrams tell it: an IPv6 address can be written in many ways.
    return Places(quorum, election, frozenset(plain_host(sender[0]) for _, sender in election))
