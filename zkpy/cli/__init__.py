"""The commands of `zkpy`, one file each, on click.

A command's module is imported when it is called, so that `zkpy serve` starts without the others.
A command that only talks to a server imports neither the core nor `zkpy.config` until it needs
them, since health checks and scripts start it often.  tests/cli/test_quick_starts.py checks that.

The table of commands is in `main`.  These modules are no commands of their own:

    of the shell  shell_commands
    of check      port_table
    of config     config_compare, config_watch, values_file
    of log        log_selection
    of dump, load subtrees
    of lock       process_group, watchdog
    of status     configured_servers
    shared        child, client, formatting, numbers, options, parameters, recipe_client,
                  refusals, srvr, terminal
    children      embedded_server and controlled_server, the processes that `zkpy.embedded` and
                  `zkpy.testing` start
"""

import sys
from collections.abc import Sequence


def main(arguments: Sequence[str] | None = None) -> None:
    """The entry point of `zkpy` and of `python -m zkpy`."""
    if sys.platform == "win32":
        from zkpy.embedded.process import NOT_ON_WINDOWS

        sys.exit(f"zkpy: {NOT_ON_WINDOWS}")
    from zkpy.cli.main import run

    run(list(sys.argv[1:] if arguments is None else arguments))
