"""Groups of members by their standing (`wire.peer.Standing`)."""

from typing import Final

from zkpy.wire.peer import Standing

RECORDED: Final = (Standing.MEMBER, Standing.FOUNDING)
"""Members with a sound record of an ensemble, complete or not.  They count in that ensemble."""
FOUNDERS: Final = (Standing.BLANK, Standing.FOUNDING)
"""Members that belong to no complete ensemble.  They may found one with others, or join any."""
SETTLED: Final = (Standing.MEMBER, Standing.SUSPECT)
"""Members that belong to a complete ensemble.  They veto foundings, and join no other ensemble."""
