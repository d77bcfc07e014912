"""Says which marker files a start writes, and which have done their job."""

from typing import Final

import attrs

from zkpy.base.membership import Configuration
from zkpy.start.facts import Facts
from zkpy.start.markers import BEGAN_NEW, FORCED, INITIALIZE, MOVED, RESTORED, SEED, UNNUMBERED
from zkpy.start.outcomes import Plan
from zkpy.zab.quorum import VoterSet

RETURN_MS: Final = 10_000
RETURN_MS_MAX: Final = 120_000
_REMOVE_FORCE: Final = (
    "--force-new-cluster acts only once, and only on a server with data: remove the flag. "
    "To force a new cluster again, start this server once without it"
)


def add_marker_changes(facts: Facts, plan: Plan) -> Plan:
    markers = facts.directory.markers
    changes = dict(plan.markers)
    if facts.etcd is not None and facts.etcd.is_forced:
        plan = attrs.evolve(plan, warning=_REMOVE_FORCE)
        if FORCED not in markers:
            changes[FORCED] = ""
    if facts.etcd is not None and facts.etcd.is_new and _founds_empty(facts, plan):
        changes[BEGAN_NEW] = ""
    if MOVED in markers:
        plan = attrs.evolve(plan, return_ms=_time_to_return(markers[MOVED], facts.now_ms))
    for name in _list_obsolete(facts, plan):
        if name in markers:
            changes[name] = None
    return attrs.evolve(plan, markers=changes)


def markers_when_serving(
    server_id: int, members: Configuration, voters: VoterSet
) -> dict[str, str]:
    """A server that has served as the only voter needs no other one from then on."""
    if voters.voters() == [server_id] and members.voters != [server_id]:
        return {SEED: ""}
    return {}


def _founds_empty(facts: Facts, plan: Plan) -> bool:
    return plan.may_found and not facts.directory.has_data


def _list_obsolete(facts: Facts, plan: Plan) -> list[str]:
    obsolete = [MOVED]
    identity = facts.directory.settled_identity
    if identity is not None:
        obsolete += [INITIALIZE, RESTORED, UNNUMBERED]
        if VoterSet.decode(identity.voters).voters() != [identity.server_id]:
            obsolete.append(SEED)
    if facts.etcd is not None and not facts.etcd.is_forced:
        obsolete.append(FORCED)
    if not _founds_empty(facts, plan):
        obsolete.append(BEGAN_NEW)
    return obsolete


def _time_to_return(stopped_ms: str, now_ms: int) -> int:
    """After an import, sessions get longer than their clients have waited: kazoo doubles its pause
    after each attempt, up to about a minute."""
    if not (stopped_ms.isascii() and stopped_ms.isdigit()):
        return RETURN_MS_MAX
    waited_ms = max(now_ms - int(stopped_ms), 0)
    return min(RETURN_MS + 2 * waited_ms, RETURN_MS_MAX)
