"""List the functions of the compiled core that take time: the content of zkpy/hot_functions.txt.

`setup.py` has the compiler optimise these, and no others.  CONTRIBUTING says when and how to renew
the list.  The arguments are files of Linux's `perf record`.  Run it with `python -P`,
which imports the installed zkpy, not the sources.
"""

import re
import subprocess
import sys
from collections import Counter
from importlib.util import find_spec
from typing import Final

CORE: Final = "zkpy__mypyc"
MADE: Final = re.compile(r"CPy(Def|Py)_\w+|\w+___\w+_dealloc")
"""Functions of the sources, their wrappers for calls from Python, and destructors."""
DENSITY: Final = 3
"""A function is listed if its share of the core's time in a recording is so many times its share of
the core's code.  The compiler's time grows with the code.  With 2 no load was faster, and
with 5 sessions took 5 % longer."""
STATIC: Final = ("__top_level__", "_setup", "_clear", "_clear_on_completion")
"""Functions that use what only their own C file knows stay there."""


def sizes() -> dict[str, int]:
    """The bytes of code of each function that mypyc has written, by its name in C."""
    rows = run("nm", "--print-size", "--defined-only", find_spec(CORE).origin)
    return {row[3]: int(row[1], 16) for row in rows if MADE.fullmatch(row[-1])}


def hot_in(recording: str, sizes: dict[str, int]) -> set[str]:
    rows = run("perf", "script", "-i", recording, "-F", "ip,sym,dso")
    samples = Counter(row[1] for row in rows if CORE in row[-1] and row[1] in sizes)
    per_byte = DENSITY * samples.total() / sum(sizes.values())
    return {name for name, count in samples.items() if count >= per_byte * sizes[name]}


def run(*command: str) -> list[list[str]]:
    said = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return [line.split() for line in said.splitlines()]


def main() -> None:
    known = sizes()
    names = {name for recording in sys.argv[1:] for name in hot_in(recording, known)}
    print("\n".join(sorted(name for name in names if not name.endswith(STATIC))))


if __name__ == "__main__":
    main()
