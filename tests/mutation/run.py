"""Chooses the mutants, has the tests run in a mutated copy, and reports the survivors."""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from tests import tiers
from tests.mutation import __doc__ as about
from tests.mutation import probes
from tests.mutation.areas import AREAS
from tests.mutation.mutants import PROBES, instrument

ROOT = Path(__file__).resolve().parents[2]
OUT = ROOT / "prove" / "mutation"
COPIED = ("zkpy", "wire", "recipes", "tests", "scripts", "docs", "README.md", "setup.cfg")
SOURCES = ("zkpy/*.py", "wire/*.py", "recipes/*.py")
SECONDS = 20
"""A mutant counts as a survivor when it has passed tests that take this long together."""
PATIENCE = 15
"""A mutant hangs if a test takes four times as long with it, and this many seconds more."""
UNCOVERED = "has changes outside the areas of tests/mutation/areas.py"
NO_MUTANTS = "the chosen lines have no mutant that a test could kill"


@dataclass
class Score:
    area: str
    killed: int = 0
    equivalent: int = 0
    survivors: list[str] = field(default_factory=list)

    @property
    def total(self):
        return self.killed + len(self.survivors)

    @property
    def share(self):
        return self.killed / self.total

    def __str__(self):
        killed = f"{self.killed} of {self.total} killed ({self.share:.1%})"
        return f"{killed}; {self.equivalent} equivalent"


@dataclass
class Choice:
    """Which mutants to try, and how."""

    paths: list[str] = field(default_factory=list)
    diff: str | None = None
    survivors: bool = False
    tests: list[str] = field(default_factory=list)
    seconds: float = SECONDS
    patience: float = PATIENCE
    jobs: int = os.cpu_count() or 1
    out: Path = OUT


def main():
    parser = argparse.ArgumentParser(
        "python -m tests.mutation",
        description=about,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        argument_default=argparse.SUPPRESS,
    )
    names = ", ".join(area.name for area in AREAS)
    parser.add_argument("paths", nargs="*", help=f"folders, files, or the areas {names}")
    parser.add_argument("--diff", metavar="COMMIT", help="only lines that differ from the commit")
    parser.add_argument("--survivors", action="store_true", help="skip what a run has killed")
    parser.add_argument("--tests", nargs="+", metavar="PATH", help="not the tests of the area")
    parser.add_argument("--seconds", type=float, help=f"of tests for a mutant; default {SECONDS}")
    parser.add_argument("--patience", type=float, help=f"seconds of a hang; default {PATIENCE}")
    parser.add_argument("--jobs", type=int, help="mutants at once")
    parser.add_argument("--out", type=Path, help="directory for results; default prove/mutation")
    choice = Choice(**vars(parser.parse_args()))
    try:
        for path in find_uncovered(choice):
            print(f"not checked: {path} {UNCOVERED}")
        scores = mutate(choice)
    except ValueError as error:
        parser.error(str(error))
    if not scores:
        return f"nothing was checked: {NO_MUTANTS}"
    return any(score.survivors for score in scores)


def mutate(choice, areas=AREAS, root=ROOT):
    """Return the score of each area in which a mutant was tried."""
    for path in choice.paths:
        if not any(list_files(area, [path], root) for area in areas):
            raise ValueError(f"{path} is in no area of tests/mutation/areas.py")
    chosen = [(area, list_files(area, choice.paths, root)) for area in areas]
    scores = [judge(area, files, choice, root) for area, files in chosen if files]
    return [score for score in scores if score.total]


def find_uncovered(choice, areas=AREAS, root=ROOT):
    """The changed source files that lie in no area, or whose changed guards lie in none."""
    if choice.diff is None:
        return []
    covered = {}
    for area in areas:
        for path, functions in list_files(area, [], root).items():
            covered.setdefault((root / path).resolve(), []).extend(functions)
    changed = ask_git(root, "diff", "--name-only", "--diff-filter=d", choice.diff, "--", *SOURCES)
    changed += ask_git(root, "ls-files", "--others", "--exclude-standard", "--", *SOURCES)
    uncovered = []
    for path in sorted(changed.splitlines()):
        functions = covered.get((root / path).resolve())
        if functions is None:
            uncovered.append(path)
        elif functions:
            lines = find_changed_lines(choice.diff, root / path)
            _, mutants = instrument((root / path).read_text(), path, 0)
            if any(mutant.line in lines and mutant.function not in functions for mutant in mutants):
                uncovered.append(path)
    return uncovered


def list_files(area, paths, root):
    """The area's files below the paths, each with its chosen functions."""
    found = {}
    for path, functions in area.list_code():
        for file in sorted((root / path).rglob("*.py")) or [root / path]:
            below = any(file.resolve().is_relative_to((root / each).resolve()) for each in paths)
            if below or not paths or area.name in paths:
                found.setdefault(str(file.relative_to(root)), []).extend(functions)
    return found


def ask_git(folder, *arguments):
    command = ["git", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(f"git {arguments[0]} failed: {done.stderr.strip()}")
    return done.stdout


def find_changed_lines(commit, path):
    if ask_git(path.parent, "ls-files", "--others", "--", path.name):  # git does not know the file
        return set(range(1, len(path.read_text().splitlines()) + 1))
    diff = ask_git(path.parent, "diff", "-U0", commit, "--", path.name)
    hunks = re.findall(r"^@@ \S+ \+(\d+)(?:,(\d+))?", diff, re.MULTILINE)
    return {int(first) + n for first, count in hunks for n in range(int(count or 1))}


def judge(area, files, choice, root):
    """Try the mutants of an area, and add the verdicts to those that earlier runs have saved."""
    sources, mutants, count = {}, [], 0
    for path, functions in files.items():
        sources[path], found = instrument((root / path).read_text(), path, count)
        count += len(found)
        if stale := set(functions) - {each.function for each in found}:
            raise ValueError(f"{path} has no function with a guard named {min(stale)}")
        lines = choice.diff and find_changed_lines(choice.diff, root / path)
        found = [each for each in found if lines is None or each.line in lines]
        mutants += [each for each in found if not functions or each.function in functions]
    saved = choice.out / f"{area.name}.json"
    verdicts = json.loads(saved.read_text()) if saved.exists() else {}
    equivalents = area.read_equivalents()
    settled = {name for name, each in verdicts.items() if choice.survivors and "killer" in each}
    waiting = {each.number: each for each in mutants if each.name not in settled}
    waiting = {number: each for number, each in waiting.items() if each.name not in equivalents}
    for result in run_trials(
        sources, waiting, count, choice.tests or area.tests.split(), choice, root
    ):
        mutant = waiting[result["number"]]
        verdict = read_verdict(mutant, result)
        if not choice.tests or tells_more(verdict, verdicts.get(mutant.name), result["mark"]):
            verdicts[mutant.name] = verdict
    choice.out.mkdir(parents=True, exist_ok=True)
    saved.write_text(json.dumps(verdicts, indent=0))
    return report(area, mutants, verdicts, equivalents)


def tells_more(verdict, before, mark):
    """Whether the verdict of some chosen tests replaces that of an earlier run."""
    if "killer" in verdict or before is None:
        return True
    return "killer" not in before and bool(mark) and bool(verdict or mark & probes.VOID)


def read_verdict(mutant, result):
    """A survivor's verdict says why it lives.  A mutant that fits no value has an empty verdict."""
    if result["killer"]:
        return {"killer": result["killer"], "hangs": result["hangs"]}
    if result["of"]:
        return {"why": f"{result['tried']} of {result['of']} tests that it changes were run"}
    if not result["mark"] & probes.APPLIES:
        return {} if mutant.needs_values or result["mark"] else {"why": "no test reaches it"}
    is_optional = mutant.change.partition(" gets ")[2].startswith("None")
    return {} if is_optional else {"why": "it changes no value in any test"}


def run_trials(sources, mutants, count, tests, choice, root):
    """Yield the result for each mutant.  Ctrl-C keeps the results so far."""
    if not mutants:
        return
    with tempfile.TemporaryDirectory(prefix="zm", ignore_cleanup_errors=True) as work:
        copy = make_copy(root, Path(work) / "copy", sources)
        order = {
            "functions": {number: f"{m.path} {m.function}" for number, m in mutants.items()},
            "count": count,
            "tests": tests,
            "computing": tiers.COMPUTING,
            "seconds": choice.seconds,
            "patience": choice.patience,
            "jobs": choice.jobs,
        }
        (copy.parent / "order.json").write_text(json.dumps(order))
        (results := copy.parent / "results.jsonl").touch()
        command = [sys.executable, "-m", "pytest", "-qqs", "-p", "tests.mutation.trials", *tests]
        environment = {**os.environ, "PYTHONPATH": str(copy)}
        try:
            subprocess.run([*command, "-m", "not sweep"], cwd=copy, env=environment, check=True)
        except KeyboardInterrupt:
            print("interrupted")
        for result in map(json.loads, results.read_text().splitlines()):
            if "unused" in result:
                print(f"not used, as it fails without a mutant: {result['unused']}")
            else:
                yield result


def make_copy(root, copy, sources):
    copy.mkdir()
    for name in COPIED:
        if (root / name).is_dir():
            skipped = shutil.ignore_patterns("*.so", "*pytest*.pyc")
            shutil.copytree(root / name, copy / name, symlinks=True, ignore=skipped)
        elif (root / name).exists():
            shutil.copy(root / name, copy)
    shutil.copy(probes.__file__, copy / f"{PROBES}.py")
    for path, source in sources.items():
        (copy / path).write_text(source)
    return copy


def report(area, mutants, verdicts, equivalents):
    score = Score(area.name)
    for mutant in mutants:
        verdict = verdicts.get(mutant.name, {"why": "it was not tried"})
        if mutant.name in equivalents:
            score.equivalent += 1
        elif "killer" in verdict:
            score.killed += 1
        elif verdict:
            score.survivors.append(mutant.name)
            print(f"line {mutant.line}: {mutant.name}   [{verdict['why']}]")
    if score.total:
        print(f"{area.name}: {score}", flush=True)
    return score
