"""The keys by which members sign election datagrams where they authenticate by SASL.

Datagrams have no connection on which a member could log in.  So two members that have authenticated
on any connection have a key in common from then on, which signs what they send each other.  The
links for votes (`vote_links`) bring such a key as soon as both members run.

Both may connect at one time.  So the newest key signs, and the one before it counts, too.

Votes for a member that refuses this server's login do not count here: this server could not follow
it, and it could be elected again and again.
"""

import attrs

from zkpy.wire.votes import is_signed


@attrs.define(eq=False)
class Keyring:
    _requires: bool = attrs.field(kw_only=True)
    _keys: dict[int, tuple[bytes, ...]] = attrs.field(factory=dict, init=False)
    _refusing: set[int] = attrs.field(factory=set, init=False)
    """Members that refuse this server's login."""

    def note_login(self, sid: int, *, refused: bool) -> None:
        """That member has decided on a login of this server."""
        if refused:
            self._refusing.add(sid)
        else:
            self._refusing.discard(sid)

    def can_follow(self, leader: int) -> bool:
        return leader not in self._refusing

    def share(self, sid: int, key: bytes) -> None:
        """Take the key that follows from a login at that member, or of that member here."""
        self._keys[sid] = (key, *self._keys.get(sid, ())[:1])

    def find(self, sid: int) -> bytes | None:
        """The key for datagrams to that member.  Without one, they leave unsigned."""
        return self._keys[sid][0] if sid in self._keys else None

    def admits(self, sid: int, data: bytes) -> bool:
        """Whether this datagram is that member's."""
        return not self._requires or is_signed(data, self._keys.get(sid, ()))
