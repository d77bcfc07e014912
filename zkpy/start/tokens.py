"""The token that keeps two clusters apart.

A server without data joins no server with another `--initial-cluster-token`, unless it starts with
`existing`.  It founds a cluster beside the data of such a server only if its own flags name a
token, and never beside a restored backup that waits for its cluster.  It stores the token of the
cluster that it joins, or else its own.
"""

import attrs

from zkpy.start import peers
from zkpy.start.facts import Autocreate, Facts, stored_members
from zkpy.start.markers import TOKEN
from zkpy.start.outcomes import Plan, Wait
from zkpy.zab.quorum import VoterSet


def check_tokens(facts: Facts) -> Wait | None:
    """Whether servers with another token keep this one from founding a cluster."""
    others = peers.with_other_token(facts)
    for address, answer in others.items():
        if answer.origin and not answer.has_ensemble:
            return Wait(
                f"the server at {peers.format_urls(facts, [address])} has a restored backup with "
                "another token, and this server does not begin an empty cluster beside it. To join "
                f"it, start this server with --initial-cluster-token={answer.token}"
            )
    other_ids = peers.ids_at(facts.members, others)
    founders = [server_id for server_id in facts.members.servers if server_id not in other_ids]
    is_vetoed = not facts.token and any(answer.has_ensemble for answer in others.values())
    if facts.members.is_quorum(founders) and not is_vetoed:
        return None
    return Wait(
        f'this server has the --initial-cluster-token "{facts.token_or_default}", but the servers '
        f"at {peers.format_urls(facts, others)} have another one, so they are another cluster. "
        "Correct --initial-cluster or the token. If this server is a member of that cluster, start "
        "it with --initial-cluster-state=existing"
    )


def add_token(facts: Facts, plan: Plan) -> Plan:
    """Give the plan the cluster's token.  A new token is stored before other markers change."""
    stored = facts.directory.markers.get(TOKEN, "").strip()
    token = _choose_token(facts, stored)
    changes: dict[str, str | None] = {}
    if token != stored:
        changes[TOKEN] = f"{token}\n" if token else None
    changes.update(plan.markers)
    return attrs.evolve(plan, token=token, markers=changes)


def _choose_token(facts: Facts, stored: str) -> str:
    directory = facts.directory
    if _invites_others(facts):
        return facts.token_or_default
    if directory.settled_identity is not None or directory.is_damaged:
        return stored
    running = peers.with_ensemble(facts)
    if running:
        return max(answer.token for answer in running.values())
    if directory.is_restored:
        return facts.token or stored  # The flags may lack the token that the restore was given.
    if facts.autocreate is Autocreate.NO:
        return max((answer.token for answer in peers.joinable(facts).values()), default="")
    return facts.token_or_default


def _invites_others(facts: Facts) -> bool:
    """Whether the server has been alone, and now makes members of the others in its flags."""
    identity = facts.directory.settled_identity
    if identity is None or not VoterSet.decode(identity.proposed_voters).alone(facts.server_id):
        return False
    return bool(facts.peer_addresses) and stored_members(facts.directory) is None
