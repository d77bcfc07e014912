"""Compares a dump with the ensemble, and decides what a load writes.

The plan follows from the file and the ensemble alone, so a second load finishes an interrupted one.
Three things cannot simply be given to a create:

- The next sequence number.  Children that come and go within a multi raise it.
- The version.  Writing the same data again raises it.
- An ACL that forbids the load's own later writes.  Until the load ends, the ACL has two more
  entries: one for the loading client, and `UNFINISHED`, by which a second load recognises it.

No request changes both data and ACL.  While a load replaces both, only the clients that both ACLs
admit may read the znode, so neither ACL discloses the data that belongs to the other.
"""

import posixpath
import re
import secrets
from collections.abc import Iterable, Iterator
from typing import IO, Final

import attrs
from kazoo.protocol.serialization import Create, Delete, SetData
from kazoo.security import ACL, ANYONE_ID_UNSAFE, AUTH_IDS, Id, Permissions

from zkpy.base.errors import ConfigError
from zkpy.base.words import counted
from zkpy.cli.client import pipeline
from zkpy.cli.client.link import Client
from zkpy.cli.client.pipeline import Operation, rooted
from zkpy.cli.subtrees.dump_file import OPEN_ACL, Znode
from zkpy.formats import configurations

UNFINISHED: Final = ACL(0, Id("ip", "0.0.0.0"))
LOADER: Final = ACL(Permissions.ALL, AUTH_IDS)
ATTEMPTS_MAX: Final = 20
"""The version of an item of a queue counts its attempts.  A higher version is not restored."""
PATHS_LISTED: Final = 5
_REQUEST_HEADER_BYTES: Final = 8
_NUMBERED: Final = re.compile(r"[0-9]{10}\Z")
_SEQUENCE_GUESSED_MAX: Final = 10**9
"""If the file does not say otherwise, a larger number in a name is a time or an id."""


def belongs_to_servers(client: Client, path: str) -> bool:
    """Whether the znode has members, quotas, or the key that signs health checks."""
    return f"{rooted(client, path)}/".startswith(("/zookeeper/", "/zkpy/calls/"))


def _hide_hash(entry: ACL) -> ACL:
    """Return the entry as a client without the right to administrate sees it."""
    if entry.id.scheme != "digest":
        return entry
    return ACL(entry.perms, Id("digest", entry.id.id.partition(":")[0] + ":x"))


def has_hidden_hash(acl: Iterable[ACL]) -> bool:
    return any(entry.id.scheme == "digest" and entry == _hide_hash(entry) for entry in acl)


def _is_public(acl: Iterable[ACL]) -> bool:
    """Whether all clients may read the znode."""
    return any(entry.id == ANYONE_ID_UNSAFE and entry.perms & Permissions.READ for entry in acl)


def list_paths(listed: list[str], noun: str = "znode") -> str:
    names = ", ".join(listed[:PATHS_LISTED])
    if len(listed) > PATHS_LISTED:
        names += ", ..."
    return f"{counted(len(listed), noun, grouped=True)} ({names})"


@attrs.define(eq=False)
class Step:
    """One znode of the file, and what the load has to do for it."""

    path: str
    acl: tuple[ACL, ...]
    sequence: int
    offset: int
    """Where the data is in the plan's temporary file."""
    size: int | None = None
    version: int = 0
    """The version that the znode needs."""
    is_configuration: bool = False
    children: list["Step"] = attrs.Factory(list)

    is_missing: bool = True
    is_unfinished: bool = False
    sets_data: bool = False
    sets_acl: bool = False
    withheld: tuple[ACL, ...] = ()
    """The entries of `acl` that could disclose the data that the load replaces."""
    found_version: int = 0
    found_sequence: int = 0
    found_size: int = 0
    skipped_numbers: int = 0

    @property
    def missing_children(self) -> int:
        return sum(child.is_missing for child in self.children)

    @property
    def needs_interim_acl(self) -> bool:
        if not (self.is_missing or self.sets_acl):
            return False
        if self.acl == OPEN_ACL:
            return bool(self.withheld)
        return bool(self.missing_children or self.skipped_numbers or self.version or self.sets_data)

    @property
    def first_acl(self) -> list[ACL]:
        entries = [entry for entry in self.acl if entry not in self.withheld]
        if self.needs_interim_acl:
            entries += [LOADER, UNFINISHED]
        return entries

    def keep(self) -> None:
        """Leave the data, the ACL and the version of the existing znode as they are."""
        self.is_missing = self.sets_data = self.sets_acl = False
        self.version = 0


class Plan:
    """The steps of a load, parents first.  Their data waits in a temporary file."""

    def __init__(self, znodes: Iterable[Znode], target: str | None, spool: IO[bytes]) -> None:
        self._spool = spool
        self.steps = sorted(map(self._make_step, znodes), key=lambda step: step.path)
        self.notes: list[str] = []
        if not self.steps:
            raise ConfigError("the file has no znodes")
        top = self.steps[0]
        known = {top.path: top}
        top.path = target or top.path
        for step in self.steps[1:]:
            if step.path in known:
                raise ConfigError(f"the file has {step.path} twice")
            if (parent := posixpath.dirname(step.path)) not in known:
                raise ConfigError(f'{step.path} lacks its parent: add {{"path": "{parent}"}}')
            known[parent].children.append(step)
            known[step.path] = step
            step.path = posixpath.join(known[parent].path, posixpath.basename(step.path))

    def _make_step(self, znode: Znode) -> Step:
        step = Step(znode.path, znode.acl, znode.sequence, self._spool.tell())
        if znode.data is not None:
            step.size = self._spool.write(znode.data)
        step.is_configuration = _is_configuration(znode)
        is_item = 0 < znode.version <= ATTEMPTS_MAX and _NUMBERED.search(znode.path)
        if step.is_configuration or is_item:
            step.version = znode.version
        return step

    def _data(self, step: Step) -> bytes | None:
        if step.size is None:
            return None
        self._spool.seek(step.offset)
        return self._spool.read(step.size)

    def compare(self, client: Client) -> list[Step]:
        """Read the znodes that exist, and return the steps that would overwrite one."""
        steps = {step.path: step for step in self.steps}
        untouchable: list[str] = []
        level = [self.steps[0].path]
        while level:
            known = len(untouchable)
            existing = pipeline.read(client, level, untouchable)
            for found, stat in pipeline.with_progress(existing, "znodes compared"):
                if stat.ephemeralOwner:
                    untouchable.append(found.path)
                else:
                    self._compare_znode(steps[found.path], found)
            for path in untouchable[known:]:
                steps[path].keep()
                steps[path].found_sequence = 1 << 31  # No numbers are skipped below it.
            parents = [steps[path] for path in level if not steps[path].is_missing]
            level = [child.path for parent in parents for child in parent.children]
        if untouchable:
            self.notes.append(
                "Existing znodes are neither compared nor changed if they are ephemeral or an ACL "
                f"hides them. That concerns {list_paths(untouchable)}."
            )
        return [step for step in self.steps if step.sets_data or step.sets_acl]

    def _compare_znode(self, step: Step, found: Znode) -> None:
        step.is_missing = False
        step.found_version, step.found_sequence = found.version, found.sequence
        step.found_size = len(found.data or b"")
        step.sets_data = found.data != self._data(step)
        wanted = set(step.acl)
        if has_hidden_hash(found.acl):
            wanted = set(map(_hide_hash, wanted))
        step.is_unfinished = UNFINISHED in found.acl and wanted <= set(found.acl)
        step.sets_acl = not step.is_unfinished and set(found.acl) != wanted
        if step.sets_data and step.sets_acl and not _is_public(found.acl):
            step.withheld = tuple(entry for entry in step.acl if entry not in found.acl)

    def keep_existing(self, differing: list[Step]) -> None:
        for step in differing:
            step.keep()
        listed = list_paths([step.path for step in differing], "existing znode")
        self.notes.append(
            f"The load does not change {listed}, for which the file has other data or another ACL. "
            "If you need what the file has, load it with --overwrite, or at another PATH."
        )

    def keep_later_configurations(self) -> None:
        """A version cannot go back, and subscribers refuse a revision that differs from it."""
        for step in self.steps:
            if step.is_configuration and step.sets_data and step.found_version >= step.version:
                self.notes.append(
                    f"{step.path} keeps its later configuration. To publish the loaded one, run "
                    f"`zkpy config rollback {step.path} {step.version}`."
                )
                step.keep()

    def skip_numbers(self, limit: int) -> None:
        """Spend the limit on the parents of sequential znodes first, and on small gaps first."""
        urgent, others = [], []
        for step in self.steps:
            needed = _number_after_children(step)
            gap = (step.sequence or needed) - step.found_sequence - step.missing_children
            if gap > 0 and needed:
                urgent.append((gap, step.path, step))
            elif gap > 0 and (step.is_missing or step.is_unfinished or step.acl == OPEN_ACL):
                others.append((gap, step.path, step))
        total = 0
        behind = []
        for gap, path, step in sorted(urgent) + sorted(others):
            total += gap
            if gap <= limit:
                step.skipped_numbers = gap
                limit -= gap
            else:
                behind.append(path)
        if behind:
            self.notes.append(
                f"Sequence numbers go back below {list_paths(behind)}. Locks do not mind, but new "
                "items of a queue would overtake the loaded ones or collide with them. Before "
                f"producers start, load again with --skip-numbers {total}, or let the queue drain."
            )

    def check_writes(self, client: Client, request_bytes: int, *, is_authenticated: bool) -> None:
        """Refuse what would stop the load halfway, or would disclose data."""
        for step in self.steps:
            if belongs_to_servers(client, step.path):
                raise ConfigError(f"{step.path} belongs to the servers: load at another PATH")
            if step.needs_interim_acl and not is_authenticated:
                raise ConfigError(
                    f"the ACL of {step.path} restricts anonymous clients: name an identity with "
                    "--auth, such as digest:NAME:PASSWORD. Any identity will do, and it has rights "
                    "only until the load ends"
                )
            size = _REQUEST_HEADER_BYTES + self._create(client, step, b"").size + (step.size or 0)
            if size > request_bytes and (step.is_missing or step.sets_data):
                raise ConfigError(
                    f"{step.path} is too large: it needs a request of {size} bytes. If the "
                    "servers' jute.maxbuffer permits that, pass its value as --max-buffer"
                )

    def _create(self, client: Client, step: Step, data: bytes | None) -> Operation:
        path = rooted(client, step.path)
        request = Create(path, data, step.first_acl, flags=0)
        return Operation(step.path, request, len(request.serialize()))

    def operations(self, client: Client) -> Iterator[Operation]:
        for step in pipeline.with_progress(self.steps, f"of {len(self.steps):,} znodes loaded"):
            path, data = rooted(client, step.path), self._data(step)
            if step.is_missing:
                yield self._create(client, step, data)
            last = step.version
            if step.sets_data:
                last = max(last, step.found_version + 1)
            size = len(path) + max(step.size or 0, step.found_size)
            for version in range(step.found_version, last):
                request = SetData(path, data, version)
                yield Operation(step.path, request, size, needs_previous=bool(step.version))
            if step.skipped_numbers:
                yield from _skip_numbers(step, posixpath.join(path, secrets.token_hex(8)))


def _skip_numbers(step: Step, child: str) -> Iterator[Operation]:
    create = Create(child, b"", list(OPEN_ACL), flags=0)
    delete = Delete(child, -1)
    text = f"of {step.skipped_numbers:,} sequence numbers skipped below {step.path}"
    for _ in pipeline.with_progress(range(step.skipped_numbers), text):
        yield Operation(step.path, create, len(child))
        yield Operation(step.path, delete, len(child), joins_previous=True)


def _number_after_children(step: Step) -> int:
    """Return the number after that of the last sequential child, or 0 if there is none."""
    numbers = [int(child.path[-10:]) for child in step.children if _NUMBERED.search(child.path)]
    end = step.sequence or _SEQUENCE_GUESSED_MAX
    return max((number + 1 for number in numbers if number < end), default=0)


def _is_configuration(znode: Znode) -> bool:
    """Whether the znode has a published configuration, whose revision must equal its version."""
    if not znode.version or not znode.data:
        return False
    try:
        return configurations.decode_header(znode.data).revision == znode.version
    except ValueError:
        return False
