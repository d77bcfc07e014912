"""Programs that tests need from Debian's packages."""

import fcntl
import os
import subprocess
import tempfile
from pathlib import Path

ASKED = "ZKPY_TESTS_INSTALL"
"""`scripts/test --install` sets this variable.  Without it, no test installs a package."""
STARTERS = ("invoke-rc.d", "deb-systemd-invoke")
"""Packages start their services with these."""


def install(package, find):
    """Return what `find` finds.  If that is None, and the caller has asked for it, install the
    package first.  Its services are not started."""
    found = find()
    if found is not None or not os.environ.get(ASKED):
        return found
    # Environments of tox run side by side, and apt-get refuses to run twice.
    with (Path(tempfile.gettempdir()) / "zkpy-apt-get.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if find() is None:
            print(f"installing Debian's package {package}", flush=True)
            _install(package)
    return find()


def _install(package):
    with tempfile.TemporaryDirectory() as idle:
        for name in STARTERS:
            (Path(idle) / name).symlink_to("/bin/true")
        path = f"DPkg::Path={idle}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        command = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=120", "-o", path]
        install = ["install", "-y", "--no-install-recommends", package]
        # The list of packages may be missing or old.
        for arguments in (install, ["update"], install):
            done = subprocess.run(
                [*command, *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
            if arguments is install and done.returncode == 0:
                return
