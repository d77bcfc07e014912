"""A real member, server 1, in an election with scripted ones."""

import itertools
from dataclasses import replace

from tests.zab.scripted import OPTIONS, Driver, log_to, member, vote_from
from zkpy.base.effects import Identity
from zkpy.wire.peer import NO_CLUSTER, Notification, Role, Standing
from zkpy.zab.election import FRESH_RESENDS
from zkpy.zab.origin import id_with, origin_for

LOG = log_to((1, 4))
ELECTING = replace(OPTIONS, elects=True)
FORGOTTEN_MS = (FRESH_RESENDS + 2) * ELECTING.resend_cap_ms
"""After this time, a member has forgotten a datagram."""
BLANK = {"standing": Standing.BLANK, "cluster_id": NO_CLUSTER, "zxid": 0}
OTHER = b"another ensemble"
ORIGIN = origin_for(b"a backup")
RESTORED = id_with(ORIGIN, b"a copy")
RECORD = member(1)


class Voter(Driver):
    """A member that looks for a leader; `hear` delivers votes, `said` holds its answers."""

    def __init__(self, identity=RECORD, entries=LOG, options=ELECTING, **changes):
        changes.setdefault("committed", entries[-1].zxid if entries else 0)
        super().__init__(identity, entries, options=options, **changes)
        self.sequences = itertools.count(1)
        self.said()

    def said(self):
        self.sent()
        votes = [(to, vote) for to, vote in self.votes if isinstance(vote, Notification)]
        self.votes.clear()
        return votes

    def hear(self, sid, **changes):
        changes = {"sequence": next(self.sequences), "zxid": LOG[3].zxid, "leader": sid} | changes
        self.zab.receive_vote(sid, vote_from(self.zab, sid, **changes), self.now)
        return self.said()

    def hear_of_leader(self, leader=3, **changes):
        """The two other voters say that one of them leads."""
        for sid in (2, 3):
            role = Role.LEADING if sid == leader else Role.FOLLOWING
            self.hear(sid, **{"role": role, "leader": leader, "epoch": 2} | changes)

    @property
    def vote(self):
        return self.zab.election.vote.leader


def record_of(cluster_id, voters=OPTIONS.voters, epoch=0, founding=True):
    """By default, the record of a founding that has not got its voter set into the log."""
    return Identity(cluster_id, 1, founding, epoch, voters.encode(), voters.encode())
