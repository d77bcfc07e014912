"""Each requirement has a wheel for the platforms in the manual, so users need no compiler.

uv resolves the requirements against the package index, and installs nothing.
"""

import configparser
import subprocess
import sys
import tomllib

import pytest

from tests.pages import ROOT

PLATFORMS = [
    f"{processor}-{system}"
    for processor in ("x86_64", "aarch64")
    for system in ("apple-darwin", "unknown-linux-gnu", "unknown-linux-musl")
]
pytestmark = [pytest.mark.slow, pytest.mark.parametrize("python", ["3.11", "3.15"])]


def assert_wheels_exist(requirements, platform, python):
    command = [sys.executable, "-m", "uv", "pip", "compile", "-", "--python", sys.executable]
    command += [f"--python-platform={platform}", f"--python-version={python}"]
    command += ["--only-binary=:all:", "--no-binary=pure-sasl"]  # which is pure Python
    done = subprocess.run(command, input="\n".join(requirements), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "kazoo==" in done.stdout


@pytest.mark.parametrize("platform", PLATFORMS)
def test_the_server_its_build_and_the_quick_tier_need_only_wheels(platform, python):
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg", encoding="utf-8")
    requirements = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    requirements += [setup["options"]["install_requires"], setup["options.extras_require"]["quick"]]
    assert_wheels_exist(requirements, platform, python)


def test_the_recipes_and_their_extras_need_only_wheels_on_windows(python):
    from scripts.recipes_wheel.backend import describe  # Other environments lack setuptools.

    setup = describe()
    extras = setup["options.extras_require"].values()
    assert_wheels_exist([setup["options"]["install_requires"], *extras], "windows", python)
