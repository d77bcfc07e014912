"""`zkpy dump PATH`: writes a subtree of znodes as JSON, level by level."""

import posixpath
import sys
from collections.abc import Iterator

import click
from kazoo.exceptions import NoNodeError

from zkpy.base.errors import ConfigError
from zkpy.base.words import counted
from zkpy.cli.client import pipeline
from zkpy.cli.client.link import DEFAULT_TIMEOUT_S, Client
from zkpy.cli.options import timeout_option
from zkpy.cli.parameters import ZnodePath
from zkpy.cli.recipe_client import Connection, connection_options
from zkpy.cli.subtrees import dump_file
from zkpy.cli.subtrees.plan import belongs_to_servers, has_hidden_hash, list_paths


@click.command()
@click.argument("path", type=ZnodePath())
@timeout_option(DEFAULT_TIMEOUT_S)
@connection_options
def dump(path: str, timeout: float, connection: Connection) -> None:
    """Print a subtree of znodes as JSON, for `zkpy load`.

    The dump has data and ACLs. It leaves out ephemeral znodes. Clients cannot recognise containers
    and TTL znodes, so they become ordinary znodes. Changes during the dump may be in it or not.

    The server may be Apache ZooKeeper 3.6 or later.
    """
    out = sys.stdout.buffer
    count = 0
    with pipeline.connected(connection, timeout) as client:
        for znode in pipeline.with_progress(_walk(client, path), "znodes dumped"):
            out.write(b",\n" if count else b"[\n")
            out.write(dump_file.encode(znode))
            count += 1
    if not count:
        raise ConfigError(f"{path}: no such znode, or it is ephemeral")
    out.write(b"\n]\n")  # A failed dump lacks this end, so `zkpy load` refuses it.
    out.flush()
    click.echo(f"Dumped {counted(count, 'znode', grouped=True)}.", err=True)


def _walk(client: Client, top: str) -> Iterator[dump_file.Znode]:
    ephemerals: list[str] = []
    hidden: list[str] = []
    level = [top]
    while level:
        parents = []
        for znode, stat in pipeline.read(client, level, hidden):
            if stat.ephemeralOwner:
                ephemerals.append(znode.path)
            elif has_hidden_hash(znode.acl):
                hidden.append(znode.path)
            else:
                yield znode
                if stat.numChildren:
                    parents.append(znode.path)
        if hidden:
            raise ConfigError(
                f"the dump is incomplete, because ACLs hide the data or the digests of "
                f"{list_paths(hidden)}. Use --auth with an identity that has the rights r and a"
            )
        level = list(_children(client, parents))
    if ephemerals:
        click.echo(f"Left out {list_paths(ephemerals, 'ephemeral znode')}.", err=True)


def _children(client: Client, parents: list[str]) -> Iterator[str]:
    sent = ((parent, client.get_children_async(parent)) for parent in parents)
    for parent, names in pipeline.in_bursts(sent):
        if isinstance(names, NoNodeError):
            continue
        pipeline.check(parent, names)
        for name in sorted(names):
            path = posixpath.join(parent, name)
            if belongs_to_servers(client, path) and not belongs_to_servers(client, parent):
                click.echo(f"Left out {path}, which belongs to the servers.", err=True)
            else:
                yield path
