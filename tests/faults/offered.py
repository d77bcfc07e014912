"""Prints as JSON what programs can name in the release that runs this: commands with their options,
and the public names of the given modules, with the parameters of each.

    offered.py [--imported] MODULE...

With `--imported`, what a module imports counts too, since a name may have moved to another module.
"""

import importlib
import inspect
import json
import sys

import click

from zkpy.cli.main import zkpy

Parameters = list[tuple[str, str, bool]]
"""Name, kind, and whether it must be passed."""


def parameters_of(thing):
    try:
        found = inspect.signature(thing).parameters.values()
    except (TypeError, ValueError):  # no function, or one without a signature
        return []
    return [(each.name, each.kind.name, each.default is each.empty) for each in found]


def names_in(home, with_imported):
    """`home` is the module's name for programs of the older release."""
    module = importlib.import_module(home)
    listed = getattr(module, "__all__", ())
    for name, thing in vars(module).items():
        # What the module imports from others is an offer of its own only if `__all__` lists it.
        made_in = str(getattr(thing, "__module__", "")).removeprefix("zkpy.")
        made_here = made_in.startswith(home.removeprefix("zkpy."))
        if name in listed or ((made_here or with_imported) and not name.startswith("_")):
            yield f"{home}.{name}", parameters_of(thing)
            if inspect.isclass(thing):
                public = [each for each in dir(thing) if not each.startswith("_")]
                for each in public:
                    yield f"{home}.{name}.{each}", parameters_of(getattr(thing, each))


def options_of(command, path):
    for each in command.params:
        if isinstance(each, click.Option):
            yield from ((f"{path} {name}", []) for name in (*each.opts, *each.secondary_opts))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            found = command.get_command(context, name)
            assert found is not None
            yield f"{path} {name}", []
            yield from options_of(found, f"{path} {name}")


if __name__ == "__main__":
    offered = dict(options_of(zkpy, "zkpy"))
    for home in sorted({*sys.argv[1:]} - {"--imported"}):
        offered.update(names_in(home, "--imported" in sys.argv))
    print(json.dumps(offered))
