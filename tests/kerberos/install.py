"""Install what the tests need.  Debian's packages come only with `scripts/test --install`.

`python -m tests.kerberos.install`: pip compiles gssapi and kerberos with MIT's library."""

import shutil
import subprocess
import sys

from tests import debian
from tests.kerberos.kdc import PACKAGES, install
from tests.pages import commands


def has_package(name):
    def find():
        return "ok installed" in subprocess.getoutput(f"dpkg --status {name}") or None

    return debian.install(name, find)


if __name__ == "__main__":
    apt, pip = commands("docs/guides/operations/authentication.md", "apt-get install")
    if install() and (all(map(has_package, apt[2:])) or shutil.which("krb5-config")):
        subprocess.run([sys.executable, "-m", "pip", *pip[1:], "-q", "kerberos>=1.3.1"], check=True)
    else:
        needed = " ".join([*PACKAGES, *apt[2:]])
        sys.stdout.write(f"Kerberos's tests are skipped without `apt-get install {needed}`\n")
