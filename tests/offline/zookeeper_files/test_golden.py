"""The data directory of a killed ZooKeeper 3.9.5, and the tree that it showed after a restart.

`testdata/tree.json` has, by path: data in base64, Stat, ACL as (perms, scheme, id).
"""

import base64
import json
from pathlib import Path

from zkpy.base.zxid import show
from zkpy.offline.zookeeper_files.convert import password_of, to_state
from zkpy.offline.zookeeper_files.directory import load
from zkpy.state import znode as zn
from zkpy.wire.records import STAT

TESTDATA = Path(__file__).parent / "testdata"
SESSION = 0x10000C01A890002
PASSWORD = "d9rRECbXoetZ63goeKJq4A=="


def test_the_tree_equals_the_one_that_zookeeper_showed():
    loaded = load(str(TESTDATA))
    assert show(loaded.tree.zxid) == "0x81"
    assert loaded.replayed == 0x81 - 0x47
    assert loaded.tree.end_sessions(keep=True) == 0
    state = to_state(loaded.tree)
    expected = json.loads((TESTDATA / "tree.json").read_text())
    assert {path: look(state, path) for path in state.tree.nodes} == expected


def look(state, path):
    znode = state.tree.nodes[path]
    data = zn.data_of(znode)
    acl = sorted([entry.perms, entry.scheme, entry.id] for entry in state.tree.acl_of(path))
    shown = None if data is None else base64.b64encode(data).decode()
    return [shown, list(STAT.unpack(zn.stat_of(znode))), acl]


def test_an_open_session_is_imported():
    state = to_state(load(str(TESTDATA)).tree)
    session = state.sessions.get(SESSION)
    assert session is not None and session.timeout_ms == 40_000
    assert session.password == password_of(SESSION) == base64.b64decode(PASSWORD)
    assert state.lifetimes.ephemerals_of(SESSION)
