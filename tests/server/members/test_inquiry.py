"""A server asks a running member for the members, with the TLS and the login of a link."""

import asyncio
import socket
import struct
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.server.members.wired import HOST, logged, wired
from zkpy.base.membership import PeerAddress, parse_configuration
from zkpy.server.members import inquiry
from zkpy.server.members.inquiry import NO_GREETING, NO_LIST, ask_for_members, write_answer
from zkpy.server.members.links import QUESTION
from zkpy.start.facts import Answer
from zkpy.wire.peer import (
    FRAME,
    NO_CLUSTER,
    PROTOCOL_VERSION,
    FollowerInfo,
    Hello,
    Login,
    Step,
    encode_message,
)
from zkpy.zab.quorum import VoterSet

LOOPS = ["uvloop"]
OURS = b"o" * 16
HELLO = encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 2, 7))
LINE = "server.2=zk2:1:2:participant"


async def ask(it, lines, port=None):
    asker = it.build(4, lines, knows=(1, 4))
    mechanism = asker.mechanism if asker.config.members_access.authenticates else None
    address = PeerAddress(HOST, port or it.numbers(1)[0], 0)
    arguments = asker.config, asker.certificates, mechanism, address
    return await asyncio.to_thread(ask_for_members, *arguments)


@pytest.mark.parametrize("token", ["", "prod ü\n"])
async def test_the_answer_has_the_members_in_force_or_else_those_in_the_files(settings, token):
    async with wired(settings) as it:
        one = await it.start(1, "reconfig", token=token)
        one.cluster_id, files = OURS, Answer(one.config.membership, 0, OURS, token)
        for without_addresses in (logged(it.lines(1, 4), 0), VoterSet.of([1]).at(5)):
            one.voter_sets = without_addresses, logged(it.lines(1), 9)
            assert await ask(it, "") == files
        one.voter_sets = logged(it.lines(1, 4), 5), logged(it.lines(1), 9)
        assert await ask(it, "") == Answer(parse_configuration(it.lines(1, 4)), 5, OURS, token)
        assert one.calls == []


def test_an_answer_without_a_token_is_the_text_of_the_configuration():
    assert write_answer(LINE, 0x1F, "") == f"{LINE}\nversion=1f"


@pytest.mark.parametrize(
    ("asker", "member", "why"),
    [
        ("tls", "reconfig tls", None),
        ("unified", "reconfig", None),
        ("etcd certificate", "reconfig", None),
        ("etcd certificate", "reconfig tls", None),
        ("unified", "reconfig tls", NO_GREETING),
        ("etcd", "reconfig tls", NO_GREETING),
        ("tls", "reconfig tls other-certificate", f"its certificate does not name {HOST}"),
        ("tls any-host", "reconfig tls other-certificate", None),
        ("tls other-certificate", "tls", NO_LIST),
        ("logs-in", "reconfig needs-login", None),
        ("logs-in tls", "reconfig needs-login tls", None),
        ("", "reconfig needs-login", "the server there demands a login"),
        ("logs-in wrong-password", "reconfig needs-login", "refuses this server's login"),
        ("logs-in", "reconfig", "that server takes no login"),
    ],
)
async def test_the_question_needs_what_a_link_needs(settings, asker, member, why):
    async with wired(settings) as it:
        await it.start(1, member)
        answer = await ask(it, asker)
        assert isinstance(answer, Answer) if why is None else why in answer


async def test_a_member_without_reconfig_does_not_list_its_members(settings):
    async with wired(settings) as it:
        one = await it.start(1)
        assert not isinstance(await ask(it, ""), Answer) and one.calls == []


async def test_a_mechanism_in_which_the_asker_begins_needs_one_ticket():
    """As Kerberos does."""
    begun, attempt = [], Mock()

    async def begin(sid, host):
        begun.append(sid)
        return attempt, b"ticket"

    asker, member = socket.socketpair()
    with asker, member, asker.makefile("rb") as incoming:
        member.sendall(encode_message(Login(2, b"GSSAPI", Step.DONE, b"proof")))
        mechanism = SimpleNamespace(name=b"GSSAPI", begin=begin)
        await asyncio.to_thread(inquiry._log_in, asker, incoming, mechanism, HOST)
    assert len(begun) == 1 and attempt.finish.call_args.args == (b"proof",)


async def answer_with(it, lines, *replies):
    """Ask a server that sends one of the replies for each thing that it hears, and then closes."""

    async def serve(reader, writer):
        for each in replies:
            await reader.read(5000)
            writer.write(each)
        writer.close()

    async with await asyncio.start_server(serve, HOST, 0) as server:
        return await ask(it, lines, server.sockets[0].getsockname()[1])


@pytest.mark.parametrize(
    "said",
    [
        HELLO + f"{LINE}\nversion=1".encode(),
        HELLO + f"{LINE}\n".encode(),
        encode_message(FollowerInfo(3, 0, NO_CLUSTER)),
        struct.pack(">I", 0) + HELLO[4 : FRAME.size],
        struct.pack(">I", inquiry.ANSWER_BYTES_MAX + 1) + HELLO[4:],
        b"HTTP/1.1 400 Bad Request\r\n\r\n",
    ],
    ids=["cut off", "no version", "no greeting", "empty frame", "long frame", "HTTP"],
)
async def test_a_part_of_an_answer_or_another_protocol_is_no_list(settings, said):
    async with wired(settings) as it:
        assert await answer_with(it, "", said) == NO_LIST


async def test_a_server_that_lets_any_login_pass_is_not_believed(settings):
    done = encode_message(Login(2, b"DIGEST-MD5", Step.DONE, b"rspauth=0"))
    async with wired(settings) as it:
        answer = await answer_with(it, "logs-in", done, HELLO + f"{LINE}\nversion=1\n".encode())
        assert answer == "the other side does not know the password"


async def test_a_link_that_is_up_answers_no_question(settings):
    async with wired(settings) as it:
        one = await it.start(1, "reconfig")
        reader, writer = await it.connect(1, HELLO)
        await one.until(("up", 2))
        writer.write(QUESTION)
        await one.until(("up", 2), ("down", 2))
        assert b"server." not in await reader.read(5000)


async def test_a_server_without_a_certificate_asks_once(settings, monkeypatch):
    monkeypatch.setattr(inquiry, "_ask", asked := Mock(return_value=NO_GREETING))
    async with wired(settings) as it:
        assert await ask(it, "etcd") == NO_GREETING and asked.call_count == 1
