"""The markers `served` and `ensemble`, which a test gets from what its code uses.

The search begins at the test and its fixtures, and follows the global names in their code through
the functions and classes of `tests`.  A test that starts several members by other means than those
in `STARTERS` needs `@pytest.mark.ensemble`.
"""

import functools
import inspect

STARTERS = {
    "zkpy.testing.ensemble.Ensemble": "ensemble",
    "zkpy.testing.plugin._zookeeper_servers": "ensemble",
    "zkpy.testing.realserver.RealEnsemble": "ensemble",
    "tests.faults.cluster.Cluster": "ensemble",
    "tests.server.etcd.members.Cluster": "ensemble",
    "tests.server.processes.Group": "ensemble",
    "zkpy.embedded.process.spawn": "served",
    "zkpy.embedded.server.EmbeddedServer": "served",
    "zkpy.testing.plugin._zookeeper_server": "served",
    "zkpy.testing.realserver.RealServer": "served",
    "zkpy.testing.server.Server": "served",
    "asyncio.subprocess.create_subprocess_exec": "served",
    "subprocess.Popen": "served",
    "subprocess.check_output": "served",
    "subprocess.run": "served",
}


def add_markers(item):
    fixtures = item._fixtureinfo.name2fixturedefs.values()
    for function in (item.function, *(each[-1].func for each in fixtures)):
        for name in find_markers(function):
            item.add_marker(name)
    if item.get_closest_marker("ensemble"):
        item.add_marker("served")


@functools.cache
def find_markers(function):
    seen, waiting, found = set(), [function], set()
    while waiting:
        each = inspect.unwrap(waiting.pop())
        name = f"{each.__module__}.{each.__qualname__}"
        if name in STARTERS:
            found.add(STARTERS[name])
        elif each not in seen and name.startswith("tests."):
            seen.add(each)
            waiting += list_used(each)
    return sorted(found)


@functools.cache
def list_used(user):
    """The functions and classes that a function names, or the bases and methods of a class."""
    if inspect.isclass(user):
        values = [*user.__bases__, *vars(user).values()]
    else:
        names = list_names(user.__code__)
        values = [user.__globals__.get(name) for name in names]
        modules = list(filter(inspect.ismodule, values))
        values += [vars(module).get(name) for module in modules for name in names]
    return [each for each in values if inspect.isfunction(each) or inspect.isclass(each)]


def list_names(code):
    inner = filter(inspect.iscode, code.co_consts)
    return [*code.co_names, *(name for each in inner for name in list_names(each))]
