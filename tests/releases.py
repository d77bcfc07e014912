"""The earlier releases, whose source comes out of git's history."""

import shutil
import subprocess
from pathlib import Path

import pytest

RELEASES = ("067abe6", "e8a4141", "05ba7302", "c056f484", "2387c44d", "e56bc4b5", "6c4d85ce")
"""The commits or tags of all earlier releases, the oldest first."""
LAST_RELEASE = RELEASES[-1]
"""Its members and programs must work beside the present ones."""


def check_out(release, tmp_path_factory):
    """Return a folder with the source and the manual of a release, or skip the test."""
    if shutil.which("git") is None:
        pytest.skip(f"the source of {release} needs git")
    command = ["git", "archive", release, "zkpy", "wire", "recipes", "docs"]
    root = Path(__file__).parents[1]
    archive = subprocess.run(command, cwd=root, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"git's history has no {release}: {archive.stderr.decode().strip()}")
    source = tmp_path_factory.mktemp("older")
    subprocess.run(["tar", "x", "-C", source], input=archive.stdout, check=True)
    return source
