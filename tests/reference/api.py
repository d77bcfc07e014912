"""Generates the reference of `zkpy.recipes` and `zkpy.testing` from their docstrings."""

import ast
import copy
import importlib
import inspect
import sys
from fnmatch import fnmatchcase

from tests.reference.markdown import (
    begin_page,
    convert,
    fence,
    find_assignments,
    find_definition,
    join_blocks,
    parse_module,
)

RECIPES = "barriers calls config counter election kafka locks membership queue registry tasks"
MODULES = {f"docs/reference/python/{name}.md": [f"zkpy.recipes.{name}"] for name in RECIPES.split()}
"""Page -> the modules that it describes: the names in their `__all__`, or else their classes."""
MODULES["docs/reference/python/calls.md"] += [
    f"zkpy.recipes.calls.{name}" for name in ("httpx", "requests", "aiohttp", "telemetry")
]
MODULES["docs/reference/python/testing.md"] = ["zkpy.testing"]
INTERNAL = """
    *.families *.role *.holding *.PAUSE_S *.step *.own *.on_state *.on_stop *.wake *.is_stopping
    Ejection.[cfiks]* Controller.note Controller.leave Consumer.leave ClusterView.leave
    BrokerRegistration.leave TaskWorker.report Guard.__init__ GuardedTransaction.__init__
    Item.__init__ *.check_begun *.entrance Server.litter Server.command Server.more Server.process
    Server.begin_to_heal Server.move_clock queue.free_entries tasks.choose
    *.pause_after Attempt.shorten Attempt.ends_with Call.__init__ Call.next* Calls.start
    *.handle_*request ServiceAdapter.send ServiceAdapter.build_* Telemetry.on_*
    ServiceRules.admit* ServiceRules.route requests.Addressed telemetry.Place telemetry.Open
""".split()
"""Patterns of names that only other modules of zkpy use, although they have no underscore."""
WIDTH = 88


def is_public(owner, name):
    hidden = any(fnmatchcase(f"{owner}.{name}", pattern) for pattern in INTERNAL)
    return not hidden and (name == "__init__" or not name.startswith("_"))


def format_call(name, parameters, returns=""):
    line = f"{name}({', '.join(parameters)}){returns}"
    if len(line) > WIDTH:
        line = "\n".join([f"{name}(", *(f"    {each}," for each in parameters), f"){returns}"])
    return fence(line)


def format_function(name, function):
    """The signature as the source spells it, without `self`."""
    given = function.args
    positional = [*given.posonlyargs, *given.args]
    defaults = [None] * (len(positional) - len(given.defaults)) + given.defaults

    def spell(arguments, values):
        return [
            ast.unparse(argument) + (f" = {ast.unparse(value)}" if value else "")
            for argument, value in zip(arguments, values, strict=True)
            if argument.arg not in ("self", "cls")
        ]

    parameters = spell(positional, defaults)
    if given.vararg or given.kwonlyargs:
        parameters.append("*" + (ast.unparse(given.vararg) if given.vararg else ""))
    parameters += spell(given.kwonlyargs, given.kw_defaults)
    parameters += [f"**{ast.unparse(given.kwarg)}"] if given.kwarg else []
    returns = f" -> {ast.unparse(function.returns)}".replace(" -> None", "")
    return format_call(
        "async " * isinstance(function, ast.AsyncFunctionDef) + name, parameters, returns
    )


def format_item(declaration, docstring, page):
    return f"- `{declaration}`" + f": {' '.join(convert(docstring, page).split())}" * bool(
        docstring
    )


def spell_assignment(statement):
    """A field with its type and default, or the name of a member of an enumeration."""
    if isinstance(statement, ast.Assign):
        return ast.unparse(statement.targets[0])
    statement = copy.copy(statement)
    if statement.value and ast.unparse(statement.value).startswith("attrs.field("):
        given = {each.arg: each.value for each in statement.value.keywords}
        factory = given.get("factory")
        is_named = isinstance(factory, ast.Name | ast.Attribute)
        statement.value = ast.Call(factory, [], []) if is_named else given.get("default")
    return ast.unparse(statement)


def describe_class(described, page):
    """With what it inherits from other classes of zkpy, unless it is an exception."""
    is_error = issubclass(described, BaseException)
    ours = [each for each in described.__mro__ if each.__module__.startswith("zkpy.")]
    fields, methods = {}, {}
    for each in reversed(ours[:1] if is_error else ours):
        body = find_definition(each).body
        fields |= find_assignments(body)
        for function in body:
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                inherited = methods.get(function.name, (None, None))[1]
                methods[function.name] = (function, ast.get_docstring(function) or inherited)
    constructor, about_constructor = methods.get("__init__", (None, None))
    owner = described.__name__
    if constructor and not is_error and is_public(owner, "__init__"):
        yield format_function(described.__name__, constructor)
    yield convert(ast.get_docstring(find_definition(described)), page)
    yield convert(about_constructor, page)
    if is_error:
        yield f"A subclass of {' and '.join(f'`{each.__name__}`' for each in described.__bases__)}."
    items = [
        format_item(spell_assignment(statement), docstring, page)
        for name, (statement, docstring) in fields.items()
        if is_public(owner, name) and name not in methods
    ]
    for statement, docstring in find_assignments(constructor.body if constructor else []).values():
        name = ast.unparse(getattr(statement, "target", None) or statement.targets[0])
        if docstring and name.startswith("self.") and is_public(owner, name[5:]):
            items.append(format_item(name.removeprefix("self."), docstring, page))
    calls = []
    for name, (function, docstring) in methods.items():
        if name == "__init__" or not is_public(owner, name):
            continue
        if any(
            ast.unparse(each).endswith(("property", ".setter")) for each in function.decorator_list
        ):
            items.append(format_item(f"{name}: {ast.unparse(function.returns)}", docstring, page))
        else:
            calls += [f"### `{described.__name__}.{name}`", format_function(name, function)]
            is_alias = name in fields  # such as `start = RealServer.start`
            calls.append(convert(getattr(described, name).__doc__ if is_alias else docstring, page))
    yield "\n".join(items)
    yield from calls


def describe_constant(module, name, page):
    homes = (each for key, each in sorted(sys.modules.items()) if key.startswith(module.__name__))
    found = (find_assignments(parse_module(each).body).get(name) for each in homes)
    statement, docstring = next(filter(None, found))
    yield fence(f"{name} = {ast.unparse(statement.value)}")
    yield convert(docstring, page)


def describe_module(module, page):
    """The first paragraph of the module's docstring is for its users, the rest for developers."""
    yield convert(module.__doc__.partition("\n\n")[0], page)
    classes = [each.name for each in parse_module(module).body if isinstance(each, ast.ClassDef)]
    for name in getattr(module, "__all__", classes):
        if not is_public(module.__name__.rpartition(".")[2], name):
            continue
        described = getattr(module, name)
        yield f"## `{name}`"
        if inspect.isclass(described):
            yield from describe_class(described, page)
        elif inspect.isfunction(described):
            yield format_function(name, find_definition(described))
            yield convert(described.__doc__, page)
        else:
            yield from describe_constant(module, name, page)


def write_api(page):
    first, *others = MODULES[page]
    blocks = [
        *begin_page(first, "docstrings"),
        *describe_module(importlib.import_module(first), page),
    ]
    for name in others:
        blocks += [f"## The module {name}", *describe_module(importlib.import_module(name), page)]
    return join_blocks(blocks)
