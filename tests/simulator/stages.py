"""Parts that scenarios share: an ensemble that serves, and the checks at the end."""

from tests.simulator.script import Stage


def begin(*lines, **setup):
    stage = Stage()
    stage.play(" ".join(["start", *(f"{key}={value}" for key, value in setup.items())]))
    play(stage, "until leader", "until serving", *lines)
    return stage


def play(stage, *lines):
    return [printed for line in lines for printed in stage.play(line)]


def leader_of(stage):
    leader = stage.ensemble.leader()
    assert leader is not None
    return leader


def followers_of(stage):
    leader = leader_of(stage).sid
    return [sid for sid in stage.ensemble.setup.voters if sid != leader]


def run(stage, duration):
    stage.world.run_until(stage.world.now + duration)


def settle(stage):
    """Every member is up, all are equal, and a write commits."""
    for member in stage.ensemble.members.values():
        member.crash_in_batches = None
    play(stage, *(f"boot {member.sid}" for member in stage.ensemble.members.values()))
    printed = play(stage, "until leader", "until equal", "client z leader")
    assert printed[-1].startswith("z is connected"), printed
    printed = play(stage, "ask z create /settled", "run 1s", "until equal", "check")
    assert printed[-1] == "sound", printed
