"""Which tests run when.

Each test is in one *part* of the suite, by its path and its markers.  `pytest --part NAME` runs a
part, and tests/test_tiers.py checks that an environment of tox runs each.  The *quick tier*,
`scripts/test` without arguments, is a selection from the parts.
"""

COMPUTING = tuple(
    f"tests/{name}/"
    for name in (
        "base config consul etcd explorer offline replica simulator start state storage wire zab"
    ).split()
)
"""The tests in these folders use no real timer, so they may wait for a processor."""

PARTS = (
    # (part, beginnings of paths, marker).  The first row that fits decides.
    ("sweeps", "", "sweep"),
    (
        "install",
        ("tests/test_packaging.py", "tests/test_wheels.py", "tests/test_containers.py"),
        None,
    ),
    ("programs", "tests/programs/", None),
    ("kerberos", "tests/kerberos/", None),
    ("console", "tests/console/test_browser", None),
    ("ensembles", "", "ensemble"),
    ("hosts", "tests/hosts/", None),
    ("recipes", "tests/recipes/", None),
    ("servers", "", "served"),
    ("core", COMPUTING, "patches"),
    ("simulator", "tests/simulator/", None),
    ("core", COMPUTING, None),
    ("servers", "", None),
)
NAMES = sorted({row[0] for row in PARTS})


def part_of(test_id, markers):
    return next(
        part
        for part, paths, marker in PARTS
        if test_id.startswith(paths) and (marker is None or marker in markers)
    )


def below_tests(names):
    return [f"tests/{name}" for name in names.split()]


QUICK = {
    # A job -> its paths.  The long jobs come first, so that none runs alone at the end.
    "simulator": below_tests(
        "simulator/test_seeds.py simulator/test_scripts.py simulator/test_failover.py "
        "simulator/test_kept_clients.py simulator/test_kept_clients_in_trouble.py "
        "simulator/test_holders.py simulator/test_sessions.py simulator/test_session_leases.py"
    ),
    "replica": below_tests("replica zab"),
    "recipes": below_tests(
        "recipes/locks/test_lock.py recipes/config/test_publisher.py recipes/test_barriers.py "
        "recipes/test_counter.py recipes/test_election.py"
    ),
    "storage": below_tests("storage state start offline"),
    "protocols": below_tests("base config consul etcd wire"),
    "server": below_tests("server/test_basics.py server/consul/test_catalog_keys.py"),
    "structure": below_tests("test_architecture.py test_import_cycles.py test_tiers.py"),
}
NOT_QUICK = "not slow and not ensemble and not sweep"
"""The markers that the quick tier leaves out of these paths."""
LEFT_OUT = """\
The quick tier leaves out real ensembles, the compiled core, other versions of Python, installation,
the manual's examples, comparisons with ZooKeeper, etcd and Consul, and most tests of the server's
ports, the commands, the recipes and the simulator.  `scripts/test --all` runs them too."""
