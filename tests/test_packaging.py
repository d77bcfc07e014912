"""zkpy as users install it.

From an sdist it has the compiled core, as tox installs it; from the URL of a git repository, on a
machine without a C compiler, the plain sources.  Both serve, and run the program of the README.
The package `zkpy-recipes` has no server, and works with either zkpy or Apache ZooKeeper.
"""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import venv
import zipfile
from pathlib import Path

import attrs
import pytest
import yaml

import zkpy
from tests.pages import commands, example
from tests.recipes.servers import NAMES, command_of, make_server
from tests.waiting import until
from zkpy.base.compiled import COMPILED
from zkpy.testing.realserver import HOST, RealServer, free_ports, opens_session

ROOT = Path(__file__).resolve().parent.parent
EXAMPLE = re.compile(r"^```python\n(.*?)^```$", re.DOTALL | re.MULTILINE)
NAMED_FILE = re.compile(r"^```\w+\n# ([\w.]+)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
"""A block of a page that begins with the name of its file."""
BUILD_INPUTS = ("setup.py", "setup.cfg", "pyproject.toml", "README.md", "LICENSE", ".gitattributes")
PACKAGES = ("zkpy", "zkpy/wire", "zkpy/recipes")
CLEAN = {
    key: value for key, value in os.environ.items() if not key.startswith(("PYTHON", "VIRTUAL_ENV"))
}

# Installing takes minutes where other programs keep the machine busy.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]


def run(*command, cwd, **variables):
    """What the command printed, errors included."""
    done = subprocess.run(
        [str(each) for each in command],
        cwd=cwd,
        env=CLEAN | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


@attrs.frozen
class Installation:
    python: Path
    site: Path

    def version(self, cwd):
        return run(self.python, "-m", "zkpy", "--version", cwd=cwd)


@pytest.fixture(scope="module")
def compiled():
    """That of this environment."""
    if not COMPILED:
        pytest.skip("these are the sources: scripts/test -e install")
    return Installation(Path(sys.executable), Path(sysconfig.get_path("purelib")))


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A repository with the files of this one as they are, committed or not."""
    copy = tmp_path_factory.mktemp("checkout")
    for name in BUILD_INPUTS:
        shutil.copy(ROOT / name, copy)
    leave_out = shutil.ignore_patterns("__pycache__")
    for name in ("wire", "recipes", "zkpy", "scripts"):
        shutil.copytree(ROOT / name, copy / name, symlinks=True, ignore=leave_out)
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@localhost")
    run(*git, "init", "-q", cwd=copy)
    run(*git, "add", ".", cwd=copy)
    run(*git, "commit", "-q", "-m", "a release", cwd=copy)
    return copy


@pytest.fixture(scope="module")
def plain(checkout, tmp_path_factory):
    """In a virtual environment without pip, which Debian packages apart."""
    directory = tmp_path_factory.mktemp("plain")
    venv.create(directory, with_pip=False)
    python = directory / "bin" / "python"
    install = (sys.executable, "-m", "uv", "pip", "install", "-v", "--python", python)
    printed = run(*install, f"git+file://{checkout}", cwd=directory, CC="no-such-compiler")
    (told,) = (line for line in printed.splitlines() if "no C compiler" in line)
    assert "no-such-compiler" in told
    (site,) = directory.glob("lib/python3.*/site-packages")
    return Installation(python, site)


@pytest.fixture(params=["compiled", "plain"])
def installed(request):
    return request.getfixturevalue(request.param)


def test_compiler_decides_what_is_installed(compiled, plain, tmp_path):
    assert "(compiled)" in compiled.version(tmp_path)
    assert "(plain Python)" in plain.version(tmp_path)


def test_a_wheel_installs_and_serves_where_there_is_no_compiler(tmp_path):
    wheel = os.environ.get("TOX_PACKAGE")
    if not COMPILED or not wheel:
        pytest.skip("tox builds the wheel: scripts/test -e install")
    venv.create(tmp_path, with_pip=False)
    python = tmp_path / "bin" / "python"
    bare = {"cwd": tmp_path, "PATH": str(python.parent), "CC": "no-such-compiler"}
    install = (sys.executable, "-m", "uv", "pip", "install", "--python", python)
    run(*install, "--only-binary=:all:", wheel, **bare)
    run(python, "-P", ROOT / "tests" / "wheel_serves.py", **bare)


def test_all_packages_and_the_licence_are_installed(installed):
    assert all((installed.site / name / "py.typed").is_file() for name in PACKAGES)
    assert not (installed.site / "tests").exists()
    (about,) = installed.site.glob("zkpy_server-*.dist-info")
    assert list(about.rglob("LICENSE"))


def test_server_runs_the_program_of_the_readme(installed, tmp_path):
    page = (ROOT / "README.md").read_text(encoding="utf-8")
    program = "\n".join(EXAMPLE.findall(page))
    command = ("env", "-u", "PYTHONPATH", str(installed.python.parent / "zkpy"), "serve")
    with RealServer(tmp_path, command) as server:
        moved = program.replace("127.0.0.1:2181", server.hosts)
        assert moved != program
        (tmp_path / "example.py").write_text(moved)
        printed = run(installed.python, "example.py", cwd=tmp_path)
    assert "now b'green'" in printed


@pytest.fixture(scope="module")
def small(checkout, tmp_path_factory):
    """`zkpy-recipes`, by the manual's lines: from a checkout, then with an extra from a git URL."""
    directory = tmp_path_factory.mktemp("small")
    venv.create(directory, with_pip=False)
    python = directory / "bin" / "python"
    url = {"https://git.example.com/zkpy": f"file://{checkout}"}
    lines = example("docs/guides/operations/install.md", "pip install ./scripts", url).splitlines()
    pip = f'pip() {{ {sys.executable} -m uv pip "$@" --python {python}; }}\n'
    run("bash", "-ec", pip + lines[0], cwd=checkout)
    (site,) = directory.glob("lib/python3.*/site-packages")
    names = sorted(each.name.split("-")[0] for each in site.glob("*.dist-info"))
    assert names == ["attrs", "greenlet", "kazoo", "zkpy_recipes"]
    run("bash", "-ec", f"{pip}pip uninstall zkpy-recipes\n{lines[1]}", cwd=directory)
    return Installation(python, site)


def test_the_small_package_has_all_recipes_and_no_server(small, tmp_path):
    def files(folder):
        found = (each for each in folder.rglob("*") if "__pycache__" not in each.parts)
        return sorted(each.relative_to(folder) for each in found)

    assert files(small.site / "zkpy/recipes") == files(ROOT / "recipes")
    assert not (small.site / "zkpy/server").exists()
    (about,) = small.site.glob(f"zkpy_recipes-{zkpy.__version__}.dist-info")
    assert "Tag: py3-none-any" in (about / "WHEEL").read_text()
    assert list(about.rglob("LICENSE"))
    program = (
        "import importlib, pkgutil, recipes.locks, zkpy.recipes.calls.httpx\n"
        "assert recipes.locks is zkpy.recipes.locks\n"
        "for each in pkgutil.iter_modules(zkpy.recipes.__path__, 'zkpy.recipes.'):\n"
        "    importlib.import_module(each.name)"
    )
    run(small.python, "-c", program, cwd=tmp_path)


@pytest.mark.parametrize("name", NAMES)
def test_the_small_package_runs_the_program_of_the_readme(name, small, tmp_path):
    if command_of(name) is None:
        pytest.skip("Apache ZooKeeper is missing: apt-get install maven")
    program = "\n".join(EXAMPLE.findall((ROOT / "README.md").read_text(encoding="utf-8")))
    assert "zkpy.recipes" in program
    with make_server(name, tmp_path) as server:
        moved = program.replace("127.0.0.1:2181", server.hosts)
        assert moved != program
        assert "now b'green'" in run(small.python, "-c", moved, cwd=tmp_path)


def test_examples_of_the_testing_page_pass_under_tox(checkout, tmp_path):
    page = (ROOT / "docs/guides/programs/testing.md").read_text(encoding="utf-8")
    files = dict(NAMED_FILE.findall(page))
    for name, text in files.items():
        (tmp_path / name).write_text(text.replace("/src/zkpy", str(checkout)))
    printed = run(sys.executable, "-m", "tox", cwd=tmp_path)
    tests = [name for name in files if name.startswith("test_")]
    assert f" {len(tests)} passed" in printed
    assert "(plain Python)" in run(tmp_path / ".tox/py/bin/zkpy", "--version", cwd=tmp_path)


@pytest.mark.usefixtures("plain")  # It leaves the wheel of the git URL in the cache of uv.
def test_the_lines_that_install_zkpy_lead_to_a_server_and_to_passing_tests(checkout, tmp_path):
    """The test follows the README, and then the testing page with its workflow for GitHub.
    uv stands in for pip, which is much slower, and nothing is compiled."""
    clone, tests = tmp_path / "clone", tmp_path / "tests"
    run("git", "clone", "-q", checkout, clone, cwd=tmp_path)
    pip = f'pip() {{ {sys.executable} -m uv pip "$@" --python "$VIRTUAL_ENV"; }}\n'
    (port,) = free_ports(1)
    changes = {
        "~": str(tmp_path),
        "python3 -m venv": f"{sys.executable} -m venv --without-pip",
        "zkpy serve": f"exec zkpy serve --port={port} -Dadmin.enableServer=false",
    }
    script = pip + example("README.md", "pip install .", changes)
    variables = CLEAN | {"ZKPY_NO_EXTENSIONS": "1"}
    with subprocess.Popen(["bash", "-ec", script], cwd=clone, env=variables) as server:
        try:
            until(lambda: server.poll() is not None or opens_session(port), 600)
        finally:
            server.terminate()
    assert server.returncode == 0
    assert (clone / "zkpy-data").is_dir()
    assert (tmp_path / "zkpy-env/bin/zkpy").exists()

    page = (ROOT / "docs/guides/programs/testing.md").read_text(encoding="utf-8")
    tests.mkdir()
    for name, text in NAMED_FILE.findall(page)[:2]:
        (tests / name).write_text(text)
    script = f"{pip}. {tmp_path}/zkpy-env/bin/activate\n"
    script += example("docs/guides/programs/testing.md", "pytest /src", {"/src/zkpy": str(clone)})
    url = {"https://git.example.com/zkpy": f"file://{checkout}"}
    workflow = yaml.safe_load(example("docs/guides/programs/testing.md", "runs-on", url))
    script += "\n".join(step.get("run", "") for step in workflow["jobs"]["test"]["steps"])
    assert " 1 passed" in run("bash", "-ec", script, cwd=tests)


def test_the_first_start_of_the_readme_serves_in_a_fresh_clone(checkout, tmp_path):
    """Git is told to write CRLF, and .venv is there without pip, as uv leaves it.  The environment
    `user` of tox begins without a .venv.  Nothing compiles in the background."""
    clone = tmp_path / "clone"
    run("git", "clone", "-q", "-c", "core.autocrlf=true", checkout, clone, cwd=tmp_path)
    venv.create(clone / ".venv", with_pip=False)
    (port,) = free_ports(1)
    serve, test = commands("README.md", "scripts/test")
    assert "the quick tier" in run(*test, "--help", cwd=clone)
    command = [*serve, f"--port={port}", "-Dadmin.enableServer=false"]
    with subprocess.Popen(command, cwd=clone, env=CLEAN | {"ZKPY_NO_EXTENSIONS": "1"}) as server:
        try:
            until(lambda: server.poll() is not None or opens_session(port), 600)
            run(".venv/bin/zkpy", "status", f"{HOST}:{port}", cwd=clone)
        finally:
            server.terminate()
    assert server.returncode == 0
    assert (clone / "data").is_dir()


def test_a_clone_without_links_names_the_remedy(checkout, tmp_path):
    run("git", "clone", "-q", "-c", "core.symlinks=false", checkout, ".", cwd=tmp_path)
    for command in (["scripts/serve"], ["scripts/test"], [sys.executable, "setup.py", "egg_info"]):
        done = subprocess.run(command, cwd=tmp_path, env=CLEAN, capture_output=True, text=True)
        assert done.returncode == 1
        (line,) = done.stderr.splitlines()
        assert "git clone -c core.symlinks=true" in line


@pytest.mark.skipif(not COMPILED, reason="it needs a C compiler: scripts/test -e install")
@pytest.mark.parametrize(
    ("compiler", "source", "reason"),
    [
        ('cc -nostdinc "$@"', "x = 1", "cannot build a program that includes Python.h"),
        ('case "$*" in *base/zxid.c*) exit 1 ;; esac; cc "$@"', "x = 1", "compiler has failed"),
        ('cc "$@"', "x: str = 1", "mypyc has refused the sources"),
    ],
    ids=["no headers", "the last file fails", "mypyc fails"],
)
def test_a_failed_compilation_gives_plain_python(compiler, source, reason, tmp_path):
    """The core has two tiny modules here, which saves a minute."""
    for name in BUILD_INPUTS:
        shutil.copy(ROOT / name, tmp_path)
    for package in (*PACKAGES, "zkpy/base"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text('__version__ = "1"')
    for name in ("crc.py", "zxid.py"):
        (tmp_path / "zkpy/base" / name).write_text(source)
    program = tmp_path / "compiler"
    program.write_text(f"#!/bin/sh\n{compiler}\n")
    program.chmod(0o755)
    build = "from setuptools import build_meta; build_meta.build_wheel('dist')"
    printed = run(sys.executable, "-c", build, cwd=tmp_path, CC=str(program), MYPYC_OPT_LEVEL="0")
    (line,) = re.findall("zkpy: not compiled.*", printed)
    assert reason in line
    (wheel,) = tmp_path.glob("dist/*.whl")
    with zipfile.ZipFile(wheel) as files:
        assert "zkpy/base/zxid.py" in files.namelist()
        assert [name for name in files.namelist() if name.endswith(".so")] == []


def test_a_project_with_both_packages_keeps_the_recipes_without_the_server(checkout, tmp_path):
    url = {"https://git.example.com/zkpy": f"file://{checkout}"}
    project = example("docs/guides/operations/install.md", "[dependency-groups]", url)
    (tmp_path / "pyproject.toml").write_text(project)
    sync = (sys.executable, "-m", "uv", "sync", "--python", sys.executable)
    for option in ("--dev", "--no-dev", "--dev"):
        run(*sync, option, cwd=tmp_path, ZKPY_NO_EXTENSIONS="1")
        run(".venv/bin/python", "-c", "import zkpy.recipes.locks", cwd=tmp_path)
        assert (tmp_path / ".venv/bin/zkpy").exists() == (option == "--dev")
    assert zkpy.__version__ in run(".venv/bin/zkpy", "--version", cwd=tmp_path)
