"""Explore scenarios, and print each bound as it is done.  A violation is printed as a trace."""

import argparse
import sys
from contextlib import nullcontext

from tests.explorer.scenarios import SCENARIOS, find_scenario
from tests.explorer.search import deepen, explore
from tests.explorer.traces import trace_of
from tests.simulator.script import ScriptError
from zkpy.simulator.mutants import MUTANTS, planted


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="python -m tests.explorer", description=__doc__)
    parser.add_argument("scenarios", nargs="*", help=f"default: all of {', '.join(SCENARIOS)}")
    parser.add_argument(
        "--script",
        help='commands, such as "write, kill 3", in place of those of the scenarios; '
        "without a scenario, they run on the three voters of new-leader",
    )
    bounds = parser.add_mutually_exclusive_group()
    bounds.add_argument("--departures", type=int, default=1, help="the bound; default 1")
    bounds.add_argument("--minutes", type=float, help="raise the bound until this time is up")
    parser.add_argument("--mutant", choices=MUTANTS, help="put an old bug back")
    options = parser.parse_args(arguments)
    names, status = options.scenarios or SCENARIOS, 0
    if options.script is not None:
        script = " ".join(options.script.split())
        names = [f"{name}: {script}" for name in options.scenarios or ["new-leader"]]
    try:
        for name in names:
            find_scenario(name)
    except ScriptError as error:
        parser.error(str(error))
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
