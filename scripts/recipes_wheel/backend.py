"""Builds `zkpy-recipes`: the part of `zkpy-server` that a client needs, in pure Python.

pip calls the two functions `build_...` (PEP 517).  They copy that part into a temporary project for
setuptools.  The version and all requirements come from the repository's setup.cfg.
"""

import configparser
import contextlib
import os
import re
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from setuptools import build_meta

ROOT: Final = Path(__file__).resolve().parents[2]
FOLDERS: Final = {"zkpy/recipes": "recipes", "zkpy/formats": "zkpy/formats"}
FILES: Final = {
    **{
        each: each for each in ("LICENSE", "zkpy/__init__.py", "zkpy/old_names.py", "zkpy/py.typed")
    },
    "recipes.py": "recipes/__init__.py",
}
"""The place in the package -> that in the repository."""
REQUIRED: Final = ("attrs", "greenlet", "kazoo")
EXTRAS: Final = ("aiohttp", "dubbo", "httpx", "requests", "telemetry")


def build_wheel(
    wheel_directory: str, config_settings: object = None, metadata_directory: object = None
) -> str:
    return build(build_meta.build_wheel, wheel_directory, config_settings)


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    return build(build_meta.build_sdist, sdist_directory, config_settings)


def build(hook: Callable[[str, object], str], target: str, settings: object) -> str:
    target = os.path.abspath(target)
    with tempfile.TemporaryDirectory() as project, contextlib.chdir(project):
        for place, source in FOLDERS.items():
            shutil.copytree(ROOT / source, place, ignore=shutil.ignore_patterns("__pycache__"))
        for place, source in FILES.items():
            shutil.copy(ROOT / source, place)
        Path("pyproject.toml").write_text('[build-system]\nrequires = ["setuptools>=70.1"]\n')
        with open("setup.cfg", "w", encoding="utf-8") as file:
            describe().write(file)
        return hook(target, settings)


def describe() -> configparser.ConfigParser:
    whole, part = configparser.ConfigParser(), configparser.ConfigParser()
    whole.read(ROOT / "setup.cfg", encoding="utf-8")
    part["metadata"] = {
        "name": "zkpy-recipes",
        "description": "Locks, elections, queues and more on kazoo, for zkpy and Apache ZooKeeper",
        **{key: whole["metadata"][key] for key in ("version", "license")},
        "classifiers": whole["metadata"]["classifiers"].replace("POSIX", "OS Independent"),
    }
    requirements = whole["options"]["install_requires"].splitlines()
    needed = [each for each in requirements if re.split(r"[^\w-]", each)[0] in REQUIRED]
    part["options"] = {**whole["options"], "install_requires": "\n".join(["", *needed])}
    part["options.package_data"] = whole["options.package_data"]
    part["options.extras_require"] = {
        each: whole["options.extras_require"][each] for each in EXTRAS
    }
    return part
