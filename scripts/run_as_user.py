"""Run a command as a new user would: without root, in a fresh copy of the checkout.

    python scripts/run_as_user.py scripts/test

The copy lies in a temporary folder with a space in its name.  The variable PYTHON names the Python
that runs this script.  If root runs it, the command runs with the ids of the account `nobody`.
"""

import os
import pwd
import shutil
import stat
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PYTHON = Path(sys.executable).resolve()


def main(command: list[str]) -> int:
    # Other users may be unable to enter root's TMPDIR.
    with tempfile.TemporaryDirectory(prefix="zkpy-", dir="/tmp") as folder:
        home = Path(folder)
        checkout = home / "my checkout"
        copy_checkout(checkout)
        variables = os.environ | {"PYTHON": str(PYTHON)}
        variables.pop("TOX_ENV_DIR", None)  # pytest would keep its cache there.
        if os.geteuid() != 0:
            return subprocess.call(command, cwd=checkout, env=variables)
        variables |= {"HOME": folder, "TMPDIR": folder, "PATH": os.defpath}
        if not all(parent.stat().st_mode & stat.S_IXOTH for parent in PYTHON.parents):
            variables |= copy_python(home / "python")
        user = pwd.getpwnam("nobody")
        subprocess.run(["chown", "-Rh", user.pw_name, home], check=True)
        return subprocess.call(
            command,
            cwd=checkout,
            env=variables,
            user=user.pw_uid,
            group=user.pw_gid,
            extra_groups=[],
        )


def copy_checkout(target: Path) -> None:
    patterns = [line.strip("/") for line in (ROOT / ".gitignore").read_text().splitlines()]
    find_ignored = shutil.ignore_patterns(".git", *patterns)

    def leave_out(folder: str, names: list[str]) -> set[str]:
        if Path(folder) == ROOT:
            return find_ignored(folder, names)
        return {"__pycache__"}

    shutil.copytree(ROOT, target, symlinks=True, ignore=leave_out)


def copy_python(target: Path) -> dict[str, str]:
    """Copy a Python that lies in a private folder.  Returns the variables that select the copy."""
    prefix = Path(sys.base_prefix).resolve()
    shutil.copytree(prefix, target, symlinks=True, ignore=shutil.ignore_patterns("site-packages"))
    variables = {"PYTHON": str(target / PYTHON.relative_to(prefix))}
    if sysconfig.get_config_var("Py_ENABLE_SHARED"):
        variables["LD_LIBRARY_PATH"] = str(target / "lib")
    return variables


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
