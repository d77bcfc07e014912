"""The role and the standing of a member, as `wire.peer` sends them.

That module is not compiled, and this one is.  Compiled code reads the member of a compiled enum
without a look-up, and each message between members needs several.
"""

from enum import IntEnum


class Role(IntEnum):
    """The role of a member."""

    LOOKING = 0
    FOLLOWING = 1
    LEADING = 2
    OBSERVING = 3


class Standing(IntEnum):
    """Whether the votes, promises and ACKs of a member may count."""

    MEMBER = 0
    FOUNDING = 1
    """It has promised to found an ensemble, and has not seen the founding complete."""
    BLANK = 2
    """It belongs to no ensemble: a new member, or one that lost its directory."""
    SUSPECT = 3
    """Its log is damaged in the middle (rule D5)."""
