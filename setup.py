"""What setup.cfg cannot say: that a wheel has the core of zkpy compiled by mypyc.

The sources stay in the wheel, beside the extension modules that Python imports in their place.
Without a C compiler, or with ZKPY_NO_EXTENSIONS=1, a wheel has the sources alone.  An editable
installation always runs the sources.

The modules that run for each request are compiled.  `zkpy.wire.peer` is not, since it reads
annotations at run time.  mypyc leaves an `__init__` that `dataclass` generates interpreted, so the
classes that each request creates have a written one.  Those that are never part of a cycle are
`acyclic`, which hides them from the garbage collector.  With a `free_list_len`, the last object
that was freed is used again, in a third of the time.
"""

import gc
import os
import re
import shutil
import subprocess
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path

from setuptools import Distribution, setup
from setuptools.command.build import build
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

COMPILED = (
    "zkpy/base/compiled.py",
    "zkpy/base/crc.py",
    "zkpy/base/effects.py",
    "zkpy/base/steps.py",
    "zkpy/base/summary.py",
    "zkpy/base/zxid.py",
    "zkpy/etcd/api.py",
    "zkpy/etcd/calls.py",
    "zkpy/etcd/grpc.py",
    "wire/hpack.py",
    "wire/http2.py",
    "zkpy/etcd/kv.py",
    "zkpy/etcd/leases.py",
    "zkpy/etcd/watches.py",
    "zkpy/replica/*.py",
    "zkpy/replica/*/*.py",
    "zkpy/server/driver.py",
    "zkpy/server/clock.py",
    "zkpy/server/in_process_link.py",
    "zkpy/server/disk/log_disk.py",
    "zkpy/server/disk/overlap.py",
    "zkpy/server/zookeeper/tcp.py",
    "zkpy/state/*.py",
    "zkpy/state/*/*.py",
    "zkpy/storage/record.py",
    "zkpy/storage/txnlog.py",
    "zkpy/storage/uring.py",
    "zkpy/wire/buffers.py",
    "zkpy/wire/client.py",
    "zkpy/wire/entries.py",
    "zkpy/wire/jute.py",
    "zkpy/wire/link.py",
    "zkpy/wire/operations.py",
    "zkpy/wire/protobuf.py",
    "zkpy/wire/reader.py",
    "zkpy/wire/hot_records.py",
    "zkpy/wire/txn.py",
    "zkpy/wire/forwarding.py",
    "zkpy/zab/*.py",
)
"""Glob patterns."""
NOT_COMPILED = (
    *("__init__.py", "status.py"),
    *("audit.py", "authentication.py", "bootstrap.py", "digest_md5.py", "disk_watch.py"),
    *("elapsed.py", "election.py", "members_in_files.py", "membership.py", "stuck_election.py"),
    *("checks.py", "leftovers.py", "spent.py", "sync.py"),
)
"""File names that no pattern means.  `status.py` has attrs classes.  `checks.py` mostly reads
fields of protobuf messages, which are not compiled.  The others, and `zkpy/server/members`, run
once for a batch at most: compiled, they gain 3 % at most."""
HOT = "zkpy/hot_functions.txt"
"""The functions that take time under any load, by their names in C: see
`tests/bench/hot_functions.py`.  They and mypyc's own are optimised, which takes gcc three times as
long for a line.  The others are five sixths of the code."""
COMPILER = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()
FAST = (
    "-O1",
    *("-finline-functions", "-finline-small-functions", "-findirect-inlining"),
    *("-freorder-blocks-and-partition", "-freorder-blocks-algorithm=stc"),
    *("-foptimize-sibling-calls", "-fno-plt"),
)
"""-O1 and some of -O2, for two thirds of the time that -O2 takes."""
NEEDLESS = (
    *("-fno-tree-pta", "-fno-tree-fre", "-fno-tree-dse", "-fno-dse"),
    *("-fno-tree-loop-optimize", "-fno-tree-ch", "-fno-move-loop-invariants", "-fira-region=one"),
    *("-fno-tree-bit-ccp", "-fno-tree-slsr", "-fno-tree-reassoc", "-fno-tree-sink"),
    *("-fno-tree-copy-prop", "-fno-forward-propagate", "-fno-cprop-registers"),
    *("-fno-if-conversion", "-fno-if-conversion2"),
)
"""Passes of -O1 that take a fifth of its time, and gain nothing in code that calls Python's library
in every other line."""
QUICK = ("--param=ggc-min-heapsize=500000", "-ftrack-macro-expansion=0")
"""gcc collects no garbage, and keeps no notes for its messages: that saves a tenth of its time."""
PLAIN = ("-O0", "-fno-asynchronous-unwind-tables")
WARNINGS = ("-Wno-all", "-Wno-error", "-Werror=implicit-function-declaration")
"""To look for reasons to warn doubles gcc's time.  mypyc asks for -Werror, but a newer compiler may
warn of more than it knows.  A call without a declaration is a mistake of `divide`."""
OPT_LEVEL = os.environ.get("MYPYC_OPT_LEVEL")
"""For all functions, in place of these; 0 is the fastest way to a compiled core, for tests."""
HOT_PART = "build/hot.c"
PARTS = 4
"""C files of the other functions, each of which takes one processor and 400 MB."""
FUNCTION = re.compile(r"^(static )?(\w[\w ]*[ *\n](\w+)\([^;{]*\))(\s*\{\n.*?^\}\n)", re.M | re.S)
"""One in C: whether it is static, its head with its name, and its body."""
HEADERS = """\
#include "__native_zkpy.h"
#pragma GCC visibility push(hidden)
#include "__native_internal_zkpy.h"
#pragma GCC visibility pop
void add_traceback(int place) __attribute__((cold, visibility("hidden")));
"""
"""Those of each part.  Hidden names need no look-up table, and code that leads to a traceback is
kept away from the rest."""
NO_HINTS = "#undef likely\n#undef unlikely\n#define likely\n#define unlikely\n"
"""In a part that is not optimised, hints at branches only cost a tenth of gcc's time."""
TRACEBACK = re.compile(r'CPy_AddTraceback\(("[^"]*", "[^"]*"), (-?\d+), (\w+)\)')
"""A call with file and function, line, and globals.  There are 25,000 of them: one number as their
argument saves another tenth."""
ADD_TRACEBACK = """\
static const struct { const char *file, *name; PyObject **globals; } functions[] = {%s};
void add_traceback(int place)
{
    int at = place >> 16, line = (short)place;
    CPy_AddTraceback(functions[at].file, functions[at].name, line, *functions[at].globals);
}
"""
MODULE = """\
#include <Python.h>
static PyObject *create(PyObject *spec, PyModuleDef *definition)
{
    PyObject *name = PyObject_GetAttrString(spec, "name");
    PyObject *parts = name ? PyObject_CallMethod(name, "replace", "ss", ".", "___") : NULL;
    PyObject *path = parts ? PyUnicode_FromFormat("zkpy__mypyc.init_%U", parts) : NULL;
    PyObject *(*init)(void) = path ? PyCapsule_Import(PyUnicode_AsUTF8(path), 0) : NULL;
    Py_XDECREF(name), Py_XDECREF(parts), Py_XDECREF(path);
    return init ? init() : NULL;
}
static PyModuleDef_Slot slots[] = {{Py_mod_create, create}, {0, NULL}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, "zkpy", .m_slots = slots};
"""
"""Each module is a copy of this small library, which finds the module's code in the core.  To
compile one for each, as mypyc would, takes 6 s."""
MODULE_INIT = "PyMODINIT_FUNC PyInit_%s(void) { return PyModuleDef_Init(&definition); }\n"
MODULE_FILE = "build/module.c"
USES_PYTHON = "#include <Python.h>\nint main(void) { return Py_IsInitialized(); }\n"


class ZkpyDistribution(Distribution):
    """Whether it has extension modules is known before they are: mypyc takes seconds."""

    def has_ext_modules(self):
        return not self.plain_because

    @cached_property
    def plain_because(self):
        """Why the core cannot or must not be compiled; empty if it is."""
        if os.environ.get("ZKPY_NO_EXTENSIONS", "0") not in ("", "0"):
            return "ZKPY_NO_EXTENSIONS is set"
        if shutil.which(COMPILER[0]) is None:
            return f"there is no C compiler ({COMPILER[0]})"
        if not compiles():
            return f"{COMPILER[0]} finds no Python.h (on Debian: apt-get install python3-dev)"
        return ""


def compiles(*flags):
    """Whether the compiler accepts a small program that uses Python."""
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory, "uses_python.c")
        source.write_text(USES_PYTHON)
        include = f"-I{sysconfig.get_path('include')}"
        command = [*COMPILER, *flags, include, "-c", source.name, "-o", "out.o"]
        return not subprocess.run(command, cwd=directory, stderr=subprocess.DEVNULL).returncode


class BuildAnew(build):
    """Keeps nothing of an earlier build: a stale extension module would hide its source."""

    def run(self):
        shutil.rmtree(self.build_lib, ignore_errors=True)
        if self.distribution.plain_because:
            print(f"zkpy: not compiled, and slower for it: {self.distribution.plain_because}")
        super().run()


class BuildSources(build_py):
    def find_modules(self):
        """Programs written for the first release import `recipes`: see `zkpy.old_names`."""
        return [("", "recipes", "zkpy/recipes/__init__.py")]


class CompileCore(build_ext):
    module = None
    """The library that was built of MODULE_FILE."""

    def run(self):
        if self.editable_mode:
            return
        self.distribution.ext_modules = translate()
        self.reinitialize_command(self).ensure_finalized()
        super().run()

    def build_extensions(self):
        """All cores take part: setuptools does extension modules at once, and this is one of many
        files."""
        compile_in_turn = self.compiler.compile
        is_gcc = compiles(*FAST, *NEEDLESS, *QUICK)
        fast, quick = (FAST + NEEDLESS, QUICK) if is_gcc else (["-O1"], [])

        def compile_one(source, extra_postargs, **options):
            flags = fast if source == HOT_PART else PLAIN
            flags = [f"-O{OPT_LEVEL}"] if OPT_LEVEL else flags
            options["extra_postargs"] = [*extra_postargs, *flags, *quick]
            return compile_in_turn([source], **options)

        def compile_at_once(sources, **options):
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                objects = pool.map(lambda source: compile_one(source, **options), sources)
                return [each for some in objects for each in some]

        self.compiler.compile = compile_at_once
        super().build_extensions()

    def build_extension(self, extension):
        if extension.sources == [MODULE_FILE] and self.module:
            self.copy_file(self.module, self.get_ext_fullpath(extension.name))
            return
        super().build_extension(extension)
        if extension.sources == [MODULE_FILE]:
            self.module = self.get_ext_fullpath(extension.name)


def translate():
    """Write the core as C; the extension modules to be made of it."""
    from mypyc.build import mypycify

    gc.disable()  # a fifth of mypyc's time
    found = {path for pattern in COMPILED for path in Path().glob(pattern)}
    core, *modules = mypycify(
        [
            "--config-file=",
            f"--cache-dir={os.devnull}",
            "--ignore-missing-imports",
            *sorted(str(path) for path in found if path.name not in NOT_COMPILED),
        ],
        group_name="zkpy",
        multi_file=True,
        debug_level="0",
    )
    gc.freeze()  # to free what mypy leaves behind takes this process 3 s at its end
    core.sources = divide(core.sources)
    names = sorted({module.name.rpartition(".")[2] for module in modules})
    Path(MODULE_FILE).write_text(MODULE + "".join([MODULE_INIT % name for name in names]))
    for module in modules:
        module.sources = [MODULE_FILE]
    for module in (core, *modules):
        module.extra_compile_args = [*module.extra_compile_args, *WARNINGS]
    return [core, *modules]


def divide(sources):
    """One file with the hot functions, and a few with all others: each file includes 900 kB of
    headers, which takes 0.14 s."""
    hot_functions = {*Path(HOT).read_text().split()}
    hot, others, traced = [], [], {}

    def shorten(traceback):
        names, line, module = traceback.groups()
        at = traced.setdefault(f"{{{names}, &{module}}}", len(traced))
        return f"add_traceback({at << 16 | int(line) & 0xFFFF})"

    def sort_out(function):
        """What stays in place of a function."""
        static, head, name, body = function.groups()
        if name in hot_functions:
            hot.append(head + body)
            return f"{head};\n"
        # The headers declare all else that hot functions call.
        if static and re.fullmatch(r"CPyDef_\w+_clear\w*", name):
            hot.append(function[0])
        elif not static and name.endswith("_setup"):
            hot.append(f"{head};\n")
        return function[0]

    for source in sources:
        if source.startswith("build/__native_zkpy"):
            others.append(FUNCTION.sub(sort_out, TRACEBACK.sub(shorten, Path(source).read_text())))
        else:
            hot.append(f'#include "{os.path.relpath(source, "build")}"\n')
    others.sort(key=len)
    others.append(ADD_TRACEBACK % ",\n".join(traced))
    parts = {HOT_PART: hot}
    parts |= {f"build/part{at}.c": [NO_HINTS, *others[at::PARTS]] for at in range(PARTS)}
    for part, texts in parts.items():
        Path(part).write_text("".join([HEADERS, *texts]))
    return [*parts]


setup(
    distclass=ZkpyDistribution,
    cmdclass={"build": BuildAnew, "build_ext": CompileCore, "build_py": BuildSources},
)
