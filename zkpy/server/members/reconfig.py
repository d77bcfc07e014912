"""Carries out at this server what the membership in the log says.

The other members are looked for at its addresses, clients are served on its port, and a file tells
the members to operators and to the next start (`dynamic`).  The members and their roles are always
those in the log: the server warns of files that differ.
"""

import asyncio
import logging
import socket
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

import attrs

from zkpy.base.membership import Configuration
from zkpy.config import ClientAddress, Config, ServerSpec
from zkpy.config.member_lines import is_wildcard
from zkpy.replica.membership import known_to, members_of
from zkpy.replica.static_members import describe_members
from zkpy.server.members import dynamic
from zkpy.server.members.addresses import Directory
from zkpy.server.sockets import bind, close_all
from zkpy.start.moved_ports import record_line
from zkpy.zab.quorum import VoterSet

log = logging.getLogger("zkpy.server")


class MembershipWatch:
    def __init__(self, config: Config, server_id: int, directory: Directory) -> None:
        self._config = config
        self._server_id = server_id
        self._directory = directory
        self._followed: tuple[VoterSet, VoterSet] | None = None
        self._heard = Configuration({})
        """The members that another member has named, while this one was behind."""
        self._compared = 0
        """Version of the voter set that the files were last compared with."""
        self._writer = ThreadPoolExecutor(1, "zkpy-membership")
        """Writes the file in order, so that the event loop waits for no disk."""
        self.move_clients: Callable[[list[socket.socket]], object] = close_all
        """Takes the sockets of a new client port."""
        self.move_ports: Callable[[ServerSpec], object] = id
        """Takes this server's own line, whose ports for other members may be new."""
        self._client = config.client
        self._told_port: int | None = None
        """The client port that the membership has for this server."""

    def stop(self) -> None:
        self._writer.shutdown(wait=False)

    def follow(self, applied: VoterSet, newest: VoterSet) -> None:
        """Take the set in force and the newest one in the log.  They stay the same objects until
        they change."""
        followed = self._followed
        if followed is not None and followed[0] is applied and followed[1] is newest:
            return
        self._followed = applied, newest
        if applied is newest and not self._config.etcd.manages_members:
            self._compare_files(applied, at_start=followed is None)
        if not self._config.reconfig_enabled:
            return
        self._update_addresses()
        if followed is None or followed[0] is not applied:
            self._writer.submit(dynamic.keep, self._config, applied)
            self._follow_client_port(applied, at_start=followed is None)
            own = known_to(applied).servers.get(self._server_id)
            if own is not None:
                self._writer.submit(record_line, self._config, own)
            if followed is not None and own is not None:
                self.move_ports(own)

    def hear_of(self, members: Configuration) -> None:
        """Try the addresses that another member knows, too."""
        self._heard = members
        self._update_addresses()

    def _update_addresses(self) -> None:
        known = [self._heard, *map(known_to, self._followed or ())]
        self._directory.update(merge_lines(self._config.servers, *known))

    def _follow_client_port(self, voters: VoterSet, at_start: bool) -> None:
        """A reconfig may give this server another client port; at a start, the settings do."""
        own = known_to(voters).servers.get(self._server_id)
        told = own.client if own is not None else None
        if told is None or self._client is None or told.port in (self._told_port, 0):
            return
        self._told_port = told.port
        if told.port == self._client.port:
            return
        if at_start:
            log.warning(
                "clients are told port %d for this server, but %s says %d: change the file, or "
                "the membership with `zkpy reconfig`",
                *(told.port, self._config.source, self._client.port),
            )
            return
        config = self._config
        if config.dynamic_file is None and config.client and config.client.port != told.port:
            log.warning(
                "a reconfig has changed the client port to %d: update %s", told.port, config.source
            )
        host = self._client.host if is_wildcard(told.host) else told.host
        self._client = ClientAddress(host, told.port)
        self._writer.submit(self._bind_clients, self._client, asyncio.get_running_loop())

    def _bind_clients(self, address: ClientAddress, loop: asyncio.AbstractEventLoop) -> None:
        """In a thread, since a name may have to be looked up."""
        try:
            sockets = bind(address)
        except OSError as why:
            log.error(
                "cannot listen on %s, where the new membership tells clients to find this server: "
                "%s. The old port stays open; free that address and restart this server",
                *(address, why.strerror),
            )
            return
        loop.call_soon_threadsafe(self.move_clients, sockets)

    def _compare_files(self, voters: VoterSet, at_start: bool) -> None:
        """Warn if the files differ from the log.  A file that this server updates itself
        (`dynamicConfigFile`) is compared at the start only: later, the text read from it is old."""
        config = self._config
        if not voters.version or voters.joint or voters.version == self._compared:
            return
        self._compared = voters.version
        kept = config.reconfig_enabled and config.dynamic_file is not None
        found = difference(config, voters)
        if found is not None and (at_start or not kept):
            log.warning("%s", found)


def difference(config: Config, voters: VoterSet) -> str | None:
    """Describe how the members in the files differ from those in the log; None if they do not."""
    named, counted = members_of(config.membership), voters.members
    if named == counted:
        return None
    how = "it changes once all servers that run have the same lines"
    if config.reconfig_enabled:
        how = "only `zkpy reconfig` changes its members"
    return (
        f"{config.dynamic_file or config.source} names {describe_members(named)}, but the "
        f"ensemble has {describe_members(counted)}; {how}"
    )


def merge_lines(static: Iterable[ServerSpec], *sets: Configuration) -> Iterable[ServerSpec]:
    """Merge the addresses of each server: later sets come first, and the files last.

    The addresses in the files are tried as well.  If machines moved while all of them were down,
    the new addresses are in the files alone.
    """
    lines = {spec.server_id: spec for spec in static}
    for members in sets:
        for sid, spec in members.servers.items():
            lines[sid] = with_addresses(spec, lines[sid]) if sid in lines else spec
    return lines.values()


def with_addresses(spec: ServerSpec, more: ServerSpec) -> ServerSpec:
    return attrs.evolve(spec, addresses=tuple(dict.fromkeys(spec.addresses + more.addresses)))
