"""The long proof, section by section, and its scorecard.

Each section takes a share of the time and gives rows: the name of a figure, its target, the result,
and whether it is good. The scorecard is printed, and saved as scorecard.txt and scorecard.json; a
section that fails half-way is a row of its own. A row whose programs are missing is marked as not
checked. Exit code 0: no row is bad, and at least one is good. Ctrl-C ends the running section and
prints the rows so far.

Seeds are drawn from the clock unless `--first` names one, so that each run sees new ones; a
violation is printed with the command that replays it.
"""
