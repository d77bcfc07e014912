"""Quotas in `zkpy shell`: each is two znodes below `/zookeeper/quota`, as with zkCli.sh."""

from typing import Final

import click
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from zkpy.cli.shell_commands.arguments import QUOTA, command, parse_positive, parse_quota_path
from zkpy.cli.shell_commands.context import Context, join, walk

NO_LIMIT: Final = -1
_LIMITS: Final = {
    "count": ("-n", "Soft limit of znodes."),
    "bytes": ("-b", "Soft limit of bytes."),
    "countHardLimit": ("-N", "Hard limit of znodes."),
    "byteHardLimit": ("-B", "Hard limit of bytes."),
}
"""Name in the znode of limits -> option and help."""
PATH: Final = click.argument("path", type=parse_quota_path)


def limits_path(path: str) -> str:
    return f"{QUOTA}{path.rstrip('/')}/zookeeper_limits"


def parse_limits(text: str) -> dict[str, int]:
    """`count=1,bytes=2=;byteHardLimit=3;countHardLimit=4`; -1 and absent mean no limit."""
    found = dict.fromkeys(_LIMITS, NO_LIMIT)
    for part in text.replace(";", ",").split(","):
        name, _, value = part.strip("=").partition("=")
        if name in found and value.lstrip("-").isdigit():
            found[name] = int(value)
    return found


def encode_limits(limits: dict[str, int]) -> str:
    return (
        f"count={limits['count']},bytes={limits['bytes']}=;"
        f"byteHardLimit={limits['byteHardLimit']};countHardLimit={limits['countHardLimit']}"
    )


def read_limits(client: KazooClient, path: str) -> dict[str, int]:
    return parse_limits(client.get(limits_path(path))[0].decode("utf-8", "replace"))


@command("quota", "listquota")
@PATH
def list_quota(context: Context, path: str) -> None:
    """Show the quota of a znode."""
    try:
        limits = read_limits(context.client, path)
    except NoNodeError:
        context.tell(f"{path} has no quota")
        return
    for name, value in limits.items():
        context.tell(f"{name}: {'no limit' if value < 0 else value}")
    for what, used in read_use(context.client, path).items():
        context.tell(f"{what} now: {used}")


def read_use(client: KazooClient, path: str) -> dict[str, int]:
    """The server's own count, which it keeps for paths with a quota."""
    try:
        stats = client.get(f"{QUOTA}{path}/zookeeper_stats")[0].decode("utf-8", "replace")
    except NoNodeError:
        from zkpy.cli.client.requests import count_descendants

        return {"znodes": count_descendants(client, path) + 1}
    found = parse_limits(stats)
    return {"znodes": found["count"], "bytes": found["bytes"]}


@command(
    "setquota",
    options=[
        click.Option([option, name], type=parse_positive, metavar="N", help=about)
        for name, (option, about) in _LIMITS.items()
    ],
)
@PATH
def set_quota(context: Context, path: str, **given: int | None) -> None:
    """Limit the size of a subtree; limits without an option stay as they are."""
    client = context.client
    wanted = {name: value for name, value in given.items() if value is not None}
    if not wanted:
        raise click.UsageError("give a limit: -n, -b, -N or -B")
    if client.exists(path) is None:
        raise NoNodeError
    try:
        limits = read_limits(client, path) | wanted
        client.set(limits_path(path), encode_limits(limits).encode())
    except NoNodeError:
        _refuse_nested(client, path)
        limits = parse_limits("") | wanted
        client.create(limits_path(path), encode_limits(limits).encode(), makepath=True)
        client.create(f"{QUOTA}{path}/zookeeper_stats", b"count=-1,bytes=-1")
    _warn_of_use(context, path, limits)


def _warn_of_use(context: Context, path: str, limits: dict[str, int]) -> None:
    """Warn if the subtree is larger than a limit: a hard one may refuse the next write."""
    use = read_use(context.client, path)
    for name, limit in limits.items():
        what = "znodes" if name.startswith("count") else "bytes"
        if 0 <= limit < use.get(what, 0):
            context.tell(f"warning: {name} is {limit}, but there are {use[what]} {what}")


def _refuse_nested(client: KazooClient, path: str) -> None:
    """Refuse a quota above or below another one, as zkCli.sh does."""
    above = path
    while above != "/":
        above = above.rpartition("/")[0] or "/"
        if client.exists(limits_path(above)) is not None:
            raise click.UsageError(f"{path}: {above} has a quota that covers this path")
    if client.exists(QUOTA + path) is not None:
        for below in walk(client, QUOTA + path):
            if below.endswith("/zookeeper_limits"):
                covered = below.removeprefix(QUOTA).removesuffix("/zookeeper_limits")
                raise click.UsageError(f"{path}: {covered} below it has a quota")


@command(
    "delquota",
    options=[
        click.Option([option, name], is_flag=True, help=about)
        for name, (option, about) in _LIMITS.items()
    ],
)
@PATH
def delete_quota(context: Context, path: str, **given: bool) -> None:
    """Remove a quota, or the limits that are named."""
    client = context.client
    named = [name for name, wanted in given.items() if wanted]
    try:
        limits = read_limits(client, path)
    except NoNodeError:
        raise click.UsageError(f"{path} has no quota") from None
    if named:
        limits |= dict.fromkeys(named, NO_LIMIT)
        client.set(limits_path(path), encode_limits(limits).encode())
    else:
        _remove_quota(client, path)


def _remove_quota(client: KazooClient, path: str) -> None:
    """Delete the two znodes, and the parents that are empty then."""
    at = QUOTA + path
    for name in ("zookeeper_limits", "zookeeper_stats"):
        if client.exists(join(at, name)) is not None:
            client.delete(join(at, name))
    while at != QUOTA and not client.get_children(at):
        client.delete(at)
        at = at.rpartition("/")[0]
