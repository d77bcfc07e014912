"""Messages between members, byte for byte, in the present version of the protocol.

Once that version is released, a changed line of golden/messages.txt is a member that cannot be
updated while the ensemble runs: see "Versions" in `wire.peer` for how to add to the protocol.
"""

from pathlib import Path

import attrs
import pytest

from tests.wire import test_forwarding, test_peer
from zkpy.wire import forwarding
from zkpy.wire.link import PeerConnection, Side
from zkpy.wire.peer import (
    Hello,
    Successor,
    Terms,
    Vote,
    VotesHello,
    encode_message,
)
from zkpy.wire.votes import decode_notification, encode_notification
from zkpy.zab.quorum import Members, Voter, VoterSet

GOLDEN = Path(__file__).parent / "golden" / "messages.txt"
KEY = b"election key"
CHANGED = VoterSet(
    Members({1: Voter(), 2: Voter(2, 1), 3: Voter(0, 2)}, (4,)),
    Members({1: Voter(), 5: Voter()}),
    0x200000005,
    b"note",
)


def name(number, message):
    return f"{type(message).__name__} {number}"


# Later messages go to the end, so that the first release's lines keep their numbers.
CASES = sorted(test_peer.CASES, key=lambda case: isinstance(case[1], Terms | Successor))
LINK = {
    name(number, message): (side, message)
    for number, (side, message) in enumerate([(Side.LEADER, test_peer.HELLO), *CASES])
}
REPLICA = {name(n, message): message for n, message in enumerate(test_forwarding.MESSAGES)}
VOTER_SETS = {"joint": CHANGED, "final": CHANGED.leave().at(0x200000006), "plain": VoterSet.of([1])}


def written():
    """Every kind of message, as this release writes it."""
    return {
        **{f"link {key}": encode_message(message) for key, (_, message) in LINK.items()},
        **{f"replica {key}": forwarding.encode(message) for key, message in REPLICA.items()},
        **{f"voter set {key}": voters.encode() for key, voters in VOTER_SETS.items()},
        "login": encode_message(test_peer.LOGIN),
        "votes hello": encode_message(VotesHello(*attrs.astuple(test_peer.HELLO))),
        "vote on a link": encode_message(Vote(b"vote")),
        "vote": encode_notification(test_peer.NOTE),
        "signed vote": encode_notification(test_peer.NOTE, KEY),
    }


def read_golden():
    lines = GOLDEN.read_text(encoding="utf-8").splitlines()
    return {key: bytes.fromhex(value) for key, value in (line.split(": ") for line in lines)}


def test_older_members_can_read_every_message(rewrite):
    if rewrite:
        lines = [f"{key}: {data.hex()}\n" for key, data in written().items()]
        GOLDEN.write_text("".join(lines), encoding="utf-8")
    assert written() == read_golden()


@pytest.mark.parametrize("key", LINK)
def test_messages_of_older_members_are_read(key):
    side, message = LINK[key]
    connection = PeerConnection(side) if isinstance(message, Hello) else test_peer.opened(side)
    assert connection.receive_data(read_golden()[f"link {key}"]) == [message]


@pytest.mark.parametrize("key", REPLICA)
def test_messages_of_older_replicas_are_read(key):
    assert forwarding.decode(read_golden()[f"replica {key}"]) == REPLICA[key]


@pytest.mark.parametrize("key", VOTER_SETS)
def test_voter_sets_of_older_members_are_read(key):
    assert VoterSet.decode(read_golden()[f"voter set {key}"]) == VOTER_SETS[key]


def test_votes_of_older_members_are_read():
    golden = read_golden()
    assert decode_notification(golden["vote"]) == test_peer.NOTE
    assert decode_notification(golden["signed vote"], [KEY]) == test_peer.NOTE
