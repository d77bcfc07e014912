"""What needs attention: one sentence each, and what to do about it.

Each rule is a function of the same facts, and yields nothing while all is well.
"""

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

import attrs

from zkpy.admin.view import NS_PER_MS, ServerView
from zkpy.base.membership import parse_configuration
from zkpy.console.members import BAD, CARE, NOTE, Member
from zkpy.state.quota import Excess
from zkpy.state.size import WARNING_SHARE, show_bytes

SLOW_SYNC_MS: Final = 100
"""A disk that needs longer for one sync in a hundred makes clients wait."""
SYNCS_MIN: Final = 500
"""Fewer say little about one in a hundred."""
NEARLY: Final = 0.9
"""A limit is near from this share on."""
NEARLY_FULL: Final = 0.98
"""From this share of maxDataBytes on, the next large write may be refused."""
LITTLE_SPACE: Final = 0.1
LITTLE_SPACE_BYTES: Final = 10_000_000_000
"""A tenth of a large disk is much."""
QUOTAS_MAX: Final = 5
"""Quotas that are named."""
EXPIRES_SOON: Final = timedelta(days=30)


@attrs.define(frozen=True)
class Notice:
    level: str
    what: str
    todo: str


@attrs.define(frozen=True)
class Facts:
    view: ServerView
    members: Sequence[Member] = ()
    files: int = -1
    """Open files, and how many may be open; -1 if that is not known."""
    files_max: int = -1
    disk_free: int = 0
    disk_total: int = 0
    quotas: Sequence[Excess] = ()
    """The limits that one more znode or byte would exceed."""


Rule = Callable[[Facts], Iterator[Notice]]


def find_notices(facts: Facts) -> list[Notice]:
    """The most urgent first."""
    order = (BAD, CARE, NOTE)
    found = [notice for rule in RULES for notice in rule(facts)]
    return sorted(found, key=lambda notice: order.index(notice.level))


def _service(facts: Facts) -> Iterator[Notice]:
    view, status = facts.view, facts.view.status
    if view.mode == "read-only":
        yield Notice(BAD, "This server has no quorum: clients can read, not write.", _RETURN)
    elif view.mode:
        return
    elif status.why_idle:
        yield Notice(BAD, "This server serves no clients.", _sentence(status.why_idle))
    elif status.leader is not None:
        what = f"This server does not serve clients yet: it joins leader {status.leader}."
        yield Notice(BAD, what, "Its log tells how far it is.")
    else:
        yield Notice(BAD, "This server serves no clients: it finds no quorum.", _RETURN)


_RETURN: Final = (
    "Start the servers that are down. If they run, check that the servers reach each other on the "
    "ports of their server lines."
)


def _members(facts: Facts) -> Iterator[Notice]:
    for member in facts.members:
        said = _SAID.get(member.state)
        if said is None or (member.me and member.state != "lags"):
            continue
        name = "This server" if member.me else f"Server {member.id}"
        behind = f" by {member.behind:,} transactions" if member.behind else ""
        what, todo = (text.format(host=member.host, behind=behind) for text in said)
        yield Notice(CARE, f"{name} {what}.", _sentence(member.why) if member.why else todo)


_SAID: Final = {
    "lags": ("lags{behind}", "Check the disk and the network of {host}."),
    "no answer": ("does not answer", "Start it on {host}, or check the network to it."),
    "not in touch": ("is not in touch", "Start it on {host}, or check the network to it."),
    "not serving": ("runs, but serves no clients", "If that lasts, its log on {host} says why."),
    "read-only": ("finds no quorum", "Check that {host} reaches the other servers."),
}
"""State of a member -> what is said about it, and what to do."""


def _files(facts: Facts) -> Iterator[Notice]:
    """The leader knows the files of all servers that follow it."""
    delay = facts.view.status.plan_delay
    if delay:
        todo = "Give all servers the same server lines, and start them again one by one."
        yield Notice(CARE, _sentence(delay), todo)


def _quorum(facts: Facts) -> Iterator[Notice]:
    """Groups and weights have quorums that a count does not describe."""
    voters = [each for each in facts.members if each.votes]
    known = all(each.level != NOTE for each in voters)
    in_log = facts.view.status.membership
    members = parse_configuration(in_log) if in_log else facts.view.config.membership
    serves = facts.view.mode not in ("", "read-only")
    if not serves or not voters or not known or not members.by_majority:
        return
    missing = [str(each.id) for each in voters if not each.in_touch]
    if len(voters) - len(missing) > len(voters) // 2 + 1:
        return
    if missing:
        yield Notice(
            BAD,
            "One more failure stops all writes.",
            f"Bring back server {' or '.join(missing)} before you stop or update another.",
        )
    else:
        yield Notice(
            NOTE, "No server may fail.", "With three voters, one may: see `zkpy reconfig`."
        )


def _disk(facts: Facts) -> Iterator[Notice]:
    where = facts.view.config.log_dir
    if facts.view.status.low_space:
        refused = facts.view.mode in ("leader", "standalone")
        yield Notice(
            BAD,
            "The disk is nearly full: " + ("writes are refused." if refused else _FULL_HERE),
            f"Make room on the volume of {where}; deleting znodes helps within some ten seconds.",
        )
    elif facts.disk_free < min(facts.disk_total * LITTLE_SPACE, LITTLE_SPACE_BYTES):
        share = round(100 * facts.disk_free / facts.disk_total)
        yield Notice(
            CARE,
            f"{share} % of the disk is free.",
            f"Make room on the volume of {where} before writes are refused.",
        )
    if facts.view.status.slow_disk:
        yield Notice(
            CARE,
            "The disk is much slower than those of the other servers.",
            "Clients do not wait for it, but one more slow or missing server would hold up all "
            f"writes. Give {where} (dataLogDir) another disk.",
        )
        return
    syncs = facts.view.metrics.sync
    slow_ms = syncs.percentiles((990,))[0] / NS_PER_MS
    if slow_ms > SLOW_SYNC_MS and syncs.summary().count >= SYNCS_MIN:
        yield Notice(
            CARE,
            f"The disk is slow: one sync in a hundred takes over {slow_ms:.0f} ms.",
            f"Clients wait for it. Give {where} (dataLogDir) a disk that other programs do not "
            "use.",
        )


_FULL_HERE: Final = "soon this server can store no more changes, and falls behind."


def _limits(facts: Facts) -> Iterator[Notice]:
    status, most = facts.view.status, facts.view.config.limits.connections_max
    if most > 0 and status.connections >= most * NEARLY:
        yield Notice(
            CARE,
            f"{status.connections:,} of {most:,} connections are in use.",
            "Further clients will be refused: raise maxCnxns, or find the programs that open "
            "too many under Locks and sessions.",
        )
    if facts.files_max > 0 and facts.files >= facts.files_max * NEARLY:
        yield Notice(
            CARE,
            f"{facts.files:,} of {facts.files_max:,} files are open.",
            "Each client needs one: raise LimitNOFILE= of the service, and restart it.",
        )


def _bound(facts: Facts) -> Iterator[Notice]:
    size, bound = facts.view.status.stored_bytes, facts.view.status.stored_bytes_max
    if bound and size >= bound * WARNING_SHARE:
        yield Notice(
            BAD if size >= bound * NEARLY_FULL else CARE,
            f"The data take {size / bound:.0%} of maxDataBytes ({show_bytes(bound)}).",
            "At the bound, writes that add data are refused. Delete data, or raise maxDataBytes "
            "and give each member three times as much memory.",
        )


def _quotas(facts: Facts) -> Iterator[Notice]:
    enforced = facts.view.config.enforce_quota
    for each in facts.quotas[:QUOTAS_MAX]:
        refused = ", and writes that need more are refused" if enforced and each.is_hard else ""
        yield Notice(
            CARE,
            f"The quota of {each.root} is used up: {each.usage - 1:,} of {each.limit:,} "
            f"{each.unit}{refused}.",
            "Delete what is not needed, or raise the quota with `zkpy shell`: setquota.",
        )
    more = len(facts.quotas) - QUOTAS_MAX
    if more > 0:
        yield Notice(CARE, f"{more:,} more quotas are used up.", "`mntr` has their figures.")


def _certificates(facts: Facts) -> Iterator[Notice]:
    now = datetime.fromtimestamp(facts.view.wall_ms / 1000, UTC)
    todo = "Replace it, and restart the server unless it reads changed certificates by itself."
    for path, ends in facts.view.expiries().items():
        if ends < now:
            yield Notice(BAD, f"The certificate in {path} expired on {ends.date()}.", todo)
        elif ends < now + EXPIRES_SOON:
            yield Notice(CARE, f"The certificate in {path} expires on {ends.date()}.", todo)


def _data(facts: Facts) -> Iterator[Notice]:
    if facts.view.status.served.digest_mismatches:
        yield Notice(
            BAD,
            "The data here differed from the leader's.",
            "It was read anew. Check this machine's memory and disk, and keep the log. This notice "
            "stays until the next start.",
        )


def _protection(facts: Facts) -> Iterator[Notice]:
    config = facts.view.config
    if config.access.skip_acl:
        yield Notice(
            BAD, "No ACL protects anything: skipACL is on.", "Remove the setting, and restart."
        )
    if config.is_ensemble and not config.members_authenticate:
        yield Notice(
            NOTE,
            "This server does not make other members authenticate.",
            "Keep their ports behind a firewall, or give each member a certificate and set "
            "sslQuorum=true.",
        )


def _settings(facts: Facts) -> Iterator[Notice]:
    count = len(facts.view.config.warnings)
    if count:
        yield Notice(
            NOTE,
            f"The configuration has {count} warning{'s' if count > 1 else ''}.",
            f"`zkpy check {facts.view.config.source}` prints {'them' if count > 1 else 'it'}.",
        )


def _sentence(text: str) -> str:
    return text[:1].upper() + text[1:] + ("" if text.endswith(".") else ".")


RULES: Final[tuple[Rule, ...]] = (
    _service,
    _files,
    _quorum,
    _members,
    _disk,
    _data,
    _limits,
    _certificates,
    _bound,
    _quotas,
    _protection,
    _settings,
)
