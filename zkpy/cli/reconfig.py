"""`zkpy reconfig`: change the members of an ensemble, after showing what that means.

The plan is made from `/zookeeper/config`, and the request names the version that it was made
from, so that the ensemble changes as shown or not at all.  Exit code 0 if the change was made
(with --dry-run: if it could be), 1 if the plan or the server refused it, 2 if the command was
wrong.

A dry run changes nothing; it succeeds only if every check that can be made from here succeeds.
"""

import contextlib
import logging
import sys
from collections.abc import Iterator, Mapping
from typing import Final

import attrs
import click
from kazoo.client import KazooClient
from kazoo.exceptions import (
    BadArgumentsError,
    BadVersionError,
    KazooException,
    SystemZookeeperError,
    ThrottledOpError,
)

from zkpy.base import membership
from zkpy.base.membership import Configuration, ServerSpec
from zkpy.cli.client.security import PLAIN, AuthenticatingClient, Tls, identity_options
from zkpy.cli.options import (
    auth_option,
    server_option,
    timeout_option,
    tls_options,
)
from zkpy.cli.refusals import explain
from zkpy.cli.shell_commands.arguments import ANY_VERSION
from zkpy.cli.shell_commands.members import CONFIG, join_ids, join_lines, read_members
from zkpy.cli.srvr import ask_srvr, why_no_session

DONE, REFUSED = 0, 1
NO_DATA_VERSION: Final = 2**31 - 1
"""No `/zookeeper/config` has this version, so a write that expects it always fails."""
MEMBER_MODES: Final = ("leader", "follower", "observer")
"""Modes of servers that follow a leader; the others cannot be synchronised with it."""


class Refusal(Exception):
    """The change is refused; the message says why."""


class Doubt(Exception):
    """A dry run cannot tell whether the change would succeed; the message says why."""


@attrs.define(frozen=True)
class Wish:
    """The change that was asked for."""

    joining: str = ""
    leaving: str = ""
    members: str = ""

    @property
    def lists(self) -> tuple[str | None, str | None, str | None]:
        """In the order and form of the request."""
        return self.joining or None, self.leaving or None, self.members or None


@click.command(short_help="Change the members of an ensemble.")
@server_option("Servers of the ensemble. One of them is used.", metavar="HOST:PORT[,...]")
@timeout_option(10.0)
@auth_option(
    "Authenticate, for example digest:super:PASSWORD; the ACL of /zookeeper/config decides "
    "who may write."
)
@tls_options
@click.option(
    "--add",
    multiple=True,
    metavar="N=HOST:QUORUM:ELECTION[:ROLE];CLIENT",
    help="Add a server, or change its line. Repeatable.",
)
@click.option("--remove", multiple=True, metavar="N[,...]", help="Remove servers.")
@click.option(
    "--members",
    type=click.Path(exists=True, dir_okay=False),
    metavar="FILE",
    help="Replace all members by the server.N lines of this file.",
)
@click.option(
    "--from-version",
    metavar="HEX",
    help="Change the members only if this is the version of the current membership.",
)
@click.option("--dry-run", is_flag=True, help="Show the plan and change nothing.")
def reconfig(
    server: str,
    timeout: float,
    identities: list[tuple[str, str]],
    tls: Tls,
    add: tuple[str, ...],
    remove: tuple[str, ...],
    members: str | None,
    from_version: str | None,
    dry_run: bool,
) -> None:
    """Change the members of an ensemble; the servers need reconfigEnabled=true."""
    if bool(members) == bool(add or remove):
        raise click.UsageError("give either --members, or --add and --remove")
    wish = Wish(join_lines(add), join_ids(remove), read_members(members) if members else "")
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # this command reports what matters
    server = server.partition("/")[0]  # A chroot would hide /zookeeper/config.
    client = AuthenticatingClient(server, **tls.options(), **identity_options(identities))
    try:
        if not client.meet(timeout):
            sys.exit(_complain(f"zkpy: {why_no_session(server, tls)}"))
        carry_out(client, wish, parse_version(from_version), dry_run, tls)
    except KazooException as why:
        sys.exit(_complain(f"refused: {explain(why)}"))
    except Refusal as why:
        sys.exit(_complain(f"refused: {why}"))
    except Doubt as why:
        sys.exit(_complain(f"unknown: {why}"))
    finally:
        client.stop()
        client.close()


def parse_version(text: str | None) -> int:
    try:
        return ANY_VERSION if text is None else int(text, 16)
    except ValueError:
        raise click.UsageError(
            f"{text} is not a version in hexadecimal, such as 100000002"
        ) from None


def _complain(text: str) -> int:
    click.echo(text, err=True)
    return REFUSED


def carry_out(
    client: KazooClient, wish: Wish, expected: int, dry_run: bool, tls: Tls = PLAIN
) -> None:
    """Show the plan, then carry it out."""
    text = client.get(CONFIG)[0].decode()
    version = membership.version_in(text)
    if not version:
        raise Refusal(
            "the server has no dynamic configuration: its zoo.cfg needs reconfigEnabled=true and "
            "a server.N line for itself"
        )
    if expected not in (ANY_VERSION, version):
        raise Refusal(f"the current version is {version:x}, not {expected:x}")
    now = membership.parse_configuration(text)
    then = plan(now, wish)
    for line in describe(now, then, version):
        click.echo(line)
    if dry_run:
        rehearse(client, wish, now, then, text, tls)
        return
    try:
        data, _ = client.reconfig(*wish.lists, version)
    except BadArgumentsError:
        check_voters_left(now, then)  # the one reason that the plan cannot know
        raise
    click.echo(f"done: version {membership.version_in(data.decode()):x}")


# --- the plan -------------------------------------------------------------------------


def plan(now: Configuration, wish: Wish) -> Configuration:
    """The members after the change.  Refusal for what a server would refuse too, and for removing
    a server that is not a member, which a server accepts without effect."""
    try:
        new = membership.change(now, wish.joining, wish.leaving, wish.members, 1)
        membership.check_servers(new)
    except ValueError as why:
        raise Refusal(str(why)) from None
    for sid in membership.parse_leaving(wish.leaving):
        if sid not in now.servers:
            raise Refusal(
                f"server.{sid} is not a member; the members are {listed(sorted(now.servers))}"
            )
    return new


def describe(now: Configuration, then: Configuration, version: int) -> Iterator[str]:
    yield f"now:    version {version:x}, {count(now)}"
    changes = list(differences(now, then))
    yield from (f"change: {line}" for line in changes or ["none"])
    yield f"then:   {count(then)}"
    if len(now.voters) > 1 and len(then.voters) == 1:
        yield "note:   refused unless the servers have standaloneEnabled=false"
    voters = len(then.voters)
    if then.by_majority and voters % 2 == 0:
        yield f"note:   {voters} voters tolerate no more failures than {voters - 1}"


def count(configuration: Configuration) -> str:
    voters, observers = configuration.voters, configuration.observers
    text = f"voters {listed(voters)}" + (f", observers {listed(observers)}" if observers else "")
    if not configuration.by_majority:
        return f"{text}; quorums by groups and weights"
    quorum = len(voters) // 2 + 1
    return f"{text}; a quorum is {quorum} of {len(voters)}, {len(voters) - quorum} may fail"


def listed(sids: list[int]) -> str:
    return " ".join(map(str, sids))


def differences(now: Configuration, then: Configuration) -> Iterator[str]:
    for sid in sorted({*now.servers, *then.servers}):
        before, after = now.servers.get(sid), then.servers.get(sid)
        if before is None and after is not None:
            yield f"server.{sid} joins as {role_of(after)}: {after}"
        elif after is None and before is not None:
            yield f"server.{sid}, {role_of(before)}, leaves: {before}"
        elif before is not None and after is not None and str(before) != str(after):
            yield f"server.{sid} changes from {before} to {after}"
    if (now.groups, now.weights) != (then.groups, then.weights):
        yield "other groups or weights"


def role_of(spec: ServerSpec) -> str:
    return "an observer" if spec.observer else "a voter"


# --- the dry run ----------------------------------------------------------------------


def rehearse(
    client: KazooClient, wish: Wish, now: Configuration, then: Configuration, text: str, tls: Tls
) -> None:
    """Make the leader's checks in its order; the first that fails raises its exception."""
    answers = {sid: ask_member(then.servers[sid], tls) for sid in then.voters}
    for sid, answer in answers.items():
        click.echo(f"ready:  server.{sid} {answer.text}")
    # Send the change for an outdated version, so that it is refused in any case: as a version
    # mismatch only if reconfigEnabled is set and no other reconfig is in progress.
    with contextlib.suppress(BadVersionError):
        client.reconfig(*wish.lists, membership.version_in(text) - 1)
    check_voters_left(now, then)
    check_quorum(then, answers)
    # Send a write that must fail: the server checks the ACL before the version. A full disk, which
    # refuses this write, does not refuse a reconfig.  Before 0.5.0, its error was ThrottledOp.
    with contextlib.suppress(BadVersionError, SystemZookeeperError, ThrottledOpError):
        client.set(CONFIG, text.encode(), NO_DATA_VERSION)


def check_voters_left(now: Configuration, then: Configuration) -> None:
    """An ensemble may shrink to one voter only with standaloneEnabled=false, which is not visible
    from here."""
    if len(now.voters) > 1 and len(then.voters) == 1:
        raise Refusal(
            "1 voter would be left; at least 2 are required "
            "unless the servers have standaloneEnabled=false"
        )


@attrs.define(frozen=True)
class Answer:
    """The state of one member."""

    text: str
    ready: bool | None = False
    """None if it is unknown."""


def check_quorum(then: Configuration, answers: Mapping[int, Answer]) -> None:
    """Refusal if no quorum of the new voters can be synchronised; only the leader knows whether
    one is."""
    ready = [sid for sid, answer in answers.items() if answer.ready]
    perhaps = [sid for sid, answer in answers.items() if answer.ready is not False]
    if not then.is_quorum(perhaps):
        raise Refusal("no quorum of the new voters answers")
    if not then.is_quorum(ready):
        raise Doubt(
            "a quorum of the new voters may be missing: some of them have no client address"
        )


def ask_member(spec: ServerSpec, tls: Tls) -> Answer:
    """Ask by the four-letter word `srvr`, which every server answers."""
    if spec.client is None:
        return Answer("has no client address, so its state is unknown", None)
    client = attrs.evolve(spec.client, host=spec.client.host or spec.addresses[0].host)
    try:
        return read_answer(ask_srvr(client.host, client.port, tls))
    except OSError:
        if tls.is_on:  # Beside a secureClientPort, the port in a member's line is plain.
            return ask_member(spec, PLAIN)
        return Answer(f"does not answer at its client address ({client})")


def read_answer(lines: list[str]) -> Answer:
    for line in lines:
        mode = line.removeprefix("Mode: ")
        if mode != line:
            return Answer(f"serves as {mode}", mode in MEMBER_MODES)
    return Answer("is running, but not serving")
