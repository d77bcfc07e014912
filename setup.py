"""Compiles the modules that run for each request, with mypyc; setup.cfg has everything else.

The sources stay in the wheel, beside the extension modules that Python imports in their place.
If the compilation fails, or with ZKPY_NO_EXTENSIONS=1, a wheel has the sources alone.  An editable
installation always runs the sources.  docs/development/compiled-core.md has mypyc's rules.
"""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

from setuptools import Distribution, setup
from setuptools.command.build import build
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.errors import CCompilerError

COMPILED = """
    zkpy/admin/metrics.py
    zkpy/base/compiled.py zkpy/base/crc.py zkpy/base/effects.py zkpy/base/steps.py
    zkpy/base/flow.py zkpy/base/summary.py zkpy/base/traffic.py zkpy/base/zxid.py
    zkpy/consul/query.py zkpy/consul/routes.py zkpy/consul/tokens.py
    zkpy/etcd/api.py zkpy/etcd/calls.py zkpy/etcd/grpc.py zkpy/etcd/kv.py zkpy/etcd/leases.py
    zkpy/etcd/database_file.py zkpy/etcd/deadlines.py zkpy/etcd/meter.py zkpy/etcd/watches.py
    zkpy/replica/**/*.py zkpy/state/**/*.py zkpy/zab/*.py
    zkpy/server/clock.py zkpy/server/driver.py zkpy/server/in_process_link.py
    zkpy/server/client_memory.py
    zkpy/server/disk/log_disk.py zkpy/server/disk/overlap.py zkpy/server/zookeeper/tcp.py
    zkpy/server/http/connections.py zkpy/server/http/messages.py
    zkpy/storage/record.py zkpy/storage/txnlog.py zkpy/storage/uring.py
    zkpy/wire/broadcast.py zkpy/wire/buffers.py zkpy/wire/client.py zkpy/wire/forwarding.py
    zkpy/wire/hot_records.py zkpy/wire/hpack.py zkpy/wire/http2.py zkpy/wire/jute.py
    zkpy/wire/link.py zkpy/wire/operations.py zkpy/wire/protobuf.py zkpy/wire/reader.py
    zkpy/wire/request_numbers.py zkpy/wire/roles.py zkpy/wire/txn.py
"""
NOT_COMPILED = """
    zkpy/**/__init__.py zkpy/replica/status.py zkpy/replica/ttl_clock.py
    zkpy/replica/static_members.py zkpy/replica/membership.py zkpy/replica/keys/validation.py
    zkpy/replica/keys/audit.py zkpy/replica/leader/auto_reconfig.py zkpy/zab/origin.py
    zkpy/replica/zookeeper/audit.py zkpy/replica/zookeeper/authentication.py
    zkpy/replica/zookeeper/digest_md5.py zkpy/zab/bootstrap.py zkpy/zab/disk_watch.py
    zkpy/zab/election.py zkpy/zab/retries.py zkpy/zab/stuck_election.py zkpy/zab/sync.py
    zkpy/zab/admission.py zkpy/zab/other_ensembles.py zkpy/zab/reports.py
"""
"""Modules with attrs classes, which mypyc cannot compile, or that run too seldom to gain."""
COMPILER_COMMAND = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
COMPILER = COMPILER_COMMAND[0]


@cache
def find_obstacle():
    """Why the core cannot or must not be compiled; empty if it is."""
    if os.environ.get("ZKPY_NO_EXTENSIONS", "0") not in ("", "0"):
        return "ZKPY_NO_EXTENSIONS is set"
    if shutil.which(COMPILER) is None:
        return f"there is no C compiler ({COMPILER})"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return f"{COMPILER} finds no Python.h (on Debian: apt-get install python3-dev)"
    if not compiler_works():
        return (
            f"{COMPILER} cannot build a program that includes Python.h "
            "(on Debian: apt-get install libc6-dev; on macOS: xcode-select --install)"
        )
    return ""


def compiler_works():
    """Finds out in a moment what would otherwise show only after mypyc's long work."""
    command = [*COMPILER_COMMAND]
    for name in ("CPPFLAGS", "CFLAGS", "LDFLAGS"):
        command += shlex.split(os.environ.get(name, ""))
    for name in ("include", "platinclude"):
        command += ["-I", sysconfig.get_path(name)]
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "probe.c")
        source.write_text("#include <Python.h>\nint main(void) { return 0; }\n")
        command += [source, "-o", source.with_suffix("")]
        try:
            return subprocess.run(command, capture_output=True).returncode == 0
        except OSError:
            return False


def report_plain_python(reason):
    """scripts/compile looks for this line."""
    print(f"zkpy: not compiled, and slower for it: {reason}")


def find_files(patterns):
    return {str(path) for pattern in patterns.split() for path in Path().glob(pattern)}


class ZkpyDistribution(Distribution):
    def has_ext_modules(self):
        """Answers without mypyc, which takes a while and is needed only for a wheel."""
        return not find_obstacle()


class BuildAnew(build):
    def run(self):
        """Keeps nothing of an earlier build: a stale extension module would hide its source."""
        shutil.rmtree(self.build_lib, ignore_errors=True)
        if obstacle := find_obstacle():
            report_plain_python(obstacle)
        super().run()


class BuildSources(build_py):
    def find_modules(self):
        """Programs written for the first release import `recipes`: see `zkpy.old_names`."""
        return [("", "recipes", "zkpy/recipes/__init__.py")]


class CompileCore(build_ext):
    def run(self):
        if self.editable_mode:
            return
        try:
            self.compile_core()
        except CCompilerError:
            self.keep_sources_only(f"{COMPILER} has failed")
        except SystemExit:  # mypyc has printed its errors
            self.keep_sources_only("mypyc has refused the sources")

    def keep_sources_only(self, reason):
        """An extension module does not work without the others."""
        for library in list(Path(self.build_lib).rglob("*.so")):
            library.unlink()
        self.extensions = []
        report_plain_python(reason)

    def compile_core(self):
        from mypyc.build import mypycify

        modules = sorted(find_files(COMPILED) - find_files(NOT_COMPILED))
        self.distribution.ext_modules = mypycify(
            ["--config-file=", f"--cache-dir={os.devnull}", "--ignore-missing-imports", *modules],
            opt_level=os.environ.get("MYPYC_OPT_LEVEL", "1"),
            debug_level="0",
            multi_file=True,
            group_name="zkpy",
        )
        self.reinitialize_command(self).ensure_finalized()
        super().run()

    def build_extensions(self):
        """Compiles the C files on all processors; setuptools would take them one by one."""
        compile_in_turn = self.compiler.compile

        def compile_at_once(sources, extra_postargs, **options):
            # Warnings about generated code help no user, and to look for them doubles gcc's time.
            options["extra_postargs"] = [*extra_postargs, "-Wno-all", "-Wno-error", "-fno-plt"]
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                return [*pool.map(lambda source: compile_in_turn([source], **options)[0], sources)]

        self.compiler.compile = compile_at_once
        super().build_extensions()


if not (Path("zkpy/wire").is_dir() and Path("zkpy/recipes").is_dir()):
    sys.exit(
        "zkpy/wire and zkpy/recipes must be symbolic links, and this checkout has lost them: "
        "clone it again with `git clone -c core.symlinks=true`. On Windows, do that in WSL."
    )

setup(
    distclass=ZkpyDistribution,
    cmdclass={"build": BuildAnew, "build_ext": CompileCore, "build_py": BuildSources},
)
