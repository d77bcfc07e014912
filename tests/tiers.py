"""The part of the suite that a test belongs to, by its path and its markers.

`pytest --part NAME` runs one part.  Each test is in exactly one, and tests/test_tiers.py checks
that an environment of tox runs each part.
"""

PARTS = (
    # The first row that fits decides: (part, beginnings of paths, marker).
    ("sweeps", "", "sweep"),
    ("install", ("tests/test_packaging.py", "tests/test_containers.py"), None),
    ("programs", "tests/programs/", None),
    ("kerberos", "tests/kerberos/", None),
    ("console", "tests/console/test_browser", None),
    ("ensembles", "", "ensemble"),
    ("recipes", "tests/recipes/", None),
    ("servers", "", "served"),
    ("core", "", None),
)
NAMES = [row[0] for row in PARTS]


def part_of(test_id, markers):
    return next(
        part
        for part, paths, marker in PARTS
        if test_id.startswith(paths) and (marker is None or marker in markers)
    )
