"""Compares a dump with the ensemble, and decides what a load writes.

The plan follows from the file and the ensemble alone, so a second load finishes an interrupted one.
Three things cannot simply be given to a create:

- The next sequence number.  Children that come and go within a multi raise it.
- The version.  Empty writes raise it.  Each multi ends with the real data, so no client reads them.
- An ACL that forbids the load's own later writes.  Until the load ends, the ACL has two more
  entries: one for the loading client, and `UNFINISHED`, by which a second load recognises it.

Programs use versions and sequence numbers as epochs and ids, and a load cannot tell which do.  So
every number rises to that in the file, unless the operator accepts the loss.

No request changes both data and ACL.  While a load replaces both, only the clients that both ACLs
admit may read the znode, so neither ACL discloses the data that belongs to the other.
"""

import posixpath
import re
import secrets
from collections.abc import Iterable, Iterator
from typing import IO, Any, Final

import attrs
from kazoo.protocol.serialization import CheckVersion, Create, Delete, SetData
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
WRITES_AT_ONCE: Final = 4000
"""The most writes to one znode in a multi, during which the server answers no other client."""
BYTES_A_VERSION: Final = 1024
"""Data that has to be sent again costs one version for this many bytes."""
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


def _anyone_may(right: int, acl: Iterable[ACL]) -> bool:
    return any(entry.id == ANYONE_ID_UNSAFE and entry.perms & right for entry in acl)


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
    is_configuration: bool = False
    children: list["Step"] = attrs.Factory(list)

    is_missing: bool = True
    is_unfinished: bool = False
    sets_data: bool = False
    sets_acl: bool = False
    withheld: tuple[ACL, ...] = ()
    """The entries of `acl` that could disclose the data that the load replaces."""
    is_protected: bool = False
    """Whether the znode exists, and may refuse the load's writes."""
    found_version: int = 0
    found_sequence: int = 0
    found_size: int = 0
    skipped_numbers: int = 0
    why_kept: str = ""
    """Why the znode is not as the file says after the load."""

    @property
    def data_writes(self) -> int:
        gap = self.version - self.found_version
        if self.sets_data:
            return max(gap, 1)
        return max(gap, 0)

    @property
    def missing_children(self) -> int:
        return sum(child.is_missing for child in self.children)

    @property
    def needs_interim_acl(self) -> bool:
        if not (self.is_missing or self.sets_acl):
            return False
        if self.acl == OPEN_ACL:
            return bool(self.withheld)
        if self.withheld or self.missing_children or self.skipped_numbers:
            return True
        return self.data_writes > 0 and not _anyone_may(Permissions.WRITE, self.acl)

    @property
    def first_acl(self) -> list[ACL]:
        entries = [entry for entry in self.acl if entry not in self.withheld]
        if self.needs_interim_acl:
            entries += [LOADER, UNFINISHED]
        return entries

    def keep(self, why: str) -> None:
        """Leave the data, the ACL and the version of the existing znode as they are."""
        self.is_missing = self.sets_data = self.sets_acl = False
        self.version = 0
        self.why_kept = why


@attrs.frozen
class Shortfall:
    """The znodes whose numbers go back, and the limit with which none would."""

    steps: list[Step]
    needed_limit: int


def _spend(limit: int, costs: dict[Step, int]) -> Shortfall:
    """Spend the limit on the cheapest znodes first."""
    total = 0
    behind = []
    for step in sorted(costs, key=lambda step: costs[step]):
        total += costs[step]
        if total > limit:
            behind.append(step)
    return Shortfall(behind, total)


class Plan:
    """The steps of a load, parents first.  Their data waits in a temporary file."""

    def __init__(self, znodes: Iterable[Znode], target: str | None, spool: IO[bytes]) -> None:
        self._spool = spool
        self.steps = sorted(map(self._make_step, znodes), key=lambda step: step.path)
        if not self.steps:
            raise ConfigError("the file has no znodes")
        top = self.steps[0]
        known = {top.path: top}
        top.path = target or top.path
        for step in self.steps[1:]:
            if step.path in known:
                raise ConfigError(f"the file has {step.path} twice")
            if (parent := posixpath.dirname(step.path)) not in known:
                raise ConfigError(
                    f"{step.path} lacks its parent. If the parent exists, add its line from a new "
                    "dump, so that --overwrite keeps its data and its ACL. Otherwise add "
                    f'{{"path": "{parent}"}}, which is empty and open to all'
                )
            known[parent].children.append(step)
            known[step.path] = step
            step.path = posixpath.join(known[parent].path, posixpath.basename(step.path))

    def _make_step(self, znode: Znode) -> Step:
        step = Step(
            znode.path, znode.acl, znode.sequence, self._spool.tell(), version=znode.version
        )
        if znode.data is not None:
            step.size = self._spool.write(znode.data)
        step.is_configuration = _is_configuration(znode)
        return step

    def _data(self, step: Step) -> bytes | None:
        if step.size is None:
            return None
        self._spool.seek(step.offset)
        return self._spool.read(step.size)

    def compare(self, client: Client) -> list[Step]:
        """Read the znodes that exist, and return the steps that would overwrite one."""
        steps = {step.path: step for step in self.steps}
        level = [self.steps[0].path]
        while level:
            untouchable: list[str] = []
            existing = pipeline.read(client, level, untouchable)
            for found, stat in pipeline.with_progress(existing, "znodes compared"):
                if stat.ephemeralOwner:
                    untouchable.append(found.path)
                else:
                    self._compare_znode(steps[found.path], found)
            for path in untouchable:
                steps[path].keep("is ephemeral, or an ACL hides it from the identity of --auth")
                steps[path].found_sequence = 1 << 31  # No numbers are skipped below it.
                steps[path].is_protected = True
            parents = [steps[path] for path in level if not steps[path].is_missing]
            level = [child.path for parent in parents for child in parent.children]
        return [step for step in self.steps if step.sets_data or step.sets_acl]

    def _compare_znode(self, step: Step, found: Znode) -> None:
        step.is_missing = False
        step.found_version, step.found_sequence = found.version, found.sequence
        step.is_protected = found.acl != OPEN_ACL
        step.found_size = len(found.data or b"")
        step.sets_data = found.data != self._data(step)
        wanted = set(step.acl)
        if has_hidden_hash(found.acl):
            wanted = set(map(_hide_hash, wanted))
        step.is_unfinished = UNFINISHED in found.acl and wanted <= set(found.acl)
        step.sets_acl = not step.is_unfinished and set(found.acl) != wanted
        if step.sets_data and step.sets_acl and not _anyone_may(Permissions.READ, found.acl):
            step.withheld = tuple(entry for entry in step.acl if entry not in found.acl)

    def keep_existing(self, differing: list[Step]) -> None:
        for step in differing:
            if step.sets_data and step.sets_acl:
                step.keep("has other data and another ACL")
            elif step.sets_data:
                step.keep("has other data")
            else:
                step.keep("has another ACL")

    def keep_later_configurations(self) -> None:
        """A version cannot go back, and subscribers refuse a revision that differs from it."""
        for step in self.steps:
            if step.is_configuration and step.sets_data and step.found_version >= step.version:
                step.keep(
                    "has a later configuration; to publish the loaded one, run "
                    f"`zkpy config rollback {step.path} {step.version}`"
                )

    def skip_numbers(self, limit: int) -> Shortfall:
        gaps = {}
        for step in self.steps:
            sequence = step.sequence or _number_after_children(step)
            gap = sequence - step.found_sequence - step.missing_children
            if gap > 0:
                step.skipped_numbers = gaps[step] = gap
        shortfall = _spend(limit, gaps)
        for step in shortfall.steps:
            step.skipped_numbers = 0
        return shortfall

    def skip_versions(self, limit: int, client: Client, request_bytes: int) -> Shortfall:
        costs = {}
        for step in self.steps:
            if step.version > step.found_version:
                writes = max(_writes_at_once(client, step, request_bytes), 1)
                repeated_bytes = step.data_writes // writes * (step.size or 0)
                costs[step] = step.data_writes + repeated_bytes // BYTES_A_VERSION
        shortfall = _spend(limit, costs)
        for step in shortfall.steps:
            step.version = 0
        return shortfall

    def _find_forbidden_writes(self, client: Client) -> list[str]:
        """Return the existing znodes whose ACL forbids their new data or their missing children."""
        trials = []
        for step in self.steps:
            if not step.is_protected or step.sets_acl:
                continue
            path = rooted(client, step.path)
            if step.sets_data:
                trials.append(_trial(step, path, [SetData(path, b"", -1)]))
            if step.missing_children:
                # The second create always fails.  `_trial` would need the right to read.
                create, _ = _skip_number(path)
                trials.append(Operation(step.path, [create, create], size=0))
        return sorted(pipeline.find_forbidden(client, trials))

    def drop_forbidden_raises(self, client: Client) -> list[str]:
        """Leave out the raises that an existing ACL forbids, and return their paths."""
        protected = {
            step.path: step for step in self.steps if step.is_protected and not step.sets_acl
        }
        version_trials = []
        number_trials = []
        for step in protected.values():
            path = rooted(client, step.path)
            if step.data_writes and not step.sets_data:
                version_trials.append(_trial(step, path, [SetData(path, b"", -1)]))
            if step.skipped_numbers:
                number_trials.append(_trial(step, path, _skip_number(path)))
        fixed_versions = pipeline.find_forbidden(client, version_trials)
        fixed_numbers = pipeline.find_forbidden(client, number_trials)
        for path in fixed_versions:
            protected[path].version = 0
        for path in fixed_numbers:
            protected[path].skipped_numbers = 0
        return sorted(fixed_versions | fixed_numbers)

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
            size = _create_bytes(client, step)
            if size > request_bytes and (step.is_missing or step.data_writes):
                raise ConfigError(
                    f"{step.path} is too large: it needs a request of {size} bytes. If the "
                    "servers' jute.maxbuffer permits that, pass its value as --max-buffer"
                )
        if forbidden := self._find_forbidden_writes(client):
            raise ConfigError(
                f"{list_paths(forbidden)}: an ACL forbids this load to write data or create "
                "children there, so nothing was written. Name an identity with --auth"
            )

    def operations(self, client: Client, request_bytes: int) -> Iterator[Operation]:
        for step in pipeline.with_progress(self.steps, f"of {len(self.steps):,} znodes loaded"):
            if step.data_writes or step.skipped_numbers:
                yield from _operations(client, step, self._data(step), request_bytes)
            elif step.is_missing:
                path = rooted(client, step.path)
                create = Create(path, self._data(step), step.first_acl, flags=0)
                yield Operation(step.path, [create], len(create.serialize()))


def _trial(step: Step, path: str, writes: list[Any]) -> Operation:
    """Return a multi that tries the writes and always fails, since no znode has two versions."""
    return Operation(step.path, [*writes, CheckVersion(path, 0), CheckVersion(path, 1)], size=0)


def _skip_number(path: str) -> list[Any]:
    child = posixpath.join(path, secrets.token_hex(8))
    return [Create(child, b"", list(OPEN_ACL), flags=0), Delete(child, -1)]


def _create_bytes(client: Client, step: Step) -> int:
    create = Create(rooted(client, step.path), b"", step.first_acl, flags=0)
    return _REQUEST_HEADER_BYTES + len(create.serialize()) + (step.size or 0)


def _writes_at_once(client: Client, step: Step, request_bytes: int) -> int:
    """Return how many empty writes fit into one multi with the znode's create and data."""
    write_bytes = len(rooted(client, step.path).encode()) + pipeline.OPERATION_BYTES
    room = max(request_bytes - _create_bytes(client, step), 0)
    return min(room // write_bytes, WRITES_AT_ONCE)


def _operations(
    client: Client, step: Step, data: bytes | None, request_bytes: int
) -> Iterator[Operation]:
    """Yield the writes for one znode.  The first multi has as many of them as fit."""
    path = rooted(client, step.path)
    size = _create_bytes(client, step) + step.found_size
    room = _writes_at_once(client, step, request_bytes)
    versions = range(step.found_version, step.found_version + step.data_writes)
    skip = _skip_number(path)

    def join(requests: list[Any], data_bytes: int, *, needs_previous: bool = False) -> Operation:
        paths_bytes = len(requests) * len(path.encode())
        return Operation(step.path, requests, data_bytes + paths_bytes, needs_previous)

    first = _set_data(path, data, versions[:room])
    first_skips = min(step.skipped_numbers, (room - len(first)) // len(skip))
    if step.is_missing and first:
        first.insert(0, Create(path, b"", step.first_acl, flags=0))
    elif step.is_missing:
        first.append(Create(path, data, step.first_acl, flags=0))
    first += skip * first_skips
    if first:
        yield join(first, size)

    stride = max(room, 1)
    starts = range(room, len(versions), stride)
    for start in pipeline.with_progress(starts, f"of {len(starts):,} multis sent to {step.path}"):
        writes = _set_data(path, data, versions[start : start + stride])
        yield join(writes, size, needs_previous=True)

    later_skips = step.skipped_numbers - first_skips
    text = f"of {later_skips:,} sequence numbers skipped below {step.path}"
    for _ in pipeline.with_progress(range(later_skips), text):
        yield join(skip, data_bytes=0)


def _set_data(path: str, data: bytes | None, versions: range) -> list[Any]:
    """Return one write for each expected version.  Only the last write has the data."""
    writes = [SetData(path, b"", version) for version in versions[:-1]]
    if versions:
        writes.append(SetData(path, data, versions[-1]))
    return writes


def _number_after_children(step: Step) -> int:
    """Return the number after that of the last sequential child, or 0 if there is none."""
    numbers = [int(child.path[-10:]) for child in step.children if _NUMBERED.search(child.path)]
    return max((number + 1 for number in numbers if number < _SEQUENCE_GUESSED_MAX), default=0)


def _is_configuration(znode: Znode) -> bool:
    """Whether the znode has a published configuration, whose revision must equal its version."""
    if not znode.version or not znode.data:
        return False
    try:
        return configurations.decode_header(znode.data).revision == znode.version
    except ValueError:
        return False
