"""Intended differences, each matched as narrowly as possible, with its reason.

`docs/reference/differences.md` describes them for users.  The generator must avoid a difference
that leaves different state on the two servers (see its rules).

zkpy also does what ZooKeeper does where its documentation is silent:

- An unknown opcode gets Unimplemented with zxid -1, and the connection is closed.
- A multi with a read, a setACL, another multi or an unknown opcode in it fails as a whole with
  MarshallingError; so does a multiRead with exists, getACL or getChildren2.
- createContainer creates a container whatever its flags say; create and create2 with flags 4
  create a persistent znode.
- create checks parent and permission before the path: `/a//x` is NoNode; `/a/` is NoNode, or
  BadArguments if `/a` exists.  delete does not check the path: an illegal one is NoNode.
- addWatch accepts any path.  An unknown mode, or an unknown type in checkWatches and removeWatches,
  is a MarshallingError.
- getEphemerals with a blank prefix returns all.
- `zookeeper_stats` changes without a new version, time or event.
- After 2^31 - 1 creates below one znode, further sequential creates fail with NodeExists.
- A client that must authenticate gets its session first.  If it fails, the session remains until it
  times out.

These differences are too rare for that page († was only read in ZooKeeper's source):

- createTTL with flags without a TTL.  ZooKeeper: stops the server.  zkpy: BadArguments.
- deleteContainer from a client.  ZooKeeper: the connection is closed.  zkpy: Unimplemented, and
  the connection is closed.
- the zxid in the reply to a write †.  ZooKeeper: the last one processed, which may be that of a
  later write.  zkpy: the zxid of that write.
- the order of children, getEphemerals, whoAmI, the entries that `auth` expands to, and the events
  of a closing session.  ZooKeeper: that of a hash table.  zkpy: that of creation or arrival, but
  arbitrary after a restart with more than 5,461 znodes.
- the number of znodes in `srvr`, `stat` and `mntr`.  ZooKeeper: the root counts twice.  zkpy: once.
- a write of a local session, if the leader lacks `localSessionsEnabled`.  ZooKeeper:
  SessionExpired.  zkpy: carried out.
- a reconfig in the log †.  ZooKeeper: one transaction.  zkpy: two entries; the first names the old
  and the new voters, and the client is answered when it commits.
- a reconfig right after a committed one.  ZooKeeper: may fail with ReconfigInProgress.  zkpy:
  waits until the first is complete.
- `leaderServes=no` at the only voter.  ZooKeeper: accepts no clients.  zkpy: accepts them.
- an observer beside a single voter.  ZooKeeper: needs `standaloneEnabled=false`.  zkpy: both serve.
- requests sent right after a setACL, before its reply.  ZooKeeper: judged by the old ACL.  zkpy:
  judged by the new ACL.
- digest credentials that are not UTF-8 †.  ZooKeeper: different passwords can be equal.  zkpy:
  AuthFailed.
- a znode is deleted and created again in one multi, with another ACL.  ZooKeeper: each event is
  judged by the ACL of its moment.  zkpy: an event that may concern either znode needs READ by
  both ACLs.
- SASL: a client asks to act as another user (authzid).  ZooKeeper: accepted under its own name,
  or under the other one if its own name contains `@`.  zkpy: AuthFailed.
- SASL: a missing, wrong or repeated nonce count, an empty cnonce, trailing text.  ZooKeeper:
  ignored.  zkpy: AuthFailed.
- certificate names that are not UTF-8.  ZooKeeper: invalid bytes are replaced, so different names
  can be equal.  zkpy: shown in hexadecimal.
- a read of the empty path.  ZooKeeper: the root.  zkpy: NoNode.
- a null string in a request.  ZooKeeper: MarshallingError.  zkpy: the empty string.
- sync of a path with characters outside the BMP.  ZooKeeper: the reply has invalid UTF-8.  zkpy:
  the reply has the path as sent.
- in a multi: a create whose flags contradict its opcode.  ZooKeeper: the flags win.  zkpy: the
  opcode wins, as outside a multi.
- in a multi: create with TTL flags, or with unknown flags.  ZooKeeper: MarshallingError for the
  whole multi.  zkpy: BadArguments for that operation.
- createContainer with the flags of an ephemeral.  ZooKeeper: briefly an ephemeral, then a
  container.  zkpy: a container.
- createSession (-10) from a client.  ZooKeeper: answered like a handshake.  zkpy: Unimplemented,
  and the connection is closed.
- a client writes to a quota's `zookeeper_stats` †.  ZooKeeper: counting continues from that
  value.  zkpy: the real usage reappears at once.
- quota limits set while `zookeeper_stats` exists, or without it †.  ZooKeeper: not enforced,
  because usage is not counted.  zkpy: usage is counted, and limits are enforced.
- `zookeeper_stats` of a quota with another one below it.  ZooKeeper: leaves out the inner branch.
  zkpy: counts the whole branch.
- version of the first configuration.  ZooKeeper: 0x100000000 in an ensemble, 0 on a single
  server.  zkpy: the zxid at which the ensemble was created; a single server without `server.N`
  lines has an empty `/zookeeper/config`, as in ZooKeeper.
- reconfig with a server id above 255, or one that is no number.  ZooKeeper: accepted with a
  warning; MarshallingError.  zkpy: BadArguments; session ids have one byte for it.
- two servers with one address in a reconfig †.  ZooKeeper: BadArguments, also for wildcards.
  zkpy: BadArguments; wildcards (`0.0.0.0`, `;2181`) are not compared.
- an ephemeral in a multi of a local session on a follower †.  ZooKeeper: SessionExpired.  zkpy:
  EphemeralOnLocalSession, as outside a multi.
- SASL without users.  ZooKeeper: tokens get an empty reply.  zkpy: AuthFailed.
- Kerberos: a principal without a rule in `security.auth_to_local` †.  ZooKeeper: has the name
  that the client claims.  zkpy: AuthFailed.
- SASL: an unlabelled ISO 8859-1 name, `charset=UTF-8` in capitals.  ZooKeeper: AuthFailed.  zkpy:
  accepted, as RFC 2831 says.
- JAAS file: repeated option, `${property}`, unclosed string or comment.  ZooKeeper: accepted.
  zkpy: refused, with file and line.
"""

from collections.abc import Callable

import attrs

from tests.differential.player import Line
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest

_CREATE_FLAGS = frozenset(map(int, CreateMode))


@attrs.frozen
class Known:
    name: str
    reason: str
    matches: Callable[[Line, Line], bool]
    """Whether (ZooKeeper's line, zkpy's) about one request differ in just this."""


def find(theirs, ours):
    """The known difference between two lines, if it is one."""
    if theirs is None or ours is None:
        return None
    if (theirs.kind, theirs.session, theirs.ask) != (ours.kind, ours.session, ours.ask):
        return None
    return next((known for known in KNOWN if known.matches(theirs, ours)), None)


def _unknown_flags(theirs, ours):
    """Neither server changed anything: ZooKeeper refused the request, zkpy that operation."""
    body = theirs.ask.body if theirs.ask is not None else None
    if not isinstance(body, MultiRequest) or ours.what is None:
        return False
    flags = [getattr(record, "flags", 0) for _, record in body.ops]
    refused = all(result[1] == OpCode.ERROR for result in ours.what[1])
    unknown = any(each not in _CREATE_FLAGS for each in flags)
    return unknown and refused and (theirs.error, ours.error) == (ErrorCode.MARSHALLING_ERROR, 0)


KNOWN = (
    Known(
        "create with flags that do not exist, in a multi, is that operation's error",
        "ZooKeeper 3.9 cannot read such a multi; 3.8 answers as zkpy does",
        _unknown_flags,
    ),
)
