"""What a row of the table of writes works with, and the list of the recipes' public calls."""

import contextlib
import importlib
import inspect

from tests.reference.api import RECIPES, is_public
from zkpy.recipes.shared.wait import UnknownOutcomeError, Wait

ROWS = []
"""The function, the calls that it tests, and its rivals."""
RIVALS = {
    "undo": "reverts the write",
    "again": "makes a write of the same kind",
    "replace": "deletes the znode, and creates another at its path",
    "finish": "does the work that the write asks for",
}


def row(calls, rivals):
    """Add a function to the table.  Both arguments are names, separated by spaces."""
    assert set(rivals.split()) <= set(RIVALS)

    def add(function):
        ROWS.append((function, calls.split(), rivals.split()))
        return function

    return add


def public_calls():
    """Name -> function, for what the reference shows.  A method's form for tasks runs the same
    code, and is left out.  The package `calls` only speaks HTTP."""
    found = {}
    for recipe in set(RECIPES.split()) - {"calls"}:
        module = importlib.import_module(f"zkpy.recipes.{recipe}")
        for name in module.__all__:
            each = getattr(module, name)
            if inspect.isfunction(each):
                found[name] = each
            elif inspect.isclass(each):
                for method, function in inspect.getmembers(each, inspect.isfunction):
                    is_own = function.__module__.startswith("zkpy.") and is_public(name, method)
                    if is_own and not method.endswith("_async"):
                        found[f"{name}.{method}"] = function
    return found


class Scene:
    """One run of a row.  `mine` meets the fault, and `other` is the rival's client."""

    def __init__(self, run, rival):
        self._run, self.rival = run, rival
        self.exits = contextlib.ExitStack()
        """Ends the row's objects, before their clients."""
        self._calm = contextlib.ExitStack()
        self._calm.enter_context(run.without_faults())
        self.mine, self.other = run.client(timeout=20), run.safe_client(timeout=20)
        self.result = self.error = None
        self._unknown = ()
        self.has_struck = False
        self.requests = run._proxy.seen
        """The requests of the call.  For the rival, the last one is the one that met the fault."""

    def play(self, call, *, unknown=(UnknownOutcomeError,), refused=(), **rivals):
        """Make the call, which meets the fault.  `unknown` and `refused` are the errors that say
        that the write may have happened, and that it has not.  Any other error fails the test."""
        self._unknown = unknown

        def strike():
            self.has_struck = True
            rivals[self.rival]()

        self._run.meanwhile(strike)
        self._calm.close()
        try:
            self.result = call()
        except (*unknown, *refused) as why:
            self.error = why
        self.settle()
        self._calm.enter_context(self._run.without_faults())
        self.settle()

    def settle(self):
        """Wait for the answers of the requests that `mine` has sent in the background."""
        with Wait(self.mine) as wait:
            wait.persist(lambda: wait.result(self.mine.exists_async("/")))

    def check(self, times):
        """The rule: the write happened as often as the call has said."""
        if self.error is None:
            assert times == 1
        else:
            assert times in ((0, 1) if isinstance(self.error, self._unknown) else (0,)), self.error

    def data(self, path):
        return self.other.get(path)[0] if self.other.exists(path) else None

    def children(self, path):
        return self.other.get_children(path) if self.other.exists(path) else []

    def remove(self, path):
        """Delete a znode and its descendants, and return whether it existed."""
        existed = self.other.exists(path) is not None
        self.other.delete(path, recursive=True)
        return existed
