"""The catalog notes the events of a long multi in steps, and no answer misses one of them."""

import asyncio

from tests.bench.products import create, instance
from tests.server.consul.test_catalog import serving
from zkpy.server.consul.catalog_watch import NOTED_AT_ONCE
from zkpy.server.in_process_client import InProcessClient
from zkpy.wire.codes import OpCode
from zkpy.wire.operations import MultiRequest

LOOPS = ["uvloop"]
COUNT = 3 * NOTED_AT_ONCE


async def test_reads_and_blocking_queries_see_all_of_a_long_multi(tmp_path):
    async with serving(tmp_path) as port:
        client = InProcessClient(port.driver, "test")
        parents = map(create, ["/services", "/services/shop", "/services/web"])
        await client.request(OpCode.MULTI, MultiRequest([*parents]))

        async def follow(name):
            """The index and the length of the first answer that has the index of the multi.  An
            earlier answer may show a part of the multi."""
            index, found = 0, []
            while not found or index < found[0]["CreateIndex"]:
                _, index, found = await port.get(f"catalog/service/{name}?index={index}&wait=10m")
            return index, len(found)

        await port.get("catalog/services")
        followers = asyncio.gather(follow("web"), follow("shop"))
        await port.get("catalog/services?consistent")
        first = create("/services/web/0", instance(0)[1].data)
        await client.request(OpCode.MULTI, MultiRequest([first, *map(instance, range(COUNT))]))
        zxid = port.replica.zxid
        _, index, found = await port.get("catalog/service/shop")
        assert (index, len(found)) == (zxid, COUNT)
        assert await followers == [(zxid, 1), (zxid, COUNT)]
        client.close()


async def test_the_tags_of_a_large_service_are_listed_once_and_in_order(tmp_path):
    tags = [[f"{(each * 7 + number) % 15_000}" for each in range(5000)] for number in range(8)]
    async with serving(tmp_path) as port:
        for number, each in enumerate(tags):
            await port.register(ID=f"{number}", Tags=each)
        expected = sorted({tag for each in tags for tag in each})
        assert (await port.get("catalog/services"))[2]["web"] == expected
        assert (await port.get("internal/ui/services"))[2][-1]["Tags"] == expected
