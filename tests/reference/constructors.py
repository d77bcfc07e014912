"""Prints the constructors of the attrs classes among its arguments, as empty functions.

griffe reads only source text, in which these classes have no constructor.
"""

import importlib
import inspect
import sys

import attrs


def simplify(parameter):
    """Drop the annotation, and turn the default into a literal."""
    default = parameter.default
    if type(default) not in (str, int, float, bool) and default is not parameter.empty:
        default = type(default).__name__
    return parameter.replace(annotation=parameter.empty, default=default)


if __name__ == "__main__":
    for path in sys.argv[1:]:
        module, _, name = path.rpartition(".")
        kind = getattr(importlib.import_module(module), name, None)
        if inspect.isclass(kind) and attrs.has(kind):
            parameters = map(simplify, inspect.signature(kind).parameters.values())
            signature = inspect.Signature(list(parameters))
            sys.stdout.write(f"def {path.replace('.', '_')}{signature}: ...\n")
