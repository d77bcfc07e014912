# Sourced by the scripts beside it.  They keep everything that they install in .venv of the
# checkout:
#
#   .venv                 zkpy from its sources, for development
#   .venv/compiled/STATE  zkpy as `pip install .` installs it, built from one state of the sources
#
# They need Python 3.11 or later and nothing else.
# shellcheck shell=sh

VENV=$ROOT/.venv

say() { echo "${0##*/}: $*" >&2; }
die() { say "$*"; exit 1; }

# --- .venv

# prepare_venv NAME REQUIREMENT: have REQUIREMENT (a pip argument such as "-e .[dev]")
# installed in .venv.  Does nothing, and starts no Python, when that was done before.
prepare_venv() {
    is_prepared "$1" && return
    mkdir -p "$VENV" 2>/dev/null && [ -w "$VENV" ] ||
        die "cannot write to $VENV: put the checkout where it can be written," \
            "or install zkpy elsewhere with pip"
    base_python=$(find_python) || exit 1
    lock "$ROOT" "$base_python"
    is_prepared "$1" || fill_venv "$1" "$2"
    unlock
}

is_prepared() {
    [ -x "$VENV/bin/python" ] && [ "$(cat "$VENV/installed-$1" 2>/dev/null)" = "$(requirements)" ]
}

# What an installation depends on.  A virtual environment holds absolute paths, and its
# Python may be replaced by a later one under the same name.
requirements() {
    echo "$ROOT"
    readlink -f "$VENV/bin/python" || :
    cat "$ROOT/setup.cfg" "$ROOT/pyproject.toml" "$ROOT/setup.py"
}

fill_venv() {
    check_links
    has_space 100 || die "$NO_SPACE"
    # An environment that a developer made has no such mark, and stays.
    made_in=$(cat "$VENV/made-in" 2>/dev/null || echo "$ROOT")
    if [ "$made_in" != "$ROOT" ] || ! recent_enough "$VENV/bin/python"; then
        say "making $VENV with $("$base_python" --version)"
        make_venv "$base_python"
        echo "$ROOT" >"$VENV/made-in"
    fi
    # uv makes environments without pip.
    "$VENV/bin/python" -c 'import pip' 2>/dev/null || add_pip ||
        die "$VENV has no pip, and pip could not be added: remove $VENV, and try again"
    say "installing what setup.cfg asks for"
    # shellcheck disable=SC2086 # the requirement may be several words
    (cd "$ROOT" && { install_sources "$2" || install $2; }) ||
        die "pip could not install what setup.cfg asks for (see above)"
    [ ! -e "$VENV/made-in" ] || lead_to_compiled
    requirements >"$VENV/installed-$1"
}

check_links() {
    [ -d "$ROOT/zkpy/wire" ] && [ -d "$ROOT/zkpy/recipes" ] ||
        die "zkpy/wire and zkpy/recipes must be symbolic links, and this checkout has lost them:" \
            "clone it again with \`git clone -c core.symlinks=true\`"
}

# has_space MEGABYTES: neither venv nor pip names a full disk as the cause of an error.
has_space() {
    free=$(df -Pk "$VENV" | awk 'NR == 2 { print int($4 / 1024) }')
    NO_SPACE="$VENV needs $1 MB more, and its disk has $free MB left"
    [ "$free" -ge "$1" ]
}

# Python compiles what it imports, and pip would compile everything.  The newest release of a package
# may have no wheel for this machine, and need Rust.
install() {
    "$VENV/bin/python" -m pip install -qq --no-compile --prefer-binary --disable-pip-version-check "$@"
}

# The sources need setuptools alone.  With build isolation, pip would first install mypyc, which takes
# longer than all the rest.
# shellcheck disable=SC2086
install_sources() {
    case $1 in
    -e*) { install "setuptools>=70.1" && install --no-build-isolation $1; } 2>/dev/null ;;
    *) false ;;
    esac
}

recent_enough() {
    "$1" -c 'import sys; sys.exit(sys.version_info < (3, 11))' >/dev/null 2>&1
}

find_python() {
    for candidate in "${PYTHON:-python3}" python3.15 python3.14 python3.13 python3.12 python3.11; do
        if recent_enough "$candidate"; then
            command -v "$candidate"
            return
        fi
    done
    die "needs Python 3.11 or later; none found (set PYTHON to its path)"
}

# A pip outside puts pip into the environment in a fifth of the time that ensurepip takes.
add_pip() {
    "$base_python" -m pip --python "$VENV/bin/python" install -qq --no-compile pip >/dev/null 2>&1 ||
        "$VENV/bin/python" -m ensurepip --default-pip >/dev/null
}

# Debian ships `venv` without ensurepip, unless python3-venv is installed; virtualenv needs neither.
make_venv() {
    rm -rf "$VENV"
    why=$("$1" -m venv --without-pip "$VENV" 2>&1 && add_pip 2>&1) && return
    rm -rf "$VENV"
    "$1" -m virtualenv -q "$VENV" >/dev/null 2>&1 && return
    rm -rf "$VENV"
    die "$("$1" --version) can make no virtual environment with pip" \
        "(on Debian: apt-get install python3-venv): $why"
}

# --- the compiled core

# Name the state of the sources in directory $1 by their checksums: what is compiled from
# other ones must never run.
state_of() {
    (cd "$1" && {
        find setup.py setup.cfg pyproject.toml wire zkpy recipes -type f ! -name '*.pyc' |
            LC_ALL=C sort | tr '\n' '\0' | xargs -0 cksum
        readlink -f "$VENV/bin/python" || :
    } | cksum | tr ' ' -)
}

# Set COMPILED to where these sources are, or will be, installed with a compiled core; true if
# they are.
find_compiled() {
    COMPILED=$VENV/compiled/$(state_of "$ROOT")
    [ -f "$COMPILED/complete" ]
}

# A server may import from its build at any time, so it leaves its process id there.
# Set `python` to that of the compiled core, if these sources are compiled, else to that of .venv.
choose_python() {
    python=$VENV/bin/python
    if [ -z "${ZKPY_NO_EXTENSIONS:-}" ] && find_compiled; then
        python=$COMPILED/bin/python
        if [ -w "$COMPILED" ]; then
            is_used "$COMPILED" || :
            : >"$COMPILED/pid-$$"
        fi
    fi
}

# Have .venv/bin/zkpy run what scripts/serve runs.  pip writes one that runs the sources.
lead_to_compiled() {
    rm -f "$VENV/bin/zkpy"
    printf '#!/bin/sh\nexec "%s/scripts/zkpy" "$@"\n' "$ROOT" >"$VENV/bin/zkpy"
    chmod +x "$VENV/bin/zkpy"
}

# is_used BUILD: whether a process that did so is alive; forget the others.
is_used() {
    used=false
    for mark in "$1"/pid-*; do
        if kill -0 "${mark##*-}" 2>/dev/null; then used=true; else rm -f "$mark"; fi
    done
    $used
}

# --- one at a time

# lock DIRECTORY PYTHON: wait until no other script has it locked.  The lock ends with the
# processes that hold it, however they end.
lock() {
    exec 9<"$1"
    "$2" -c 'import fcntl; fcntl.flock(9, fcntl.LOCK_EX)'
}

unlock() { exec 9<&-; }
