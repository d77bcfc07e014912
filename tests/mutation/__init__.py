"""Mutation tests of the safety code: does a test fail when a guard is taken out?

    python -m tests.mutation                 all areas of `areas.py`
    python -m tests.mutation zkpy/zab        one area, folder or file
    python -m tests.mutation --diff main     the lines that differ from a commit

A copy of the sources holds all mutants at once, each behind a switch (`mutants.py`, `probes.py`).
The tests first run with no switch on, and the probes note which mutants would have changed a value
in each test.  Only such a test can kill a mutant, so no other runs with it (`trials.py`).

mutmut and cosmic-ray do not fit: neither drops single clauses or fixes arguments, and neither can
tell which test reached a line inside a server's process.
"""
