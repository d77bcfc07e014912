"""One schedule of the explorer as a script in the form of `tests/simulator/script.py`.

    explore NAME     begin a scenario; a colon and another script may follow
    calm [N]         N steps in the calm order, or all that are left
    any departure    see `cluster.py`

The output has a line for each step, and for each member whose role or log it has changed.
"""

import pickle

from tests.explorer.cluster import Cluster, words_of
from tests.explorer.scenarios import find_scenario
from tests.simulator.script import ScriptError, run_script
from zkpy.simulator.world import Violation


def trace_of(result):
    """The script of a violation, with its output."""
    blocks = [f"explore {result.scenario}"]
    for steps, departure in result.path:
        blocks += [f"calm {steps}", _show(departure)]
    return replay("\n\n".join([*blocks, "calm"]))


def replay(text):
    return run_script(text, Replay())


class Replay:
    """Plays commands as the simulator's `Stage` does."""

    def __init__(self):
        self.cluster = None
        self._shown = {}
        self._is_broken = False

    def play(self, line):
        printed = []
        try:
            if not self._is_broken:
                self._play(words_of(line), printed)
                printed += self._tell_news()
        except Violation as violation:
            self._is_broken = True
            printed.append(f"VIOLATION {violation}")
        return printed

    def _play(self, command, printed):
        cluster = self.cluster
        match command:
            case "explore", *words:
                self.cluster = Cluster(find_scenario(_show(words)))
            case "calm", *steps:
                self._play_calmly(printed, *steps)
            case _ if command in cluster.find_departures(cluster.find_calm()):
                cluster.depart(command)
            case _:
                raise ScriptError(f"this is no possible departure here: {_show(command)}")

    def _play_calmly(self, printed, steps=None):
        cluster, met = self.cluster, set()
        for done, command in enumerate(cluster.run_calmly()):
            printed += self._tell_news()
            if done == steps:
                return
            if cluster.get_state() in met:
                raise cluster.stuck()
            met.add(cluster.get_state())
            printed.append(self._describe(command))

    def _describe(self, command):
        if command[0] != "deliver":
            return _show(command).removeprefix("go-on ")
        data = self.cluster.wires[command][0]
        return f"{_show(command)}: {type(pickle.loads(data)).__name__ if data else 'the end'}"

    def _tell_news(self):
        before = self._shown
        self._shown = {sid: str(self.cluster.nodes[sid].facts) for sid in self.cluster.ids}
        return [
            f"    {sid}: {text}" for sid, text in self._shown.items() if text != before.get(sid)
        ]


def _show(command):
    return " ".join(map(str, command))
