"""Real members behind firewalls that let only TCP pass, or UDP in one direction."""

import asyncio

import pytest

from tests.faults.cluster import SERVING_S, Cluster, until
from tests.faults.transports import block_udp, time_change

SETTINGS = "tickTime=2000\ninitLimit=50\nsyncLimit=50\n4lw.commands.whitelist=*"
"""Only doubts can replace a frozen leader before the tests give up."""


@pytest.mark.parametrize("udp", ["blocked", "one-way"])
def test_members_found_an_ensemble_and_replace_a_frozen_leader(tmp_path, udp):
    asyncio.run(freeze_the_leader(Cluster(tmp_path, 3, SETTINGS), udp))


async def freeze_the_leader(cluster, udp):
    block_udp(cluster, udp)
    try:
        await cluster.start()
        assert await time_change(cluster, "frozen") < SERVING_S
        assert cluster.proxy.lost > 0
    finally:
        await cluster.stop()


def test_srvr_names_the_members_that_a_server_cannot_reach(tmp_path):
    asyncio.run(stop_one_after_the_other(Cluster(tmp_path, 3, SETTINGS)))


async def stop_one_after_the_other(cluster):
    async def says(text):
        return text in await cluster.ask(1, "srvr")

    try:
        await cluster.start()
        two, three = (f"127.0.0.1:{cluster.proxy.relays[1, n].tcp_port} (" for n in (2, 3))
        cluster.kill(3)
        await until("it names 3", lambda: says(f"\nCannot reach: server 3 at {three}"), SERVING_S)
        cluster.kill(2)
        said = f"serving requests\nthis server cannot reach server 2 at {two}"
        await until("it names 2", lambda: says(said), SERVING_S)
    finally:
        await cluster.stop()
