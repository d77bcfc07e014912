"""A SNAP that a learner receives, until it replaces the log and the state."""

from zkpy.zab.quorum import VoterHistory, VoterSet
from zkpy.zab.window import Window


class Staging:
    """A SNAP coming in: a log and a generation beside those in force.

    Losing schedule if it replaced the old log at once: the quorum {L, B, C} acknowledged w; B drops
    its log for L's snapshot, and C dies before B has the tail again: w is on L alone (rule D8).
    """

    def __init__(self, log: Window, voters: VoterSet, generation: int, target: int) -> None:
        self.log = log
        self.voter_history = VoterHistory([voters])
        self.generation = generation
        self.target = target
        self.digests: dict[int, int] = {}
        self.chunks = self.chunks_saved = 0
        self.loaded = False
        """The replica has decoded the snapshot, and its digest is right."""
        self.adopting = False
        """The identity record that names this generation is on its way to the disk."""
