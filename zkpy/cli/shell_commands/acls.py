"""ACLs and identities in `zkpy shell`."""

import re
from collections.abc import Iterable
from typing import Final

import click
from kazoo.security import ACL, Id

from zkpy.cli.formatting import show_stat
from zkpy.cli.shell_commands.arguments import OLD_VERSION, PATH, STAT, VERSION, command, flag
from zkpy.cli.shell_commands.context import Context, walk

PERMS: Final = {"r": 1, "w": 2, "c": 4, "d": 8, "a": 16}
SUBTREE: Final = flag("-R", "subtree", "Set it in the whole subtree.")


def parse_acl(text: str) -> list[ACL]:
    """`scheme:id:perms`, comma-separated; the id may hold colons.  A comma that is escaped, or
    is followed by `NAME=`, belongs to the subject of a certificate: `x509:CN=ann,O=Example:r`."""
    return [_parse_entry(entry) for entry in re.split(r"(?<!\\),(?! *[\w.]+=)", text)]


def _parse_entry(entry: str) -> ACL:
    scheme, colon, rest = entry.partition(":")
    name, last, perms = rest.rpartition(":")
    if not colon or not last or not perms or set(perms) - set(PERMS):
        raise click.UsageError(
            f"{entry} is not an ACL: scheme:id:perms, where perms are letters of cdrwa "
            "(put quotes around data with spaces)"
        )
    return ACL(sum(PERMS[each] for each in set(perms)), Id(scheme, name))


def show_acl(acl: Iterable[ACL]) -> str:
    return ",".join(
        f"{each.id.scheme}:{each.id.id}:" + "".join(p for p in "cdrwa" if each.perms & PERMS[p])
        for each in acl
    )


@command("getAcl")
@PATH
@STAT
def get_acl(context: Context, path: str, stat: bool) -> None:
    """Show the ACL of a znode."""
    acl, found = context.client.get_acls(path)
    for each in acl:
        context.tell(show_acl([each]))
    if stat:
        context.tell(show_stat(found))


@command("setAcl")
@PATH
@click.argument("acl")
@STAT
@SUBTREE
@VERSION
@OLD_VERSION
def set_acl(context: Context, path: str, acl: str, stat: bool, subtree: bool, version: int) -> None:
    """Set the ACL of a znode: scheme:id:perms,..."""
    wanted = parse_acl(acl)
    paths = walk(context.client, path) if subtree else [path]
    stats = []
    for each in paths:
        stats.append(context.client.set_acls(each, wanted, version=version))
        if f"{each}/".startswith("/zkpy/calls/") and not stats[-1].aversion:
            context.tell(f"{each} keeps its ACL, which hides the key that signs health checks")
    if stat:
        context.tell(show_stat(stats[0]))


@command("acl")
@PATH
@click.argument("acl", required=False)
@STAT
@SUBTREE
@VERSION
def acl(
    context: Context, path: str, acl: str | None, stat: bool, subtree: bool, version: int
) -> None:
    """Show the ACL of a znode, or set it: scheme:id:perms,..."""
    if acl is None:
        get_acl(context, path, stat)
    else:
        set_acl(context, path, acl, stat, subtree, version)


@command("addauth")
@click.argument("scheme")
@click.argument("auth", default="")
def add_auth(context: Context, scheme: str, auth: str) -> None:
    """Authenticate this session."""
    context.link.add_auth(scheme, auth)


@command("whoami")
def who_am_i(context: Context) -> None:
    """Show the identities of this session."""
    from zkpy.cli.client.requests import who_am_i

    for scheme, user in who_am_i(context.client):
        context.tell(f"{scheme}: {user}")
