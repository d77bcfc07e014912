"""Generates the reference of `zkpy.recipes`, `zkpy.embedded` and `zkpy.testing` from docstrings."""

import ast
import copy
import importlib
import inspect
import sys
from collections import defaultdict
from fnmatch import fnmatchcase

import attrs

from tests.reference.markdown import (
    begin_page,
    convert,
    fence,
    find_assignments,
    find_definition,
    join_blocks,
    parse_module,
)

RECIPES = "aio barriers calls config counter election kafka locks membership queue registry tasks"
MODULES = {f"docs/reference/python/{name}.md": [f"zkpy.recipes.{name}"] for name in RECIPES.split()}
"""Page -> the modules that it describes: the names in their `__all__`, or else their classes."""
MODULES["docs/reference/python/calls.md"] += [
    f"zkpy.recipes.calls.{name}" for name in ("httpx", "requests", "aiohttp", "telemetry")
]
MODULES["docs/reference/python/embedded.md"] = ["zkpy.embedded"]
MODULES["docs/reference/python/testing.md"] = ["zkpy.testing"]
INTERNAL = """
    *.families *.role *.holding *.PAUSE_S *.step *.own *.on_state *.on_stop *.wake *.is_stopping
    Ejection.[cfiks]* Controller.note Controller.leave Consumer.leave ClusterView.leave
    BrokerRegistration.leave TaskWorker.report Guard.__init__ GuardedTransaction.__init__
    Item.__init__ *.check_begun *.entrance Server.litter Server.command Server.more Server.process
    Server.begin_to_heal Server.move_clock queue.free_entries tasks.choose
    *.pause_after Attempt.shorten Attempt.ends_with Call.__init__ Call.next* Calls.start
    *.handle_*request ServiceAdapter.send ServiceAdapter.build_* Telemetry.on_*
    [CLR]*.choose *Transport.*close ServiceRules.admit* ServiceRules.route requests.Addressed
    telemetry.Place telemetry.Open Znodes.follow Znodes.call Transaction.__init__ election.Candidacy
    ServiceMiddleware.__call__
""".split()
"""Patterns of names that only other modules of zkpy use, although they have no underscore."""
WIDTH = 88
PROPERTY = ("property", ".setter")


def is_public(owner, name):
    hidden = any(fnmatchcase(f"{owner}.{name}", pattern) for pattern in INTERNAL)
    return not hidden and (name in ("__init__", "__call__") or not name.startswith("_"))


def format_call(name, parameters, returns=""):
    line = f"{name}({', '.join(parameters)}){returns}"
    if len(line) > WIDTH:
        line = "\n".join([f"{name}(", *(f"    {each}," for each in parameters), f"){returns}"])
    return fence(line)


def spell_default(value, home):
    """A default as the source spells it, or the value of a constant in the module `home`."""
    found = getattr(home, value.id, None) if isinstance(value, ast.Name) else None
    return repr(found) if type(found) in (int, float, str) else ast.unparse(value)


def format_function(name, function, home):
    """The signature as the source spells it, without `self`."""
    given = function.args
    positional = [*given.posonlyargs, *given.args]
    defaults = [None] * (len(positional) - len(given.defaults)) + given.defaults

    def spell(arguments, values):
        return [
            ast.unparse(argument) + (f" = {spell_default(value, home)}" if value else "")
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


def spell_assignment(statement, home):
    """A field with its type and default, or the name of a member of an enumeration."""
    if isinstance(statement, ast.Assign):
        return ast.unparse(statement.targets[0])
    statement = copy.copy(statement)
    if statement.value and ast.unparse(statement.value).startswith("attrs.field("):
        given = {each.arg: each.value for each in statement.value.keywords}
        factory = given.get("factory")
        is_named = isinstance(factory, ast.Name | ast.Attribute)
        statement.value = ast.Call(factory, [], []) if is_named else given.get("default")
    if statement.value:
        statement.value = ast.Name(spell_default(statement.value, home))
    return ast.unparse(statement)


@attrs.frozen
class Member:
    """A field or a method, and the class that defines it."""

    definition: ast.stmt
    docstring: str | None
    origin: type


def find_members(described):
    """Name -> member, with what the class inherits from zkpy's classes, unless it is an error."""
    ours = [each for each in described.__mro__ if each.__module__.startswith("zkpy.")]
    members = {}
    for origin in reversed(ours[:1] if issubclass(described, BaseException) else ours):
        body = find_definition(origin).body
        for name, (statement, docstring) in find_assignments(body).items():
            if name in members and inspect.isfunction(alias := getattr(origin, name, None)):
                # Such as `start = RealServer.start`
                members[name] = Member(members[name].definition, alias.__doc__, origin)
            else:
                members[name] = Member(statement, docstring, origin)
        for function in body:
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                inherited = members[function.name].docstring if function.name in members else None
                docstring = ast.get_docstring(function) or inherited
                members[function.name] = Member(function, docstring, origin)
    return members


def describe_attributes(owner, constructor, page):
    """The attributes that the constructor sets and describes."""
    for statement, docstring in find_assignments(constructor.definition.body).values():
        name = ast.unparse(getattr(statement, "target", None) or statement.targets[0])
        if docstring and name.startswith("self.") and is_public(owner, name[5:]):
            yield format_item(name.removeprefix("self."), docstring, page)


def describe_class(described, page, shown):
    """`shown` maps the page's classes, and the definitions of members, to the headings that
    describe them.  A class that inherits such a member only refers to that heading."""

    def find_heading(member):
        return shown.get(member.origin) or shown.setdefault(member.definition, owner)

    owner, is_error = described.__name__, issubclass(described, BaseException)
    members = find_members(described)
    constructor = members.pop("__init__", None)
    if constructor and not is_error and is_public(owner, "__init__"):
        yield format_function(owner, constructor.definition, inspect.getmodule(constructor.origin))
    yield convert(ast.get_docstring(find_definition(described)), page)
    if constructor:
        heading = find_heading(constructor)
        refer = f"The arguments are those of `{heading}`."
        yield convert(constructor.docstring, page) if heading == owner else refer
    if is_error:
        yield f"A subclass of {' and '.join(f'`{each.__name__}`' for each in described.__bases__)}."
    items = [*describe_attributes(owner, constructor, page)] if constructor else []
    calls, for_tasks, shared = [], [], defaultdict(list)
    for name, member in members.items():
        definition, home = member.definition, inspect.getmodule(member.origin)
        if not is_public(owner, name):
            continue
        if (heading := find_heading(member)) != owner:
            shared[heading].append(f"`{name}`")
        elif isinstance(definition, ast.Assign) and name.endswith("_async"):
            for_tasks.append(f"`{name}`")
        elif isinstance(definition, ast.Assign | ast.AnnAssign):
            items.append(format_item(spell_assignment(definition, home), member.docstring, page))
        elif any(ast.unparse(each).endswith(PROPERTY) for each in definition.decorator_list):
            declaration = f"{name}: {ast.unparse(definition.returns)}"
            items.append(format_item(declaration, member.docstring, page))
        else:
            calls += [f"### `{owner}.{name}`", format_function(name, definition, home)]
            calls.append(convert(member.docstring, page))
    yield "\n".join(items)
    if for_tasks:
        yield f"Tasks await {', '.join(for_tasks)}, with the arguments of the blocking form."
    for heading, names in shared.items():
        yield f"`{owner}` shares these members with `{heading}`: {', '.join(names)}."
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
    names = getattr(module, "__all__", classes)
    shown = {each: name for name in names if inspect.isclass(each := getattr(module, name))}
    for name in names:
        if not is_public(module.__name__.rpartition(".")[2], name):
            continue
        described = getattr(module, name)
        yield f"## `{name}`"
        if inspect.isclass(described):
            yield from describe_class(described, page, shown)
        elif inspect.isfunction(described):
            yield format_function(name, find_definition(described), inspect.getmodule(described))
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
    if any("CancelledError" in (block or "") for block in blocks):
        first_entry = next(n for n, block in enumerate(blocks) if block.startswith("## "))
        blocks.insert(
            first_entry, "`CancelledError` is that of `kazoo.exceptions`, not of asyncio."
        )
    return join_blocks(blocks)
