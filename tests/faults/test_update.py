"""An ensemble is updated to this release, and taken back, one member at a time and under load.
Programs and settings that were written for the older release still work.
"""

import asyncio
import json
import re
import shutil
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.faults.cluster import SERVING_S, Cluster, release_command
from tests.faults.run import ROLLING_TIMEOUT_MS, SETTINGS
from tests.faults.session import Session
from tests.releases import LAST_RELEASE, RELEASES, check_out
from tests.replica.lone_leader import ANN, BOB, CEM, DAN, JANE, SUPER, Preparing, create
from tests.replica.test_lag import Requests
from tests.server.authority import Authority, lines_of
from tests.server.consul.test_catalog_ensemble import Port
from tests.state.histories import history
from zkpy.config.given import KEYS
from zkpy.config.tls import MEMBERS
from zkpy.simulator.workload import Mix
from zkpy.simulator.world import MS
from zkpy.state.apply import ReplicatedState
from zkpy.testing.realserver import free_ports
from zkpy.testing.relays import HOST
from zkpy.wire import txn
from zkpy.wire.codes import OpCode
from zkpy.wire.peer import PROTOCOL_VERSION
from zkpy.wire.records import ReconfigRequest

TTL_S = 5
BEATS_MIN = 4
ROOT = Path(__file__).parents[2]
RECONFIG = """
reconfigEnabled=true
DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="""
LOGINS = """
quorum.auth.enableSasl=true
quorum.auth.learnerRequireSasl=true
quorum.auth.serverRequireSasl=true
java.security.auth.login.config={jaas}"""
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
JAAS = f"""
QuorumServer {{ {MODULE} user_zk="a secret"; }};
QuorumLearner {{ {MODULE} username="zk" password="a secret"; }};"""
OPERATIONS = "set register create delete ephemeral sequential multi get children sync".split()


with_last_release = pytest.mark.parametrize("older", [LAST_RELEASE], indirect=True)


@pytest.fixture(scope="module", params=RELEASES)
def older(request, tmp_path_factory):
    """Source of the older release."""
    source = check_out(request.param, tmp_path_factory)
    print_path = [*release_command(source), "-c", "import zkpy; print(zkpy.__file__)"]
    assert str(source) in subprocess.check_output(print_path, text=True)
    return source


def find_offered(source, *arguments):
    """What that release offers to programs."""
    command = [*release_command(source), ROOT / "tests/faults/offered.py", *arguments]
    return json.loads(subprocess.check_output(command))


FIRST_AND_LAST = [RELEASES[0], LAST_RELEASE]
DOCUMENTED = re.compile(
    r"(?:\nfrom |names from `)((?:zkpy\.)?(?:recipes\.|testing|embedded)[\w.]*)"
)
"""The modules that the examples of a manual import, or that its reference describes."""


@pytest.mark.parametrize("older", FIRST_AND_LAST, indirect=True)
def test_programs_of_the_older_release_find_what_they_name(older):
    """Parameters keep their names and places, and new ones are optional."""
    pages = (older / "docs").rglob("*.md")
    documented = "".join(page.read_text(encoding="utf-8") for page in pages)
    modules = set(DOCUMENTED.findall(documented))
    assert len(modules) >= 10
    before, now = find_offered(older, *modules), find_offered(ROOT, "--imported", *modules)
    assert not before.keys() - now.keys()
    for name, parameters in before.items():
        ours = {each[0]: each for each in now[name]}
        by_place = [each[0] for each in parameters if each[1].startswith("POSITIONAL")]
        assert list(ours)[: len(by_place)] == by_place, name
        assert {each[0] for each in parameters} <= ours.keys(), name
        needed = {each[0] for each in parameters if each[2]}
        assert {each for each, _, is_needed in ours.values() if is_needed} <= needed, name


def find_keys(source):
    """The keys of zoo.cfg that have an effect: those that the release declares.  The first
    release lists them in a table of the docs instead."""
    if (source / "zkpy" / "config" / "given.py").exists():
        program = "from zkpy.config.given import KEYS; print(*KEYS)"
        printed = subprocess.check_output([*release_command(source), "-c", program], text=True)
        return set(printed.split())
    text = (source / "docs" / "configuration.md").read_text(encoding="utf-8")
    table = text.partition("## Keys that have an effect")[2].partition("\n## ")[0]
    column = "".join(re.findall(r"^\| (`.*?) \|", table, re.MULTILINE))
    return set(re.findall(r"`([^`]+)`", column))


def test_settings_of_the_older_release_still_have_an_effect(older):
    assert len(find_keys(older)) > 100
    assert find_keys(older) <= KEYS.keys() | {"server.N", "group.N", "weight.N"}


REPLAY = """
import json, sys
from zkpy.state.apply import ReplicatedState

# In the older release, `wire` is a package of its own.
txn = sys.modules.get("zkpy.wire.txn") or sys.modules["wire.txn"]
try:
    from zkpy.state.snapshot import SnapshotWriter, load
except ImportError:  # the older release calls it an image
    from zkpy.state.image import ImageWriter as SnapshotWriter, load

given = json.load(sys.stdin)
snapshot = [bytes.fromhex(chunk) for chunk in given["snapshot"]]
state, digests = load(snapshot) if snapshot else ReplicatedState.founded(), []
for zxid, data in given["txns"]:
    state.apply(zxid, *txn.decode(bytes.fromhex(data)))
    digests.append(state.digest)
writer = SnapshotWriter(state)
chunks = iter(lambda: writer.next_chunk(1000), None)
json.dump({"digests": digests, "snapshot": [chunk.hex() for chunk in chunks]}, sys.stdout)
"""


def replay(source, snapshot, steps):
    """Let that release load the snapshot, apply the transactions, and write another snapshot."""
    txns = [(zxid, txn.encode(header, made).hex()) for zxid, header, made in steps]
    answer = subprocess.run(
        [*release_command(source), "-c", REPLAY],
        input=json.dumps({"snapshot": snapshot, "txns": txns}),
        capture_output=True,
        text=True,
        check=True,
    )
    return json.loads(answer.stdout)


def lead(seed, count):
    """Transactions of a leader of this release, for random requests below quotas."""
    requests, leader = Requests(seed), Preparing()
    steps = [
        (number, txn.TxnHeader(session, 0, -1, 0, 0, 0), txn.CreateSessionTxn(9000, bytes(16)))
        for number, session in enumerate((ANN, BOB, CEM, DAN), start=(1 << 32) + 1)
    ]
    quotas = [f"/zookeeper/quota{path}" for path in ("/a", "/b", "/a/x")]
    for path in quotas:
        leader.propose(create(path), identities=SUPER)
        limits = create(f"{path}/zookeeper_limits", data=b"count=3,bytes=9")
        leader.propose(limits, identities=SUPER)
    for _ in range(count):
        asked = requests.step()
        if asked[0] != OpCode.CLOSE_SESSION:  # there are no others to go on with
            session = requests.rng.choice((ANN, BOB, CEM, DAN))
            leader.propose(asked, session, requests.rng.choice((JANE, SUPER)))
        steps += leader.log
        leader.apply_all()
    leader.propose((OpCode.CLOSE_SESSION, None))
    return [*steps, *leader.log]


@pytest.mark.parametrize("make", [history, lead], ids=["any transactions", "a leader's"])
def test_both_releases_make_the_same_tree_and_read_each_others_snapshots(older, seed, make):
    """A member whose tree differs from the leader's asks for a snapshot again and again."""
    steps, state = make(seed, 2000), ReplicatedState.founded()
    digests = [(state.apply(*step), state.digest)[1] for step in steps]
    assert len(set(digests)) > 300
    for first, second in ((older, ROOT), (ROOT, older)):
        before = replay(first, [], steps[:1000])
        after = replay(second, before["snapshot"], steps[1000:])
        assert before["digests"] + after["digests"] == digests


@pytest.fixture(scope="module")
def newer(tmp_path_factory):
    """A release to come: this source with the next protocol version."""
    source = tmp_path_factory.mktemp("newer")
    shutil.copytree(ROOT / "zkpy", source / "zkpy", ignore=shutil.ignore_patterns("*.pyc"))
    messages = source / "zkpy" / "wire" / "peer.py"
    ours, next_one = (f"\nPROTOCOL_VERSION: Final = {PROTOCOL_VERSION + n}\n" for n in (0, 1))
    text = messages.read_text(encoding="utf-8")
    assert text.count(ours) == 1
    messages.write_text(text.replace(ours, next_one), encoding="utf-8")
    return source


@pytest.mark.slow
def test_a_member_with_the_next_protocol_version_leads_and_follows(newer, tmp_path):
    asyncio.run(lead_and_follow(newer, tmp_path))


async def lead_and_follow(newer, directory):
    cluster = Cluster(directory, 3, SETTINGS.format(tick=500))
    cluster.members[3].source = newer
    try:
        await cluster.start()
        await cluster.change_leader_until([3])
        await cluster.change_leader_until([1, 2])
    finally:
        await cluster.stop()


@pytest.mark.slow
@with_last_release
@pytest.mark.parametrize("protection", ["none", "TLS", "login"])
def test_members_are_updated_and_taken_back_one_by_one(older, tmp_path, seed, protection):
    asyncio.run(update_and_take_back(older, tmp_path, seed, protect(tmp_path, protection)))


def protect(directory, protection):
    """Lines of zoo.cfg."""
    if protection == "TLS":
        authority = Authority(directory)
        stores = lines_of(authority, authority.issue(hosts=(HOST,)), MEMBERS)
        return "\n".join(["", "sslQuorum=true", *stores])
    (directory / "jaas.conf").write_text(JAAS)
    return LOGINS.format(jaas=directory / "jaas.conf") if protection == "login" else ""


async def update_and_take_back(older, directory, seed, protection):
    """The leader goes last both times, so each release follows a leader of the other one."""
    mix = Mix(
        dict.fromkeys(OPERATIONS, 1), think=10 * MS, timeout_ms=ROLLING_TIMEOUT_MS, move_chance=0.0
    )
    cluster = Cluster(directory, 3, SETTINGS.format(tick=500) + RECONFIG + protection)
    for member in cluster.members.values():
        member.source = older
    try:
        await cluster.start()
        session = Session(cluster, seed, 4, ROLLING_TIMEOUT_MS, mix, b"super:test")
        session.bound_s = SERVING_S
        await session.begin()
        emptied = await replace_all(cluster, session, None)
        await replace_all(cluster, session, older, emptied)
        opened = {each.session for each in session.connections}
        verdict = await session.finish()
    finally:
        await cluster.stop()
    assert len(opened - {0}) == len(session.clients) + 1, "a session was lost"
    assert verdict.summary.acknowledged > 0


async def replace_all(cluster, session, source, other_than=0):
    """Restart each member with that source; the first one, which it returns, without its data.

    So the leader, still of the other release, sends it a snapshot.  `other_than` keeps its data:
    one member at least has to have the whole log in the end, for the checkers."""
    order = await cluster.leader_last()
    emptied = next(sid for sid in order if sid != other_than)
    for sid in sorted(order, key=lambda each: each != emptied):
        member = cluster.members[sid]
        assert await cluster.end(sid) == 0
        member.source = source
        if sid == emptied:
            shutil.rmtree(member.data)
            member.data.mkdir()
            (member.data / "myid").write_text(f"{sid}\n")
        cluster.restart()
        await session.until_written()
        await session.until_all_serve()
        if sid == emptied:
            await reconfigure(cluster, session, sid)
    return emptied


@pytest.mark.slow
@with_last_release
@pytest.mark.parametrize("updated", [2, 3])
def test_members_of_both_releases_replace_a_frozen_leader_under_tls(older, tmp_path, updated):
    asyncio.run(replace_a_frozen_leader(older, tmp_path, updated))


async def replace_a_frozen_leader(older, directory, updated):
    """Both doubts and votes have to pass between the releases, long before syncLimit (100 s)."""
    settings = "tickTime=2000\nsyncLimit=50\ninitLimit=50\n4lw.commands.whitelist=*"
    cluster = Cluster(directory, 3, settings + protect(directory, "TLS"))
    for sid, member in cluster.members.items():
        member.source = None if sid == updated else older
    try:
        await cluster.start()
        for _ in range(2):
            await cluster.until_all_equal()
            cluster.pause(await cluster.find_leader())
            await cluster.find_leader()
            cluster.resume_all()
    finally:
        await cluster.stop()


async def reconfigure(cluster, session, sid):
    """Put a new line for `sid` into the log, which every member applies."""
    member = cluster.members[sid]
    ports = f"{member.quorum_port}:{member.election_port}:participant;{HOST}:{member.client_port}"
    line = f"server.{sid}={HOST}:{ports}"
    await session.until_done(OpCode.RECONFIG, lambda: ReconfigRequest(line, "", "", -1))


@pytest.mark.slow
@with_last_release
def test_services_keep_their_heartbeats_during_an_update(older, tmp_path):
    asyncio.run(update_under_heartbeats(older, tmp_path))


async def update_under_heartbeats(older, directory):
    """Leaders of both releases count the time of the checks."""
    cluster, over = Cluster(directory, 3, SETTINGS.format(tick=500)), asyncio.Event()
    for member in cluster.members.values():
        member.source = older
    try:
        await cluster.start()
        ports = dict(zip(cluster.members, add_catalogs(cluster), strict=True))
        beating = asyncio.create_task(send_heartbeats([*ports.values()], over))
        for sid in await cluster.leader_last():
            cluster.members[sid].source = None
            await cluster.end(sid)
            cluster.restart()
            await cluster.until_all_serve()
            await asyncio.to_thread(register_and_remove, ports[sid])
        over.set()
        await beating
    finally:
        await cluster.stop()


def register_and_remove(port):
    """A service without a TTL has no session in the log, under a leader of either release."""
    port.put("agent/service/register", {"Name": "db"})
    assert len(port.get("health/service/db?consistent")) == 1
    port.put("agent/service/deregister/db")
    assert port.get("health/service/db?consistent") == []


def add_catalogs(cluster):
    """Give each member a catalog's port from its next start on."""
    numbers = free_ports(len(cluster.members))
    for member, number in zip(cluster.members.values(), numbers, strict=True):
        with member.config.open("a") as config:
            config.write(f"catalogPort={number}\n")
    return [Port(number) for number in numbers]


async def send_heartbeats(ports, over):
    """Register a service, and send heartbeats to any member that has a catalog: each one that is
    answered must hold for the whole TTL."""
    service = {"Name": "web", "ID": "a", "Check": {"TTL": f"{TTL_S}s", "Status": "passing"}}
    beats, held_until = 0, 0.0
    while beats < BEATS_MIN or not over.is_set():
        for port in ports:
            with suppress(OSError):
                if beats:
                    path = "health/service/web?passing&consistent"
                    found = await asyncio.to_thread(port.get, path)
                    assert found or time.monotonic() > held_until, "a service was lost"
                else:
                    await asyncio.to_thread(port.put, "agent/service/register", service)
                sent = time.monotonic()
                await asyncio.to_thread(port.put, "agent/check/pass/service:a")
                beats, held_until = beats + 1, sent + TTL_S
                break
        await asyncio.sleep(TTL_S / 10)
