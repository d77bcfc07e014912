"""A converted state follows ZooKeeper's log, one transaction after the other."""

import copy

import pytest

from tests.offline.zookeeper_files.histories import History
from zkpy.offline.zookeeper_files.convert import to_state
from zkpy.offline.zookeeper_files.translate import translate


def content(state):
    tree = state.tree
    return (
        dict(tree.nodes.items()),
        {path: set(names) for path, names in tree.children.items()},
        dict(tree.acls),
        dict(tree.owners),
        {session: state.sessions.get(session).timeout_ms for session in state.sessions},
        state.digest,
        state.zxid,
    )


@pytest.mark.parametrize("number", range(40))
def test_a_followed_state_is_the_converted_one(seed, number):
    history = History(seed * 1000 + number)
    history.grow(60)
    state = to_state(copy.deepcopy(history.tree))
    followed = len(history.logged)
    history.grow(120)
    for header, body in history.logged[followed:]:
        state.apply(header.zxid, *translate(state, header, body))
    assert content(state) == content(to_state(history.tree))
