"""The fixtures of pytest, in suites of their own."""

import subprocess
import sys

import pytest

from zkpy.testing import Server

pytestmark = pytest.mark.served
TWO_TESTS = """
import pytest

@pytest.mark.parametrize("number", [1, 2])
def test_each_finds_no_znodes(zookeeper, zookeeper_client, number):
    assert zookeeper_client.get_children("/") == []
    zookeeper_client.create("/a/b", makepath=True)
    assert zookeeper.client().exists("/a/b")
    print("at", zookeeper.address)
"""


@pytest.fixture(autouse=True)
def _without_the_settings_of_this_project(pytester):
    pytester.makeini("[pytest]\n")


def run(pytester, *arguments):
    """In a process of its own, with the plugin as pip installed it."""
    return pytester.runpytest_subprocess("-p", "no:cacheprovider", *arguments)


def test_tests_share_a_server_and_no_znodes(pytester):
    pytester.makepyfile(TWO_TESTS)
    done = run(pytester, "-rP")
    done.assert_outcomes(passed=2)
    assert len({line for line in done.outlines if line.startswith("at ")}) == 1


def test_each_test_finds_no_keys_for_etcd(pytester):
    pytester.makepyfile("""
        import json, pytest, urllib.request

        @pytest.mark.parametrize("number", [1, 2])
        def test_keys(zookeeper_etcd, number):
            def call(method, **body):
                url = f"http://{zookeeper_etcd}/v3/kv/{method}"
                with urllib.request.urlopen(url, json.dumps(body).encode()) as answer:
                    return json.load(answer)

            assert "kvs" not in call("range", key="AA==", range_end="AA==")
            call("put", key="YQ==")
    """)
    run(pytester).assert_outcomes(passed=2)


def test_failed_test_shows_what_the_server_logged_meanwhile(pytester):
    pytester.makepyfile("""
        import time

        def test_before(zookeeper_client):
            pass

        def test_it(zookeeper, zookeeper_client):
            zookeeper.advance(30, silent=True)
            while "expiring" not in zookeeper.log.read_text():
                time.sleep(0.01)
            raise AssertionError
    """)
    done = run(pytester)
    done.assert_outcomes(passed=1, failed=1)
    done.stdout.fnmatch_lines(["*ZooKeeper's log*", "*expiring session 0x*"])
    assert "serving on" not in done.stdout.str()


def test_test_leaves_a_stopped_server_running_for_the_next(pytester):
    pytester.makepyfile("""
        def test_stop(zookeeper):
            zookeeper.kill()

        def test_freeze(zookeeper):
            zookeeper.freeze()

        def test_cut_off(zookeeper):
            zookeeper.cut_off()

        def test_use(zookeeper_client):
            zookeeper_client.create("/a")
    """)
    run(pytester).assert_outcomes(passed=4)


@pytest.mark.ensemble
def test_ensemble_loses_its_leader(pytester):
    pytester.makepyfile("""
        def test_kill(zookeeper_ensemble):
            client = zookeeper_ensemble.client()
            zookeeper_ensemble.leader.kill()
            client.retry(client.create, "/a")

        def test_next(zookeeper_ensemble):
            assert zookeeper_ensemble.client().get_children("/") == []
            assert all(server.reached for server in zookeeper_ensemble.servers)
    """)
    run(pytester).assert_outcomes(passed=2)


def test_unittest_classes_use_the_fixture(pytester):
    pytester.makepyfile("""
        import unittest
        import pytest

        class Case(unittest.TestCase):
            @pytest.fixture(autouse=True)
            def _connect(self, zookeeper_client):
                self.client = zookeeper_client

            def test_it(self):
                self.client.create("/a")
    """)
    run(pytester).assert_outcomes(passed=1)


def test_other_servers_take_the_place_of_the_own_one(pytester):
    pytester.makepyfile(
        TWO_TESTS
        + """
def test_stop(zookeeper):
    zookeeper.stop()

def test_expire(zookeeper, zookeeper_client):
    zookeeper.expire(zookeeper_client)
"""
    )
    with Server() as server:
        done = run(pytester, "-rPs", "--zookeeper", server.hosts)
        left = server.client().get_children("/")
    done.assert_outcomes(passed=3, skipped=1)
    done.stdout.fnmatch_lines([f"at {server.address}", "*zookeeper.stop needs a server of the*"])
    assert left == ["zookeeper"]


def test_other_server_that_does_not_answer_ends_the_run_with_advice(pytester, monkeypatch):
    monkeypatch.setattr("zkpy.testing.base.LIMIT_S", 1)
    pytester.makepyfile(TWO_TESTS)
    done = pytester.runpytest_inprocess("--zookeeper", "127.0.0.1:1")
    done.stdout.fnmatch_lines(["*127.0.0.1:1: no server answers there*leave the option out*"])
    assert done.ret == 4


def test_suites_without_the_fixtures_import_only_the_plugin():
    program = "import sys, pytest, zkpy.testing.plugin; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    ours = [each for each in loaded.stdout.split() if each.startswith(("zkpy", "kazoo", "attr"))]
    assert ours == ["zkpy", "zkpy.testing", "zkpy.testing.plugin"]
