"""A server that a program brings along.  See docs/guides/programs/embedding.md.

    from zkpy.embedded import EmbeddedServer

`server` supervises the server's process, which runs `zkpy.cli.embedded_server`.  `process` starts
and ends such processes, also for `zkpy.testing` and `zkpy ensemble`.  `heritage` keeps the
program's signals, variables and modules away from its server.
"""

from zkpy.embedded.server import EmbeddedServer, StartError

__all__ = ["EmbeddedServer", "StartError"]
