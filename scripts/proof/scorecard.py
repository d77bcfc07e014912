"""The scorecard: the rows of all sections, and the verdict."""

import argparse
import json
import os
import platform
import subprocess
import time
from typing import Any

import attrs

from scripts.proof.section import ROOT, Row


def is_well(card: dict[str, list[Row]]) -> bool:
    return {row.well for rows in card.values() for row in rows} - {None} == {True}


def publish(
    card: dict[str, list[Row]], options: argparse.Namespace, took: float, well: bool
) -> None:
    head = {
        "commit": find_commit(),
        "date": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime()),
        "python": platform.python_version(),
        "processors": os.cpu_count(),
        "hours": round(took / 3600, 3),
        "first_seed": options.first,
        "well": well,
    }
    rows = {name: [attrs.asdict(row) for row in rows] for name, rows in card.items()}
    text = show(head, card)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "scorecard.txt").write_text(text)
    whole = json.dumps({**head, "sections": rows}, indent=1) + "\n"
    (options.out / "scorecard.json").write_text(whole)
    print(text, end="")


def show(head: dict[str, Any], card: dict[str, list[Row]]) -> str:
    lines = [f"zkpy's scorecard: commit {head['commit']}, {head['date']} UTC"]
    lines.append(
        f"Python {head['python']}, {head['processors']} processors, {head['hours']} h, "
        f"seeds from {head['first_seed']}"
    )
    lines += ["", "| figure | target | this run | |", "| --- | --- | --- | --- |"]
    rows = [row for rows in card.values() for row in rows]
    marks = {None: "", True: "ok", False: "**NO**"}
    for row in rows:
        mark = "**not checked**" if row.is_unchecked else marks[row.well]
        lines.append(f"| {row.figure} | {row.target} | {row.value} | {mark} |")
    verdict = "passed" if head["well"] else "FAILED"
    if unchecked := [row.figure for row in rows if row.is_unchecked]:
        verdict += f"; not checked: {', '.join(unchecked)}"
    return "\n".join([*lines, "", verdict, ""])


def find_commit() -> str:
    """The commit, with a plus sign if the checkout has changes."""
    command = ["git", "-C", str(ROOT), "describe", "--always", "--abbrev=12", "--dirty=+"]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return "unknown"
