"""List the functions of the compiled core that take time: the content of zkpy/hot_functions.txt.

`setup.py` has the compiler optimise these, and no others.  CONTRIBUTING says when and how to renew
the list.  The arguments are files of Linux's `perf record -g`.  Run it with `python -P`,
which imports the installed zkpy, not the sources.
"""

import re
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable
from importlib.util import find_spec
from itertools import takewhile
from typing import Final

CORE: Final = "zkpy__mypyc"
MADE: Final = re.compile(r"CPy(Def|Py)_\w+|\w+___\w+_dealloc")
"""Functions of the sources, their wrappers for calls from Python, and destructors."""
DENSITY: Final = 6
"""A function is listed if its share of the core's time in a process is so many times its share of
the core's code.  The compiler's time grows with the code."""
SAMPLES_MIN: Final = 200
"""A process with fewer samples in the core, such as the benchmark itself, is left out."""
STATIC: Final = ("__top_level__", "_setup", "_clear", "_clear_on_completion")
"""Functions that use what only their own C file knows stay there."""


def sizes() -> dict[str, int]:
    """The bytes of code of each function that mypyc has written, by its name in C."""
    said = run("nm", "--print-size", "--defined-only", find_spec(CORE).origin)
    rows = [line.split() for line in said.splitlines()]
    return {row[3]: int(row[1], 16) for row in rows if MADE.fullmatch(row[-1])}


def samples_by_process(recording: str) -> Iterable[Counter[str]]:
    """Time in a helper of mypyc's counts for its caller, into which an optimiser would copy it."""
    found: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for sample in run("perf", "script", "-i", recording, "-F", "pid,ip,sym,dso").split("\n\n"):
        process, *frames = sample.split("\n")
        names = [frame.split()[1] for frame in takewhile(lambda each: CORE in each, frames)]
        found[process].update([name for name in names if MADE.fullmatch(name)][:1])
    return [samples for samples in found.values() if samples.total() >= SAMPLES_MIN]


def hot_in(samples: Counter[str], sizes: dict[str, int]) -> set[str]:
    per_byte = DENSITY * samples.total() / sum(sizes.values())
    return {name for name, count in samples.items() if count > max(2, per_byte * sizes[name])}


def run(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def main() -> None:
    known = sizes()
    processes = [samples for recording in sys.argv[1:] for samples in samples_by_process(recording)]
    names = {name for samples in processes for name in hot_in(samples, known)}
    print("\n".join(sorted(name for name in names if not name.endswith(STATIC))))


if __name__ == "__main__":
    main()
