"""The ensemble as one member sees it.

The leader knows how far each member is.  A follower knows the leader alone, so the server asks the
others by `srvr`, the four-letter word that every server answers, releases before this one and
Apache ZooKeeper included (`zkpy.server.admin.member_poll`).
"""

from collections.abc import Mapping
from typing import Final

import attrs

from zkpy.admin.members import member_specs
from zkpy.admin.view import ServerView, version_text
from zkpy.base.hosts import join_address
from zkpy.base.words import read_version
from zkpy.base.zxid import epoch_of
from zkpy.config import ServerSpec
from zkpy.config.member_lines import is_wildcard

WELL: Final = "well"
CARE: Final = "care"
BAD: Final = "bad"
NOTE: Final = "note"


@attrs.define(frozen=True)
class Answer:
    """What a member said when it was asked last."""

    mode: str = ""
    """leader, follower ...; empty while it serves no clients."""
    zxid: int = 0
    connections: int = 0
    why: str = ""
    """Why it serves none, in its own words, if it knows."""
    reached: bool = True
    version: str = ""
    """`zkpy 0.2.0` or `ZooKeeper 3.9.5`; empty while it serves no clients."""
    since_ms: int | None = None
    """Since when it is in this state, if it has changed while a page was open."""


@attrs.define(frozen=True)
class Member:
    id: int
    me: bool
    role: str
    state: str
    level: str
    votes: bool
    host: str
    address: str
    behind: int | None = None
    """Transactions that it lacks; None if that is not known."""
    clients: int | None = None
    since: int | None = None
    why: str = ""
    version: str = ""

    @property
    def in_touch(self) -> bool:
        return self.state in ("serving", "lags", "in touch")


def list_members(view: ServerView, answers: Mapping[int, Answer], settled: int) -> list[Member]:
    """`settled` is a zxid that each member should have applied by now; 0 before that is known."""
    status = view.status
    if status.standalone:
        return []
    own = Answer(view.mode, status.zxid, status.connections, version=read_version(version_text()))
    known, places = {**answers, status.server_id: own}, find_places(view)
    return [
        _describe(view, sid, spec, places.get(sid), known.get(sid), settled)
        for sid, spec in member_specs(view).items()
    ]


def find_places(view: ServerView) -> dict[int, tuple[str, int]]:
    """Member -> host and port for clients, where the configuration tells them."""
    specs = {} if view.status.standalone else member_specs(view)
    hosts = {spec.addresses[0].host for spec in specs.values()}
    # A server line may leave out the port.  Where each member has a host of its own, it is that of
    # `clientPort` everywhere.
    common = view.config.client if len(hosts) == len(specs) else None
    found = {}
    for sid, spec in specs.items():
        host, client = spec.addresses[0].host, spec.client or common
        if client is not None:
            own = spec.client is None or is_wildcard(client.host)
            found[sid] = host if own else client.host, client.port
    return found


def _describe(
    view: ServerView,
    sid: int,
    spec: ServerSpec,
    place: tuple[str, int] | None,
    answer: Answer | None,
    settled: int,
) -> Member:
    host = spec.addresses[0].host
    state, level = _judge_by_link(view, sid) if answer is None else _judge(answer, settled)
    role = "leader" if sid == view.status.leader else "observer" if spec.observer else "voter"
    member = Member(
        sid,
        sid == view.status.server_id,
        role,
        state,
        CARE if level == BAD and spec.observer else level,
        not spec.observer,
        host,
        host if place is None else join_address(*place),
    )
    if answer is None:
        return attrs.evolve(member, behind=view.status.lags.get(sid))
    member = attrs.evolve(member, version=answer.version)
    if not answer.mode:
        return attrs.evolve(member, since=answer.since_ms, why=answer.why)
    return attrs.evolve(
        member,
        role=answer.mode,
        behind=_distance(settled, answer.zxid),
        clients=answer.connections,
        since=answer.since_ms,
    )


def _judge(answer: Answer, settled: int) -> tuple[str, str]:
    if not answer.reached:
        return "no answer", BAD
    if answer.mode in ("", "read-only"):
        return answer.mode or "not serving", BAD
    return ("lags", CARE) if answer.zxid < settled else ("serving", WELL)


def _judge_by_link(view: ServerView, sid: int) -> tuple[str, str]:
    """For a member that cannot be asked."""
    if sid in view.status.lags or sid == view.status.leader:
        return "in touch", WELL
    if view.mode == "leader":
        return "not in touch", BAD
    return "known to the leader alone", NOTE


def _distance(settled: int, zxid: int) -> int | None:
    """The transactions that a member at `zxid` lacks; None across epochs."""
    return max(0, settled - zxid) if epoch_of(settled) == epoch_of(zxid) else None
