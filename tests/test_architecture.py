"""Rules of the source that a parser can check.

They are the import table `MAY_IMPORT`, the calls that the core may make, and that no
order of hashing leaks into a run. Each rule is a function from a parsed module to complaints, and
is itself tested on lines that break it.
"""

import ast
import re
import sys
from pathlib import Path

import attrs
import pytest

ROOT = Path(__file__).resolve().parent.parent
SOURCES = (ROOT / "zkpy", ROOT / "zkpy" / "wire", ROOT / "zkpy" / "recipes")
"""The last two are links, which `rglob` does not follow."""

# --- the import table ------------------------------------------------------------

LAYERS = """
    .base .config .wire .state .zab .replica .storage .admin .console .consul .etcd .formats
    .offline.zookeeper_files
"""
IMPORTS = """
.wire: cbor2
.base: .wire.codes
.base.crc: zlib_ng
.config: .base .wire.codes
.config.etcd_file: .base .config yaml
.state: .base .wire
.zab: .base .wire.errors .wire.peer
.storage: .base
.offline.zookeeper_files: .base .state .wire
.replica: .base .state .wire .zab
.admin: .base .config .replica.status .state .wire.codes .wire.grpc_status
.etcd: .base .replica.keys .state.keys .wire bcrypt
.formats:
.consul: .base .formats .replica.zookeeper.digest_md5 .replica.zookeeper.identities .state .wire
.console: .admin .base .config .consul.catalog.instances
    .formats .replica.status .state .wire
.start: .base .config .replica.membership .replica.snapshots .state .storage .wire .zab
.offline: .base .config .etcd.bolt_format .etcd.users .start
    .offline.zookeeper_files .replica.membership .replica.snapshots .state .storage .wire .zab
.server: LAYERS .offline .start asyncio_dgram h11 httptools uvloop
.consul.catalog.dns: .base .consul dns
.consul.filters: .consul re2
.server.etcd.websocket: LAYERS .server websockets
.server.kerberos: .base .config .replica gssapi
.server.certificates.stores: LAYERS .server cryptography
.server.certificates.facts: cryptography
.simulator: LAYERS
.embedded:
.testing: LAYERS .embedded .server kazoo pytest
.cli: .admin .base .config .etcd.cluster .etcd.users .offline .server .simulator .state
    .embedded .start .storage .testing .wire click kazoo
.cli.client.security: .recipes.shared.hooks click kazoo
.cli.config: .cli .formats .recipes click kazoo
.cli.config_compare: .formats
.cli.config_watch: .cli .formats .recipes click kazoo
.cli.values_file: .formats .recipes yaml
.cli.lock: .cli .recipes click kazoo
.cli.register: .base .cli .recipes click kazoo
.cli.subtrees: .base .cli .formats .wire click kazoo
.__main__: .cli
zkpy:
.recipes: .formats .old_names kazoo
.recipes.shared.aio: .recipes greenlet
.recipes.config.pydantic_types: .recipes pydantic
.old_names:
.recipes.registry.dubbo.rules: .recipes kazoo yaml
.recipes.calls.httpx: .recipes anyio httpx
.recipes.calls.requests: .recipes requests urllib3
.recipes.calls.aiohttp: .recipes aiohttp yarl
.recipes.calls.telemetry: .recipes opentelemetry
"""
"""A package, and what it may import besides itself, `EVERYWHERE` and the standard library.  A name
that begins with a dot lies in zkpy."""


def read_table(text):
    text = re.sub(r"\B\.", "zkpy.", text.replace("LAYERS", LAYERS))
    _, *parts = re.split(r"^(\S+):", text, flags=re.MULTILINE)
    return {home: set(names.split()) for home, names in zip(parts[::2], parts[1::2], strict=True)}


MAY_IMPORT = read_table(IMPORTS)
EVERYWHERE = ("attrs", "librt", "mypy_extensions")
"""The last two mean to compiled code what `struct` and `int` mean to Python."""
TELLS_VERSION = {"zkpy.admin", "zkpy.console", "zkpy.server", "zkpy.cli"}
"""May import `zkpy` itself, which holds the version and nothing else."""

# --- what the core may use of the standard library --------------------------------

CORE = (
    "zkpy.wire",
    "zkpy.base.hosts",
    "zkpy.base.membership",
    "zkpy.state",
    "zkpy.zab",
    "zkpy.replica",
)
PURE_STDLIB = frozenset(
    "abc array base64 binascii bisect collections contextlib copy dataclasses enum functools "
    "hashlib heapq hmac inspect ipaddress itertools logging math operator random re string "
    "struct types typing zlib".split()
)
"""No time, no IO, no threads. `random` is there for the type of the generators passed in."""
NEVER_IN_STORAGE = frozenset(
    "asyncio random secrets selectors socket ssl threading time uuid".split()
)
BANNED_CALLS = frozenset(
    "breakpoint compile eval exec globals hash id input open print vars __import__".split()
)
"""`hash` and `id` differ from run to run; the others do IO or bypass the types."""


@attrs.frozen
class Module:
    name: str
    """The dotted name; that of a package without its `__init__`."""
    tree: ast.Module
    is_package: bool = False

    def within(self, packages):
        return any(is_within(self.name, package) for package in packages)


def is_within(name, package):
    return name == package or name.startswith(package + ".")


def read_modules():
    return [read_module(path) for folder in SOURCES for path in sorted(folder.rglob("*.py"))]


def read_module(path):
    parts = path.relative_to(ROOT).with_suffix("").parts
    is_package = parts[-1] == "__init__"
    name = ".".join(parts[:-1] if is_package else parts)
    return Module(name, ast.parse(path.read_text(encoding="utf-8")), is_package)


MODULES = read_modules()
CORE_MODULES = [module for module in MODULES if module.within(CORE)]


def imports_of(module):
    """Line and dotted name of everything imported, wherever it stands in the module."""
    for node in ast.walk(module.tree):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            source = absolute_source(module, node)
            yield from ((node.lineno, resolve(source, alias.name)) for alias in node.names)


def absolute_source(module, node):
    if not node.level:
        return node.module or ""
    parts = module.name.split(".")
    up = node.level - (1 if module.is_package else 0)
    parts = parts[: len(parts) - up]
    return ".".join([*parts, *([node.module] if node.module else [])])


def resolve(source, name):
    """`from zkpy import zxid` imports the module zkpy.base.zxid; `from a import f` imports a."""
    whole = f"{source}.{name}"
    path = ROOT.joinpath(*whole.split("."))
    is_module = path.with_suffix(".py").exists() or (path / "__init__.py").exists()
    return whole if is_module else source


# --- the rules ---------------------------------------------------------------------


def check_imports(module):
    home = max((p for p in MAY_IMPORT if is_within(module.name, p)), key=len)
    allowed = MAY_IMPORT[home] | ({home} if home != "zkpy" else set())
    for line, name in imports_of(module):
        top = name.split(".")[0]
        if top in EVERYWHERE or top in sys.stdlib_module_names:
            continue
        if name == "zkpy" and home in TELLS_VERSION:
            continue
        if not any(is_within(name, package) for package in allowed):
            yield f"{module.name}:{line} imports {name}"


THROUGH_THE_DOOR = re.compile(
    r"zkpy\.zab\.(zab\.\w+|quorum\.\w+|counts\.\w+|origin\.\w+|window\.Window|bootstrap\.Permit"
    r"|member\.(ZabOptions|recovered_voters))"
)
"""`Zab`, and the values that it takes and returns."""
BEHIND_THE_DOOR = re.compile(r"(.*[._])?zab\.(member|active|election|_\w+)")


def check_door(module):
    """Only the simulator, whose checkers and planted bugs look inside, goes past `Zab`."""
    if module.within(["zkpy.zab", "zkpy.simulator"]):
        return
    for node in ast.walk(module.tree):
        if isinstance(node, ast.Import | ast.ImportFrom):
            source = f"{absolute_source(module, node)}." if hasattr(node, "module") else ""
            for name in (source + alias.name for alias in node.names):
                if is_within(name, "zkpy.zab") and not THROUGH_THE_DOOR.fullmatch(name):
                    yield f"{module.name}:{node.lineno} imports {name}"
        elif isinstance(node, ast.Attribute) and BEHIND_THE_DOOR.fullmatch(ast.unparse(node)):
            yield f"{module.name}:{node.lineno} uses {ast.unparse(node)}"


ATTRIBUTE_OF_MEMBER = re.compile(
    r"(self\.)?_?(member|local)(\.(inbox|outbox|staging))?\.\w+(\[.*)?"
)


def check_member_is_not_assigned_to(module):
    """The roles of zab change the state that they share only through its methods."""
    if not module.within(["zkpy.zab"]):
        return
    for node in ast.walk(module.tree):
        is_target = isinstance(getattr(node, "ctx", None), ast.Store | ast.Del)
        if is_target and ATTRIBUTE_OF_MEMBER.fullmatch(ast.unparse(node)):
            yield f"{module.name}:{node.lineno} assigns to {ast.unparse(node)}"


def is_pure_part(name):
    return name.startswith("urllib.parse")


def check_core_stdlib(module):
    for line, name in imports_of(module):
        top = name.split(".")[0]
        if top in sys.stdlib_module_names and top not in PURE_STDLIB and not is_pure_part(name):
            yield f"{module.name}:{line} imports {name}"


def check_storage_stdlib(module):
    return banned_imports(module, NEVER_IN_STORAGE)


def check_simulator_stdlib(module):
    """The rules of storage, except that the simulator may use `random`."""
    return banned_imports(module, NEVER_IN_STORAGE - {"random"})


def banned_imports(module, banned):
    for line, name in imports_of(module):
        if name.split(".")[0] in banned:
            yield f"{module.name}:{line} imports {name}"


def check_dice(module):
    """Only the class Random may be used: the functions of `random` share one hidden global
    state."""
    for node in ast.walk(module.tree):
        if isinstance(node, ast.ImportFrom) and node.module == "random":
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.Attribute) and is_name(node.value, "random"):
            names = [node.attr]
        else:
            continue
        yield from (
            f"{module.name}:{node.lineno} uses random.{name}" for name in names if name != "Random"
        )
    for call in calls_in(module.tree):
        bare = ast.unparse(call.func) in ("random.Random", "Random")
        if bare and not call.args and not call.keywords:
            yield f"{module.name}:{call.lineno} makes a generator without a seed"


def check_no_async(module):
    kinds = (ast.AsyncFunctionDef, ast.AsyncFor, ast.AsyncWith, ast.Await)
    for node in ast.walk(module.tree):
        if isinstance(node, kinds):
            yield f"{module.name}:{node.lineno} is asynchronous"


MAY_HASH = "zkpy.state.table"
"""It finds its rows by their hashes.  Its order depends on them from thousands of rows on."""


def check_calls(module):
    banned = [name for name in BANNED_CALLS if name != "hash" or module.name != MAY_HASH]
    for call in calls_in(module.tree):
        if isinstance(call.func, ast.Name) and call.func.id in banned:
            yield f"{module.name}:{call.lineno} calls {call.func.id}()"


def calls_in(tree):
    return (node for node in ast.walk(tree) if isinstance(node, ast.Call))


def is_name(node, name):
    return isinstance(node, ast.Name) and node.id == name


# --- no order of a set ---------------------------------------------------------------

SET_TYPES = ("set", "frozenset", "Set", "MutableSet", "AbstractSet")
ORDERED_ELEMENTS = ("int", "bool")
"""Their hashes do not differ from run to run, so neither does the order."""
SET_METHODS = frozenset("union intersection difference symmetric_difference".split())
TAKES_ORDER = frozenset("dict enumerate iter list map filter next tuple zip reversed".split())
"""Calls that pass on the order of their argument (sorted, len, min, sum ... do not)."""


def is_risky_annotation(node):
    """Whether an annotation is a set whose elements are not known to be ints."""
    if isinstance(node, ast.BinOp):
        return is_risky_annotation(node.left) or is_risky_annotation(node.right)
    if isinstance(node, ast.Subscript):
        base, element = node.value, node.slice
        if is_final(base):
            return is_risky_annotation(element)
        return names_set(base) and ast.unparse(element) not in ORDERED_ELEMENTS
    return node is not None and names_set(node)


def is_final(node):
    return isinstance(node, ast.Name) and node.id in ("Final", "ClassVar")


def names_set(node):
    return isinstance(node, ast.Name | ast.Attribute) and (
        ast.unparse(node).split(".")[-1] in SET_TYPES
    )


class SetOrder:
    """Finds names that hold sets of strings in one module, and places that iterate such a set.

    It goes by name, not by scope: a name that is a set somewhere in the module counts as one
    everywhere in it, unless it is annotated as something else. A needless complaint can be settled
    with `sorted()`.
    """

    def __init__(self, module, shared=frozenset()):
        self.module = module
        self.names = set(shared)
        for node in ast.walk(module.tree):
            self.learn(node)

    def learn(self, node):
        if isinstance(node, ast.arg | ast.AnnAssign) and is_risky_annotation(node.annotation):
            self.names.add(node.arg if isinstance(node, ast.arg) else last_name(node.target))
        elif isinstance(node, ast.FunctionDef) and is_risky_annotation(node.returns):
            self.names.add(node.name)
        elif isinstance(node, ast.Assign) and self.is_set(node.value):
            self.names.update(last_name(target) for target in node.targets)

    def is_set(self, node):
        match node:
            case ast.Set():
                return not all(is_int(element) for element in node.elts)
            case ast.SetComp():
                return True
            case ast.Call(func=ast.Name(id="set" | "frozenset")):
                return bool(node.args)
            case ast.Call(func=ast.Attribute(attr=attr)) if attr in SET_METHODS:
                return True
            case ast.Call():
                return last_name(node.func) in self.names
            case ast.BinOp(op=ast.Sub() | ast.BitAnd() | ast.BitOr() | ast.BitXor()):
                return any(self.is_set(s) or is_keys(s) for s in (node.left, node.right))
            case ast.Name() | ast.Attribute():
                return last_name(node) in self.names
            case ast.IfExp():
                return self.is_set(node.body) or self.is_set(node.orelse)
        return False

    def complaints(self):
        for node in ast.walk(self.module.tree):
            if any(self.is_set(iterated) for iterated in iterated_by(node)):
                where = f"{self.module.name}:{getattr(node, 'lineno', '?')}"
                yield f"{where} iterates a set: {ast.unparse(node).splitlines()[0]}"


def iterated_by(node):
    """The expressions whose order this node makes visible."""
    match node:
        case ast.For():
            return [node.iter]
        case ast.ListComp() | ast.DictComp() | ast.GeneratorExp():
            return [generator.iter for generator in node.generators]
        case ast.Starred():
            return [node.value]
        case ast.Call(func=ast.Name(id=name)) if name in TAKES_ORDER:
            return node.args
        case ast.Call(func=ast.Attribute(attr="join" | "extend" | "fromkeys")):
            return node.args
        case ast.Call(func=ast.Attribute(attr="pop", value=value)) if not node.args:
            return [value]
    return []


ORDER_FREE = frozenset("all any frozenset len max min set sorted sum".split())


def strip_order_free(tree):
    """The tree without generator expressions whose consumer ignores the order: sorted(x for x in
    ...)."""

    class Strip(ast.NodeTransformer):
        def visit_Call(self, node):
            self.generic_visit(node)
            if isinstance(node.func, ast.Name) and node.func.id in ORDER_FREE:
                node.args = [
                    a.elt if isinstance(a, ast.GeneratorExp | ast.ListComp) else a
                    for a in node.args
                ]
            return node

    return Strip().visit(tree)


def last_name(node):
    if isinstance(node, ast.Name):
        return node.id
    return node.attr if isinstance(node, ast.Attribute) else ""


def is_int(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, int)


def is_keys(node):
    return isinstance(node, ast.Call) and last_name(node.func) in ("keys", "items")


def set_attributes(modules):
    """Fields declared as sets in any class of the core: `state.voters` elsewhere is one too."""
    return frozenset(
        last_name(field.target)
        for module in modules
        for node in ast.walk(module.tree)
        if isinstance(node, ast.ClassDef)
        for field in node.body
        if isinstance(field, ast.AnnAssign) and is_risky_annotation(field.annotation)
    )


SHARED_SETS = set_attributes(CORE_MODULES)


def check_set_order(module):
    stripped = Module(module.name, strip_order_free(copy_tree(module.tree)), module.is_package)
    return SetOrder(stripped, SHARED_SETS).complaints()


def copy_tree(tree):
    return ast.parse(ast.unparse(tree))


# --- the tests -----------------------------------------------------------------------

CORE_RULES = [check_core_stdlib, check_dice, check_no_async, check_calls, check_set_order]


def complaints(rule, modules):
    assert callable(rule)
    return [complaint for module in modules for complaint in rule(module)]


def test_the_rules_cover_every_package():
    seen = {module.name for module in MODULES}
    assert set(CORE) <= seen
    assert {"zkpy.recipes", "zkpy.storage", "zkpy.server", "zkpy.cli"} <= seen


def test_imports_follow_the_table():
    assert complaints(check_imports, MODULES) == []


def test_zab_is_the_only_door_to_its_package():
    assert complaints(check_door, MODULES) == []


def test_only_member_assigns_to_its_attributes():
    assert complaints(check_member_is_not_assigned_to, MODULES) == []


@pytest.mark.parametrize("rule", CORE_RULES, ids=lambda rule: rule.__name__)
def test_the_core_has_no_io_time_or_hidden_randomness(rule):
    assert complaints(rule, CORE_MODULES) == []


def test_storage_is_synchronous_and_clockless():
    storage = [module for module in MODULES if module.within(["zkpy.storage"])]
    assert storage
    assert complaints(check_storage_stdlib, storage) == []
    assert complaints(check_no_async, storage) == []


def with_their_imports(packages):
    """The modules of these packages, and all that they import, directly or by way of others."""
    by_name = {module.name: module for module in MODULES}
    found = [module.name for module in MODULES if module.within(packages)]
    for name in found:
        imported = {each for _, each in imports_of(by_name[name])}
        found += sorted(imported.intersection(by_name).difference(found))
    return [by_name[name] for name in found]


def test_the_core_imports_no_module_that_has_io_or_time():
    below = with_their_imports(CORE)
    assert complaints(check_storage_stdlib, [m for m in below if not m.within(CORE)]) == []


def test_what_runs_without_a_server_needs_no_event_loop():
    """Nor does anything that it imports."""
    below = with_their_imports(["zkpy.offline", "zkpy.start"])
    assert complaints(lambda module: banned_imports(module, frozenset({"asyncio"})), below) == []


def test_simulator_has_no_clock_and_no_sockets():
    simulator = [module for module in MODULES if module.within(["zkpy.simulator"])]
    assert simulator
    assert complaints(check_dice, simulator) == []
    assert complaints(check_simulator_stdlib, simulator) == []


BREAKS = [
    (check_door, "zkpy.replica.x", "from zkpy.zab.leader import Leading"),
    (check_door, "zkpy.replica.x", "from zkpy.zab.member import Member"),
    (check_door, "zkpy.replica.x", "me = self._zab.member.me"),
    (check_door, "zkpy.server.x", "role = replica.zab.active"),
    (check_member_is_not_assigned_to, "zkpy.zab.x", "self._local.permit = 2"),
    (check_member_is_not_assigned_to, "zkpy.zab.x", "del member.outbox.links[sid]"),
    (check_imports, "zkpy.state.x", "from zkpy.zab import zab"),
    (check_imports, "zkpy.state.x", "from zkpy import storage"),
    (check_imports, "zkpy.state.x", "from .. import storage"),
    (check_imports, "zkpy.zab.x", "import zkpy.wire.records"),
    (check_imports, "zkpy.wire.x", "def f() -> None:\n    import zkpy.base.zxid"),
    (check_imports, "zkpy.recipes.x", "from zkpy.wire.codes import OpCode"),
    (check_imports, "zkpy.admin.x", "import zkpy.replica.core"),
    (check_imports, "zkpy.server.x", "import zkpy.simulator"),
    (check_imports, "zkpy.state.x", "from zkpy import __version__"),
    (check_imports, "zkpy.storage.x", "import kazoo"),
    (check_core_stdlib, "zkpy.wire.x", "import time"),
    (check_core_stdlib, "zkpy.wire.x", "from os import urandom"),
    (check_core_stdlib, "zkpy.zab.x", "import asyncio"),
    (check_storage_stdlib, "zkpy.storage.x", "import threading"),
    (check_simulator_stdlib, "zkpy.simulator.x", "from time import monotonic"),
    (check_dice, "zkpy.zab.x", "import random\nx = random.random()"),
    (check_dice, "zkpy.zab.x", "from random import randrange"),
    (check_dice, "zkpy.zab.x", "import random\nx = random.Random()"),
    (check_no_async, "zkpy.zab.x", "async def f() -> None: ..."),
    (check_calls, "zkpy.zab.x", "x = hash('a')"),
    (check_calls, "zkpy.zab.x", "print('a')"),
    (check_set_order, "zkpy.zab.x", "for x in {'a', 'b'}: pass"),
    (check_set_order, "zkpy.zab.x", "def f(s: set[str]) -> None:\n    for x in s: pass"),
    (check_set_order, "zkpy.zab.x", "def f(s: set[str] | None) -> None:\n    [x for x in s]"),
    (check_set_order, "zkpy.zab.x", "class A:\n    s: frozenset[str]\ndef f(a): list(a.s)"),
    (check_set_order, "zkpy.zab.x", "s = set(names)\n', '.join(s)"),
    (check_set_order, "zkpy.zab.x", "for x in a.keys() - b.keys(): pass"),
    (check_set_order, "zkpy.zab.x", "s: set[str] = set()\ns.pop()"),
    (check_set_order, "zkpy.zab.x", "def f() -> set[str]: ...\nx = [*f()]"),
    (check_set_order, "zkpy.zab.x", "s: set[str]\nfor i, x in enumerate(s): pass"),
]


@pytest.mark.parametrize(("rule", "name", "source"), BREAKS, ids=lambda part: str(part)[:40])
def test_each_rule_finds_a_breach(rule, name, source):
    assert len(complaints(rule, [Module(name, ast.parse(source))])) == 1


KEEPS = [
    (check_imports, "zkpy.state.x", "from zkpy.base import zxid\nfrom . import tree\nimport attrs"),
    (check_imports, "zkpy.admin.x", "from zkpy import __version__"),
    (check_imports, "zkpy.admin.x", "from zkpy.replica.status import StatusView"),
    (check_imports, "zkpy.testing.realserver", "from zkpy.server import app"),
    (check_simulator_stdlib, "zkpy.simulator.x", "import random"),
    (check_dice, "zkpy.zab.x", "import random\ndef f(r: random.Random) -> float: ..."),
    (check_set_order, "zkpy.zab.x", "def f(s: set[int]) -> None:\n    for x in s: pass"),
    (check_set_order, "zkpy.zab.x", "def f(s: set[str]) -> list[str]: return sorted(s)"),
    (check_set_order, "zkpy.zab.x", "s = {'a'}\nx = sorted(y for y in s)\nz = 'a' in s"),
    (check_set_order, "zkpy.zab.x", "d: dict[str, None]\nfor x in d: pass"),
]


@pytest.mark.parametrize(("rule", "name", "source"), KEEPS, ids=lambda part: str(part)[:40])
def test_each_rule_accepts_correct_code(rule, name, source):
    assert complaints(rule, [Module(name, ast.parse(source))]) == []


# --- nothing of one machine --------------------------------------------------------

MACHINE_PATH = re.compile(r"/(?:home|Users)/\w|/root/\.\w")
"""A path in a home directory."""
FOLDERS = (".ci", "docs", "recipes", "scripts", "tests", "wire", "zkpy")
TOP_FILES = ("*.md", "Containerfile", "pyproject.toml", "setup.*", "tox.ini")
TEXT = {".py", ".md", ".txt", ".cfg", ".ini", ".toml", ".sh", ""}


def project_files():
    """Leaves out what a user keeps in the checkout, such as environments and data."""
    patterns = [*TOP_FILES, *(f"{folder}/**/[!.]*" for folder in FOLDERS)]
    return [path for pattern in patterns for path in ROOT.glob(pattern) if path.is_file()]


def machine_paths(text):
    return [line for line in text.splitlines() if MACHINE_PATH.search(line)]


@pytest.mark.parametrize("name", ["setup.py", "tox.ini"])
def test_tools_name_files_that_exist(name):
    """A module that moves would silently stay uncompiled, or untested."""
    named = re.findall(
        r"(?<![\w/.{}])(?:zkpy|tests|scripts)/[\w/.*-]*\w", (ROOT / name).read_text()
    )
    assert named
    assert [each for each in named if not any(ROOT.glob(each))] == []


def test_no_file_names_a_path_of_this_machine():
    found = [
        f"{path.relative_to(ROOT)}: {line}"
        for path in project_files()
        if path.suffix in TEXT
        for line in machine_paths(path.read_text(encoding="utf-8", errors="replace"))
    ]
    assert found == []


def test_paths_of_a_machine_are_recognised():
    assert machine_paths("see /" + "home/ann/zk") == ["see /" + "home/ann/zk"]
    assert machine_paths("the znode /homes and /zookeeper/config") == []
