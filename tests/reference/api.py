"""Generates the reference of `zkpy.recipes`, `zkpy.embedded` and `zkpy.testing` from docstrings."""

import ast
import copy
import importlib
import inspect
import os
import re
import sys
import typing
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
"""Page -> the modules that it describes: the names in their `__all__`."""
MODULES["docs/reference/python/calls.md"] += [
    f"zkpy.recipes.calls.{name}" for name in ("httpx", "requests", "aiohttp", "telemetry")
]
MODULES["docs/reference/python/embedded.md"] = ["zkpy.embedded"]
MODULES["docs/reference/python/testing.md"] = ["zkpy.testing"]
INTERNAL = """
    *.families *.role *.holding *.PAUSE_S *.step *.own *.on_state *.on_stop *.wake *.is_stopping
    *.pause_after *.check_begun *.entrance *.dice *.handle_*request [CLR]*.choose
    Attempt.shorten Attempt.ends_with Attempt.target Attempt.tls_name Call.__init__ Call.next*
    Calls.start *Transport.*close ServiceAdapter.send ServiceAdapter.build_* Telemetry.on_*
    ServiceMiddleware.__call__ Refused.node Schema.*
    BrokerRegistration.leave ClusterView.leave Consumer.leave Controller.leave Controller.note
    BrokerRegistration.path Consumer.path *.calm_s Replicas.moved_to Subscription.topics Topic.of
    Replicas.origin Replicas.target Subscription.timestamp_ms Znodes.*
    Guard.__init__ *Transaction.__init__ *Transaction.create *Transaction.commit
    Item.__init__
    Access.admits Ejection.[cfiks]* ServiceRules.admit* ServiceRules.route
    ServiceInstance.parameters ServiceInstance.put_in_service Presence.gone_at
    ServiceConsumer.begin ServiceConsumer.end ServiceConsumer.has_others
    Job.claim TaskWorker.report
    *.own_chroot Run.__init__ Run.met Run.requests Server.litter Server.command Server.more
    Server.process Server.begin_to_heal Server.move_clock Server.number Server.reached Server.wait
    Server.serves Server.tick_ms Attempt.began Attempt.timeout
""".split()
"""Patterns of members that programs have no use for, although they have no underscore."""
WHOLLY_SHARED = ("Lock", "Strategy")
"""The classes whose relatives have all of their members."""
WIDTH = 88
PROPERTY = ("property", ".setter")


def is_public(owner, name):
    hidden = any(fnmatchcase(f"{owner}.{name}", pattern) for pattern in INTERNAL)
    return not hidden and (name in ("__init__", "__call__") or not name.startswith("_"))


def expand_aliases(text, home):
    """Put the meaning of a type's alias in its place, since programs cannot import the alias."""

    def expand(name):
        if name[0] == "Block":
            return "ContextManager[Guard]"
        alias = getattr(home, name[0], None)
        return re.sub(r"\b(\w+\.)+", "", repr(alias)) if typing.get_origin(alias) else name[0]

    return re.sub(r"\b[A-Z]\w+", expand, re.sub(r"'([A-Z][a-z]\w+)'", r"\1", text))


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
        "async " * isinstance(function, ast.AsyncFunctionDef) + name,
        [expand_aliases(each, home) for each in parameters],
        expand_aliases(returns, home),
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
    return expand_aliases(ast.unparse(statement), home)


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
    heading = find_heading(constructor) if constructor else owner
    if constructor and heading == owner and not is_error and is_public(owner, "__init__"):
        yield format_function(owner, constructor.definition, inspect.getmodule(constructor.origin))
    yield convert(ast.get_docstring(find_definition(described)), page)
    if constructor:
        refer = f"The arguments are those of `{heading}`."
        yield convert(constructor.docstring, page) if heading == owner else refer
    if is_error and described.__bases__ != (Exception,):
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
            declaration = f"{name}: {expand_aliases(ast.unparse(definition.returns), home)}"
            items.append(format_item(declaration, member.docstring, page))
        else:
            calls += [f"### `{owner}.{name}`", format_function(name, definition, home)]
            calls.append(convert(member.docstring, page))
    yield "\n".join(items)
    if for_tasks:
        yield f"Tasks await {', '.join(for_tasks)}."
    for heading, names in shared.items():
        if heading in WHOLLY_SHARED:
            yield f"Its members are those of `{heading}`."
        else:
            yield f"`{owner}` shares these members with `{heading}`: {', '.join(names)}."
    yield from calls


def describe_constant(module, name, page):
    loaded = sorted(sys.modules.items())
    packages = (module.__name__, "zkpy.formats")
    homes = (home for package in packages for key, home in loaded if key.startswith(package))
    found = (find_assignments(parse_module(each).body).get(name) for each in homes)
    statement, docstring = next(filter(None, found))
    yield fence(f"{name} = {ast.unparse(statement.value)}")
    yield convert(docstring, page)


def describe_module(module, page):
    """The first paragraph of the module's docstring is for its users, the rest for developers."""
    yield convert(module.__doc__.partition("\n\n")[0], page)
    yield f"Import the following names from `{module.__name__}`."
    names = module.__all__
    shown = {each: name for name in names if inspect.isclass(each := getattr(module, name))}
    for name in names:
        described = getattr(module, name)
        yield f"## `{name}`"
        if inspect.isclass(described):
            yield from describe_class(described, page, shown)
        elif inspect.isfunction(described):
            yield format_function(name, find_definition(described), inspect.getmodule(described))
            yield convert(described.__doc__, page)
        else:
            yield from describe_constant(module, name, page)


def name_origins(text):
    """Sentences that say where the names come from that the page uses, but does not describe."""
    if "CancelledError" in text:
        yield "`CancelledError` is that of `kazoo.exceptions`, not of asyncio."
    used = find_types(text) - set(re.findall(r"^## `(\w+)`", text, re.MULTILINE))
    for other, (home, *_) in MODULES.items():
        if names := [each for each in importlib.import_module(home).__all__ if each in used]:
            used -= set(names)
            link = f"[`{home}`]({os.path.basename(other)})"
            yield f"{link} has {', '.join(f'`{each}`' for each in names)}."


def find_types(text):
    """The errors that a page names, and the types in its signatures and fields."""
    places = r"^```text\n((?:async )?\w+\(.*?)^```$|^- `\w+: ([^`]+)`|^A subclass of ([^\n]+)"
    code = " ".join(map("".join, re.findall(places, text, re.MULTILINE | re.DOTALL)))
    errors = re.findall(r"\b[A-Z]\w+Error\b|\bTimeUp\b", text)
    return {*re.findall(r"(?<![\w.'])[A-Z][a-z]\w*", code), *errors}


def write_api(page):
    first, *others = MODULES[page]
    summary, *blocks = describe_module(importlib.import_module(first), page)
    for name in others:
        blocks += [f"## The module {name}", *describe_module(importlib.import_module(name), page)]
    origins = " ".join(name_origins(join_blocks(blocks)))
    return join_blocks([*begin_page(first, "docstrings"), summary, origins, *blocks])
