"""Writes the committed membership to a file beside zoo.cfg.

In: the voter set in force.  Out: the file that `dynamicConfigFile` names, replaced
atomically with the present `server.N` lines and their version; without that key,
`ZOO.CFG.dynamic.VERSION`, one for each version, as ZooKeeper names them.

The server never writes zoo.cfg itself.  A restart needs neither file, since the members and their
addresses are in the data directory.  The files are for people, for tools, and for a server that
has lost its data directory.  So a failure to write one is only a warning.

A server that is no member keeps the file that it was started with: with the new one it could not
start again to join once more.
"""

import logging
import os
import tempfile

from zkpy.base import membership
from zkpy.config import Config
from zkpy.replica.membership import known_to, version_of
from zkpy.zab.quorum import VoterSet

log = logging.getLogger("zkpy.server")


def keep(config: Config, voters: VoterSet) -> None:
    """Write the members of a set that is in force, if the log has their addresses."""
    known = known_to(voters)
    version = version_of(voters)
    path = path_for(config, version)
    settled = version > 0 and not voters.joint
    if not settled or config.server_id not in known.servers or path is None:
        return
    text = membership.show(str(known), version) + "\n"
    try:
        if read(path) != text.encode():
            replace(path, text)
            log.info("wrote the membership of version %x to %s", version, path)
    except OSError as why:
        log.warning("%s: cannot write the membership to this file: %s", path, why.strerror)


def path_for(config: Config, version: int) -> str | None:
    """None for a server without a zoo.cfg."""
    if config.dynamic_file is not None:
        return config.dynamic_file
    beside = os.path.isfile(config.source)
    return f"{config.source}.dynamic.{version:x}" if beside else None


def read(path: str) -> bytes | None:
    try:
        with open(path, "rb") as file:
            return file.read()
    except FileNotFoundError:
        return None


def replace(path: str, text: str) -> None:
    """Replace a file.  At any moment, and after a crash, it is the old one or the new one."""
    directory = os.path.dirname(path) or "."
    descriptor, temporary = tempfile.mkstemp(dir=directory, prefix=os.path.basename(path) + ".")
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
            os.fchmod(file.fileno(), 0o644)
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
