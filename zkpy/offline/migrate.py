"""Waits until ZooKeeper has stopped, and takes over its data: `zkpy migrate`, before it serves.

The copy is made while ZooKeeper runs, and follows its log (`takeover`).  Nothing is taken over
unless this server has each write that ZooKeeper acknowledged (`zookeeper.shutdown`), and no quorum
of ZooKeeper can go on beside it.
"""

import gc
import logging
import os
import select
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import attrs

from zkpy.base.effects import Recovered
from zkpy.base.errors import ConfigError, CorruptionError, StorageError
from zkpy.base.zxid import show
from zkpy.config import LOOPBACK, Config
from zkpy.config.member_lines import is_wildcard
from zkpy.offline.takeover import Takeover
from zkpy.offline.zookeeper_files.convert import to_state
from zkpy.offline.zookeeper_files.directory import Loaded, load
from zkpy.offline.zookeeper_files.log import LogRewritten
from zkpy.offline.zookeeper_files.shutdown import TIMEOUT_S, Answer, ServerState, ShutdownWatch, ask
from zkpy.replica.membership import members_of
from zkpy.start import markers
from zkpy.start.data import SERVER_ID, OpenData
from zkpy.storage import Storage
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.zab.quorum import Members, Voter

log = logging.getLogger("zkpy.migrate")

LOOK_S: Final = 1.0
"""The time between two looks at the other servers of ZooKeeper."""
FOLLOW_S: Final = 0.25
"""The time between two looks at the log."""
END_S: Final = 0.05
"""The time between two looks once our server of ZooKeeper has ended."""
LOADS: Final = 20
LOAD_AGAIN_S: Final = 0.5
"""How often, and after which pause, the files of a running ZooKeeper are read again: a snapshot may
be ahead of the log for a moment, and old files are removed."""


@attrs.define(frozen=True)
class Source:
    """Where ZooKeeper's data is."""

    data_dir: str
    log_dir: str | None = None

    def load(self, grows: bool) -> Loaded:
        """Load the data.  `grows`: ZooKeeper may still run."""
        for _ in range(LOADS if grows else 0):
            try:
                return load(self.data_dir, self.log_dir, grows=True)
            except (CorruptionError, FileNotFoundError):
                time.sleep(LOAD_AGAIN_S)
        try:
            return load(self.data_dir, self.log_dir, grows=grows)
        except OSError as why:
            raise StorageError(f"{why.filename}: {why.strerror}") from why


@attrs.define
class OldServers:
    """The voters of ZooKeeper, at the client ports that zoo.cfg gives to those of zkpy."""

    own: int
    """The one on this machine, whose data is taken over."""
    addresses: dict[int, tuple[str, int]]
    members: Members

    @classmethod
    def read(cls, config: Config, server_id: int) -> "OldServers":
        client = config.client or config.secure
        assert client is not None, "clients have a port"
        here = LOOPBACK if is_wildcard(client.host) else client.host
        addresses = {server_id: (here, client.port)}
        for spec in config.servers:
            if spec.server_id != server_id and not spec.observer:
                port = client.port if spec.client is None else spec.client.port
                addresses[spec.server_id] = spec.addresses[0].host, port
        members = members_of(config.membership) if config.servers else Members({server_id: Voter()})
        if server_id not in members.voters:
            raise ConfigError(f"{config.source}: server {server_id} is an observer: use a voter")
        return cls(server_id, addresses, members)

    def ask(self) -> dict[int, Answer]:
        """Ask all; our own server last, so that its end is not missed."""
        order = sorted(self.addresses, key=lambda sid: sid == self.own)
        return {sid: ask(*self.addresses[sid]) for sid in order}

    def show(self, sid: int) -> str:
        host, port = self.addresses[sid]
        number = f" (server {sid})" if len(self.addresses) > 1 else ""
        return f"ZooKeeper at {host}:{port}{number}"


class Switch:
    """One switch from ZooKeeper to zkpy."""

    def __init__(self, target: Takeover, source: Source) -> None:
        self._target = target
        self._source = source
        self._old = OldServers.read(target.config, target.server_id)
        self._ending = ShutdownWatch(self._old.members, self._old.own)
        self._told: dict[int, ServerState] = {}
        self._advice = ""

    def refuse_if_stopped(self) -> None:
        """A ZooKeeper that cannot be seen may still run elsewhere, or have newer data."""
        own = self._old.own
        if ask(*self._old.addresses[own]).life is not ServerState.RUNS:
            raise ConfigError(
                f"no {self._old.show(own)}, the client port in {self._target.config.source}. If "
                "all its servers have stopped, and this one has the last writes (the greatest "
                "epoch, and then the greatest last zxid), add --stopped"
            )

    def copy(self, grows: bool) -> None:
        begun = time.monotonic()
        loaded = self._source.load(grows)
        for note in loaded.notes:
            log.warning("%s", note)
        self._target.copy(loaded)
        gc.freeze()  # or the server's start would go through all of it, while clients wait
        state = self._target.state
        log.info(
            "copied %d znodes and %d sessions in %.1f s, up to zxid %s",
            *(state.node_count, len(state.sessions), time.monotonic() - begun, show(state.zxid)),
        )

    def wait(self) -> None:
        """Follow ZooKeeper's log until ZooKeeper has ended."""
        while True:
            answers = self._old.ask()
            self._ending.note(answers)
            self._tell(answers)
            if self._ending.has_ended(answers):
                return
            self._follow_for(LOOK_S)

    def _tell(self, answers: Mapping[int, Answer]) -> None:
        for sid, answer in answers.items():
            if self._told.get(sid, ServerState.RUNS) is not answer.life:
                log.info("%s %s", self._old.show(sid), answer.life.value)
            self._told[sid] = answer.life
        advice = self._advise(answers[self._old.own].life)
        if advice != self._advice:
            log.info("%s", advice)
        self._advice = advice

    def _advise(self, own: ServerState) -> str:
        """What the operator does next."""
        if len(self._old.addresses) == 1:
            return "ready: stop ZooKeeper now, and this server takes over"
        if self._ending.is_complete(self._target.state.zxid):
            return "ready: stop ZooKeeper on all machines now, on this one last"
        if own is ServerState.STOPPED:
            return "start ZooKeeper on this machine again: the others may have newer writes"
        return "stop ZooKeeper on other machines, one after the other, until this says `ready`"

    def _follow_for(self, seconds: float) -> None:
        """Follow the log for some time, but no longer than our server of ZooKeeper runs."""
        until = time.monotonic() + seconds
        try:
            near = socket.create_connection(self._old.addresses[self._old.own], TIMEOUT_S)
        except OSError:  # it has stopped, and others run; or it is just ending
            time.sleep(END_S)
            return
        with near:
            while time.monotonic() < until:
                self._follow()
                if select.select([near], [], [], FOLLOW_S)[0]:
                    return

    def _follow(self) -> None:
        try:
            self._target.follow()
        except LogRewritten as why:
            log.warning("%s: copying the data again", why)
            self.copy(grows=True)
        except CorruptionError as why:  # the last look, after ZooKeeper's end, finds real damage
            log.debug("%s: ZooKeeper may be writing it", why)

    def finish(self, is_newest: bool) -> Recovered:
        """Add the last transactions, and make the data that of this server."""
        stopped_ms = time.time_ns() // 1_000_000
        try:
            self._target.follow(ended=True)
        except CorruptionError as why:
            log.warning("%s: copying the data again", why)
            self.copy(grows=False)
        state, ending = self._target.state, self._ending
        if not is_newest and not ending.is_complete(state.zxid):
            raise StorageError(
                f"another server of ZooKeeper may have writes after {show(state.zxid)}, the last "
                "zxid here. Start ZooKeeper again, and stop this server last; or look at the data "
                "of the others by `zkpy import --dry-run`, and add --stopped where it is newest"
            )
        return self._target.finish(os.urandom(16), stopped_ms)


def rehearse(config: Config, source: Source) -> Iterator[str]:
    """Look at all that a switch needs, and change nothing.  Yields what it finds, line by line."""
    if has_data(config):
        raise StorageError(f"{config.data_dir} has data already: choose an empty dataDir")
    server_id = config.server_id or SERVER_ID
    old = OldServers.read(config, server_id)
    for sid, answer in old.ask().items():
        mode = f" as {answer.mode}" if answer.mode else ""
        yield f"{old.show(sid)} {answer.life.value}{mode}"
    begun = time.monotonic()
    loaded = source.load(grows=True)
    yield from loaded.notes
    yield str(loaded)
    to_state(loaded.tree)
    yield f"a copy takes about {time.monotonic() - begun:.0f} s, while ZooKeeper serves"


def has_data(config: Config) -> bool:
    """Whether a server has served here already.

    ConfigError if there is only a copy that none has served: if another program had the port,
    ZooKeeper may have taken writes since."""
    there = os.path.exists(os.path.join(config.data_dir, IDENTITY_NAME))
    if there and markers.exists(config.data_dir, markers.MOVED):
        raise ConfigError(
            f"{config.data_dir} has a copy of ZooKeeper's data that was never served, and may be "
            "outdated: move all but myid out of the directory, and run this again"
        )
    return there


def switch(config: Config, source: Source, has_stopped: bool) -> OpenData:
    """Take over ZooKeeper's data once that has stopped; a server opens it by the result.

    `has_stopped`: it has, and this is its newest data."""
    target = Takeover.begin(config)
    try:
        this = Switch(target, source)
        if not has_stopped:
            this.refuse_if_stopped()
        this.copy(grows=not has_stopped)
        if not has_stopped:
            this.wait()
        recovered = this.finish(is_newest=has_stopped)
    except (ConfigError, StorageError):
        target.give_up()
        raise
    except BaseException:
        target.storage.close()
        raise

    def open_data(
        _: Config, on_full: Callable[[str], None] | None, wait_for_room: Callable[[], None] | None
    ) -> tuple[Storage, Recovered]:
        target.storage.call_on_full(on_full, wait_for_room)
        return target.storage, recovered

    return open_data
