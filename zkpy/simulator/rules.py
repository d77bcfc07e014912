"""What members promise each other (A), and when their disks have what (D).

The guarantees of docs/guarantees.md follow from these rules.  Comments, tests and reports of
violations call both by their names.

An entry of the log is durable on a member when it is synced to that member's disk.  It is committed
when it is durable on a quorum of the voters.
"""

from typing import Final

RULES: Final = {
    "A1": (
        "A member applies only what the leader of that epoch proposed, byte for byte, and "
        "nothing twice."
    ),
    "A2": (
        "The histories that any two members have applied are equal, or one is a prefix of the "
        "other."
    ),
    "A3": "When all faults are repaired, all members have applied the same history.",
    "A4": "The proposals of one leader are applied in order and without gaps.",
    "A5": "Epochs never decrease along a log.",
    "A6": (
        "Before a new leader proposes anything, it has every entry of earlier epochs that any "
        "member ever applies."
    ),
    "A7": "An epoch has at most one leader.",
    "A8": (
        "A member's epoch never decreases, nor does its promise to follow no earlier one, "
        "crashes included."
    ),
    "A9": (
        "A committed entry is on a quorum of disks, every later leader has it, and no member "
        "removes it."
    ),
    "A10": "Logs have no gaps and no duplicates; each entry names its predecessor.",
    "A11": (
        "A member applies an entry only when it is committed. Its own disk may still lack the "
        "entry, so a slow disk holds up no client; a member that crashes then gets it from the "
        "others before it serves again."
    ),
    "A12": (
        "The same zxid means the same state on all members: znodes, ACLs, Stats, sessions and "
        "keys. They compare a digest."
    ),
    "A13": (
        "Observers, voters without weight, unknown servers and duplicate messages never count "
        "towards a quorum."
    ),
    "A14": (
        "When a quorum is healthy and connected, it soon has a leader, accepts writes, and all "
        "members catch up."
    ),
    "A15": (
        "Servers whose files name the same members never become two ensembles, in whatever "
        "order they start, whichever of them has data, and whichever cannot be reached. This does "
        "not hold if an operator lets a seed serve alone, or empty servers found an ensemble after "
        "a majority has lost its disks."
    ),
    "A16": (
        "While a quorum can exchange bytes, a write commits within a time that follows from its "
        "size and the bandwidth, and without an election."
    ),
    "D1": "A member acknowledges an entry only when that entry and all before it are durable.",
    "D2": "A promise to a leader is durable before it is sent.",
    "D3": (
        "A member acknowledges the end of its synchronisation only when the entries that it "
        "received, and then the new epoch, are durable, in this order."
    ),
    "D4": (
        "The log is written and checked in batches. An incomplete last batch was left by a "
        "crash; none of it was acknowledged, and the start removes it. If a disk later damages "
        "the data of this batch, or zeroes the end of the log, that looks the same, and is the "
        "only damage that goes unnoticed."
    ),
    "D5": (
        "A damaged batch before a sound one, a gap, or a missing file is damage. Nothing is "
        "skipped or removed. The member serves no client and counts in no quorum until a leader "
        "that was elected without it has sent it everything. If that is impossible, the members "
        "wait and say so."
    ),
    "D6": (
        "After a disk error in the log or the metadata, the process ends: a sync that succeeds "
        "after a failed one proves nothing. Only if the disk is full (ENOSPC, EDQUOT) does the "
        "log wait for space, and then write the whole batch again."
    ),
    "D7": "After a file is created, renamed or deleted, its directory is synced.",
    "D8": (
        "A snapshot counts only when it is complete, checked and synced, and the durable log "
        "reaches it. An interrupted one leaves the old state intact."
    ),
    "D9": (
        "Old files are deleted only when enough sound snapshots remain, with the whole log "
        "since the oldest of them."
    ),
    "D10": (
        "An empty directory is not an empty history: a member that lost its data counts in no "
        "quorum until it has been sent everything."
    ),
    "D11": "Writes are refused before the disk is full.",
    "D12": (
        "A truncation of the log ends at exactly the right entry, and is durable before "
        "anything is written after it. Committed entries are never truncated."
    ),
    "D13": (
        "Everything on disk has a CRC-32, and every entry is chained to its predecessor. A "
        "leader refuses an entry that other members could not read before it proposes it."
    ),
}
