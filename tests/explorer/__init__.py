"""Real `Zab` objects, driven through all schedules within a bound.  It is a check, not a proof.

    python -m tests.explorer --help

scenarios.py   what the ensemble is put through
search.py      all schedules of a scenario with up to N departures from the calm order
cluster.py     one state of the ensemble, its commands, the calm order and the departures
machine.py     one server with its disk, and what the simulator's invariants see of it
states.py      states as values, so that equal ones are merged and each step is computed once
traces.py      one schedule as a text script
"""
