"""Explore scenarios, and print each bound as it is done.  A violation is printed as a trace."""

import argparse
import sys
from contextlib import nullcontext

from tests.explorer.scenarios import SCENARIOS
from tests.explorer.search import deepen, explore
from tests.explorer.traces import trace_of
from zkpy.simulator.mutants import MUTANTS, planted


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.explorer", description=__doc__)
    parser.add_argument("scenarios", nargs="*", help=f"default: all of {', '.join(SCENARIOS)}")
    bounds = parser.add_mutually_exclusive_group()
    bounds.add_argument("--departures", type=int, default=1, help="the bound; default 1")
    bounds.add_argument("--minutes", type=float, help="raise the bound until this time is up")
    parser.add_argument("--mutant", choices=MUTANTS, help="put an old bug back")
    options = parser.parse_args()
    if unknown := [name for name in options.scenarios if name not in SCENARIOS]:
        parser.error(f"no such scenario: {', '.join(unknown)}; there are {', '.join(SCENARIOS)}")
    names, status = options.scenarios or SCENARIOS, 0
    if options.minutes is None:
        results = (each for name in names for each in explore(name, options.departures))
    else:
        results = deepen(names, options.minutes * 60)
    with planted(options.mutant) if options.mutant else nullcontext():
        for result in results:
            print(result, flush=True)
            if result.violation:
                print(f"\n{trace_of(result)}", flush=True)
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
