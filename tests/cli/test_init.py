"""`zkpy init`, and the servers that start from its directories."""

import pytest
from click.testing import CliRunner
from kazoo.client import KazooClient

from tests.server.processes import LIMIT_S, Members, is_told
from zkpy.cli.main import zkpy

FORBIDDEN = "db.autocreate=false"


@pytest.fixture
def members(tmp_path):
    """Three stopped members that may not create an ensemble."""
    members = Members(tmp_path, 3, more=FORBIDDEN)
    try:
        yield members
    finally:
        members.end()


def init(member, *words):
    return CliRunner().invoke(zkpy, ["init", str(member.config), *words])


def test_an_ensemble_needs_a_majority_of_marked_servers(members):
    for each in members.all[:2]:
        done = init(each)
        assert done.exit_code == 0, done.output
        assert "may create a new ensemble" in done.output
        assert (each.data / "initialize").exists()
    members.start()
    client = members.connect(members.hosts)
    client.create("/a", b"v")
    first = members.all[0]
    first.end()
    refused = init(first)
    assert refused.exit_code == 1
    assert "is a member of an ensemble with the voters 1 2 3" in refused.output
    first.start()
    first.until_serving()
    assert not (first.data / "initialize").exists(), "it is a member now"
    assert not (members.all[2].data / "initialize").exists()


def test_a_seed_serves_alone_and_others_join_it(members):
    seed, other, _ = members.all
    done = init(seed, "--seed")
    assert done.exit_code == 0, done.output
    assert "server 1 has no data yet. It is the only voter" in done.output
    seed.start()
    seed.until_serving()
    client = members.connect(seed.hosts)
    client.create("/a", b"v")
    other.start()
    other.until_serving()
    assert members.connect(other.hosts).get("/a")[0] == b"v"
    other.end()
    client.create("/alone")  # one voter is a majority of one
    refused = init(other, "--seed")
    assert refused.exit_code == 1
    assert "is a member of an ensemble with the voters 1," in refused.output


def test_the_data_of_a_standalone_server_is_a_seed(members):
    seed, other, third = members.all
    config = seed.config.read_text()
    seed.config.write_text(f"dataDir={seed.data}\nclientPort={seed.client_port}\n")
    seed.start()
    write(seed)
    seed.end()
    seed.config.write_text(config)
    seed.start()
    seed.until(lambda lines: is_told("looking for a leader", lines))
    done = init(seed)
    assert done.exit_code == 0, done.output
    assert "it goes on without them now" in done.output
    seed.until_serving()
    other.start()
    other.until_serving()
    joined = members.connect(other.hosts)
    joined.sync("/")
    assert joined.get("/before")[0] == b"v"
    seed.end()
    seed.start()  # a seed can restart
    seed.until_serving()
    third.start()
    third.until(lambda lines: is_told("voters [1, 2, 3]", lines))
    seed.end()
    members.connect(f"{other.hosts},{third.hosts}").create("/without the seed")


def write(member):
    member.until(lambda lines: is_told(" serving on ", lines))
    client = KazooClient(member.hosts, timeout=10)
    client.start(LIMIT_S)
    client.create("/before", b"v")
    client.stop()
    client.close()


def test_init_refuses_a_directory_in_use(members):
    seed = members.all[0]
    assert init(seed, "--seed").exit_code == 0
    seed.start()
    seed.until_serving()
    refused = init(seed, "--seed")
    assert refused.exit_code == 1
    assert "is in use by another server" in refused.output


def test_a_standalone_server_that_may_not_start_empty_names_the_command(members):
    alone = members.all[0]
    alone.config.write_text(f"dataDir={alone.data}\nclientPort=0\ndb.autocreate=false\n")
    alone.start()
    alone.until(lambda lines: is_told("db.autocreate is false: ", lines))
    alone.end()  # it releases the directory only after its last log line
    assert init(alone).exit_code == 0
    alone.start()
    alone.until(lambda lines: is_told(" serving on ", lines))
