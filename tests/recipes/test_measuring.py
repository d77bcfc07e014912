"""The scripts whose figures docs/ cites still run.  Each measures something small here."""

import shlex
import subprocess
import sys

import pytest

COMMANDS = {
    "locks": "tests.recipes.figures --contenders 3 --rounds 1",
    "queue": "tests.recipes.figures --takers 2 --items 5 --rounds 1 --work 0",
    "costs": "tests.recipes.costs --rounds 1",
    "faults": "tests.recipes.baseline --only alone",
    "calls": "tests.recipes.calling --only 'all answer 503' --seconds 0.5 --rate 10",
    "choice": "tests.recipes.calling --choice",
    "kafka": "tests.recipes.kafka.figures --consumers 2 --partitions 4 --processes 1",
}


@pytest.mark.sweep
@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)
def test_script_measures(command):
    subprocess.run([sys.executable, "-m", *shlex.split(command)], check=True, timeout=300)
