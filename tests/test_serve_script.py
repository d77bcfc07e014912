"""Which core scripts/serve runs: the compiled one if it was made from exactly these sources.

The checkout is a small copy, and its Python a script that prints how it was called.
"""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.waiting import until

ROOT = Path(__file__).resolve().parent.parent
SHELL = '. "$ROOT/scripts/lib.sh"; '
FAKE_PYTHON = f"""#!/bin/sh
case $1 in *while_running.py) [ -z "$SERVES" ] || exec "{sys.executable}" "$@"; exit ;; esac
echo "$0" "$@"
[ -z "$SERVES" ] || exec sleep 600
"""
FAKE_COMPILE = '#!/bin/sh\nsleep 600 &\necho $! "$TMPDIR" >"$ROOT/compiling"\nwait\n'


@pytest.fixture
def checkout(tmp_path):
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    for name in (
        "setup.py",
        "setup.cfg",
        "pyproject.toml",
        "wire/a.py",
        "zkpy/b.py",
        "recipes/c.py",
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("x = 1\n")
    write_program(tmp_path / "scripts/compile", FAKE_COMPILE)
    write_program(tmp_path / ".venv/bin/python", FAKE_PYTHON)
    (tmp_path / ".venv/installed-serve").write_text(shell(tmp_path, "requirements"))
    return tmp_path


def write_program(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def shell(checkout, script):
    return call(checkout, "sh", "-eu", "-c", SHELL + script).stdout


def call(checkout, *command, **variables):
    environment = {"PATH": os.environ["PATH"], "ROOT": str(checkout), **variables}
    return subprocess.run(
        command, env=environment, cwd=checkout, capture_output=True, text=True, check=True
    )


def serve(checkout, **variables):
    """The Python that ran, below .venv, and what was said."""
    done = call(checkout, "scripts/serve", "--port", "1", **variables)
    assert done.stdout.endswith(f"-m zkpy serve --data-dir {checkout}/data --port 1\n")
    return Path(done.stdout.split()[0]).relative_to(checkout / ".venv"), done.stderr


def compile_core(checkout):
    """Create the files that scripts/compile leaves, with a fake Python."""
    place = Path(shell(checkout, 'find_compiled || echo "$COMPILED"').strip())
    write_program(place / "bin/python", FAKE_PYTHON)
    (place / "complete").touch()
    return place.relative_to(checkout / ".venv") / "bin/python"


SOURCES = Path("bin/python")


def test_first_start_runs_the_sources_and_compiles_for_the_next(checkout):
    ran, said = serve(checkout)
    assert ran == SOURCES
    assert said == "serve: running the Python sources, and compiling them for the next start\n"


def is_running(pid):
    """A process that has ended may stay a zombie, if nothing reaps orphans."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@pytest.mark.parametrize(
    ("send", "number"), [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGKILL)]
)
def test_the_compilation_ends_with_the_server(checkout, send, number):
    environment = {"PATH": os.environ["PATH"], "ROOT": str(checkout), "SERVES": "1"}
    mark = checkout / "compiling"
    with subprocess.Popen([checkout / "scripts/serve"], env=environment, process_group=0) as server:
        try:
            until(lambda: mark.exists() and mark.read_text().endswith("\n"))
            compiler, scratch = mark.read_text().split()
            assert is_running(compiler) and os.path.isdir(scratch)
        finally:
            send(server.pid, number)
    until(lambda: not is_running(compiler) and not os.path.exists(scratch))


def test_later_start_runs_the_compiled_core(checkout):
    compiled = compile_core(checkout)
    assert serve(checkout) == (compiled, "")


def test_unfinished_build_never_runs(checkout):
    compiled = compile_core(checkout)
    (checkout / ".venv" / compiled.parent.parent / "complete").unlink()
    assert serve(checkout)[0] == SOURCES


def test_build_is_kept_while_a_server_runs_from_it(checkout):
    build = (checkout / ".venv" / compile_core(checkout)).parent.parent
    serve(checkout)
    serve(checkout)
    (ended,) = build.glob("pid-*")
    assert shell(checkout, f"is_used {build} || echo unused") == "unused\n"
    assert not ended.exists()
    (build / f"pid-{os.getpid()}").touch()
    assert shell(checkout, f"is_used {build} && echo used") == "used\n"


@pytest.mark.parametrize("change", ["edit", "add", "remove", "rename"])
def test_changed_sources_never_run_an_older_build(checkout, change):
    compiled = compile_core(checkout)
    source = checkout / "zkpy/b.py"
    before = source.stat()
    if change == "edit":  # neither size nor time tells
        source.write_text("x = 2\n")
        os.utime(source, ns=(before.st_atime_ns, before.st_mtime_ns))
    elif change == "add":
        (checkout / "zkpy/a new file.py").touch()
    elif change == "remove":
        source.unlink()
    else:
        source.rename(checkout / "zkpy/d.py")
    assert serve(checkout)[0] == SOURCES
    shutil.rmtree(checkout / "zkpy")
    (checkout / "zkpy").mkdir()
    (checkout / "zkpy/b.py").write_text("x = 1\n")
    (checkout / "zkpy/b.pyc").touch()
    assert serve(checkout)[0] == compiled


def test_failed_build_is_not_tried_again_at_each_start(checkout):
    place = shell(checkout, 'find_compiled || echo "$COMPILED"')
    (checkout / ".venv/compiled").mkdir()
    (checkout / ".venv/compiled/failed").write_text(f"{place}there is no C compiler (cc)\n")
    ran, said = serve(checkout)
    assert ran == SOURCES
    assert "there is no C compiler (cc); scripts/compile tries again" in said
    assert "compiling them" not in said


def test_plain_sources_on_request(checkout):
    compile_core(checkout)
    assert serve(checkout, ZKPY_NO_EXTENSIONS="1") == (SOURCES, "")


def test_the_command_runs_the_same_core(checkout):
    shell(checkout, "lead_to_compiled")
    command = checkout / ".venv/bin/zkpy"

    def run(**variables):
        called = call(checkout, command, "status", "a b", **variables).stdout
        assert called.endswith(" -P -m zkpy status a b\n")
        return Path(called.split()[0]).relative_to(checkout / ".venv")

    assert run() == SOURCES
    compiled = compile_core(checkout)
    assert run() == compiled
    assert run(ZKPY_NO_EXTENSIONS="1") == SOURCES


def test_checkout_that_cannot_be_written_says_so(checkout):
    shutil.rmtree(checkout / ".venv")
    (checkout / ".venv").touch()  # root writes to any directory, but not below a file
    with pytest.raises(subprocess.CalledProcessError) as ended:
        serve(checkout)
    assert f"cannot write to {checkout}/.venv" in ended.value.stderr
