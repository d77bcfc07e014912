"""Znodes are recognised by the formats of recipes, kazoo, Curator, Dubbo and Kafka."""

import asyncio
import json
import uuid

import pytest

from zkpy.console.znode_purposes import PARSED_BYTES_MAX, ROWS_MAX, recognise
from zkpy.formats.contenders import FAMILIES
from zkpy.recipes.config.document import Document
from zkpy.recipes.config.document import encode as encode_document
from zkpy.recipes.registry import ServiceInstance
from zkpy.recipes.registry.instance import encode as encode_instance


class Tree:
    """Znodes by path, read as the console reads them."""

    def __init__(self, znodes, hidden=""):
        self._znodes = znodes
        self._hidden = hidden
        self.rests = 0

    async def rest(self):
        self.rests += 1

    def sees(self, path):
        return path != self._hidden

    def names(self, path):
        prefix = path.rstrip("/") + "/"
        below = [each.removeprefix(prefix) for each in self._znodes if each.startswith(prefix)]
        return list(dict.fromkeys(each.split("/")[0] for each in below if self.sees(path)))

    async def data_of(self, path):
        return self._znodes.get(path, b"") if self.sees(path) else b""

    def count_children(self, path):
        return len(self.names(path))

    def client_of(self, path):
        return "10.0.0.5:4711"

    def find(self, path):
        async def look():
            return await recognise(self, path, await self.data_of(path), self.names(path))

        return asyncio.run(look())


def test_a_plain_znode_has_no_use():
    assert Tree({"/a": b"text", "/a/b": b"", "/a/c-0000000001": b""}).find("/a") is None


@pytest.mark.parametrize("family", FAMILIES, ids=lambda family: family.name)
def test_locks_are_recognised_in_every_format(family):
    marker = next(iter(family.markers))
    prefix = family.prefix(uuid.UUID(int=5))
    names = [f"{prefix}{marker}{number:010}" for number in (12, 11)]
    found = Tree({f"/lock/{name}": name[-2:].encode() for name in names}).find("/lock")
    assert [row[1] for row in found.rows] == ["11", "12"]
    if marker != "lease-":
        assert found.says == "held by 11, 1 waiting"


def test_the_order_of_a_lock_survives_the_overflow_of_its_numbers():
    prefix = "0" * 32 + "__lock__"
    znodes = {f"/l/{prefix}-2147483648": b"second", f"/l/{prefix}2147483647": b"first"}
    found = Tree(znodes).find("/l")
    assert found is not None and found.says == "held by first, 1 waiting"


def test_readers_hold_a_lock_together():
    kinds = ("rlock", "rlock", "lock", "rlock")
    znodes = {f"/l/{'0' * 32}__{kind}__{at:010}": b"" for at, kind in enumerate(kinds)}
    found = Tree(znodes).find("/l")
    assert found is not None and found.says == "held by 2 readers, 2 waiting"


def test_the_revision_in_force_of_a_configuration_is_named():
    document = Document(7, "0" * 32, 1, "ops", "sale", {"rate": 30, "hosts": ["a"]})
    found = Tree({"/c": encode_document(document), "/c/history": b""}).find("/c")
    assert found is not None and found.says == "revision 7 is in force, published by ops: sale"
    assert ["rate", "30"] in found.rows and ["hosts", '["a"]'] in found.rows


def test_a_long_configuration_is_read_with_rests():
    values = {f'key,"{number}': {"values": {"é": [number, "}}"]}} for number in range(500)}
    tree = Tree({"/c": encode_document(Document(7, "0" * 32, 1, "", ',"values":', values))})
    found = tree.find("/c")
    assert found.rows[1] == ['key,"0', '{"values": {"é": [0, "}}"]}}']
    assert found.more == 500 - ROWS_MAX and tree.rests >= 499


def test_a_very_long_value_is_passed_over_with_rests():
    values = {"a": [{'"]},': "\\"}] * (PARSED_BYTES_MAX // 8), "b": [1, 2]}
    tree = Tree({"/c": encode_document(Document(7, "0" * 32, 1, "", "", values))})
    _, (_, long), short = tree.find("/c").rows
    assert long == json.dumps(values["a"], separators=(",", ":"))[:200] + "…"
    assert short == ["b", "[1, 2]"] and tree.rests > 100


@pytest.mark.parametrize(("length", "is_known"), [(1, True), (PARSED_BYTES_MAX, False)])
def test_other_long_json_is_not_parsed(length, is_known):
    text = "x" * length
    configuration = f'{{"format":1,"values":{{}},"revision":7,"note":"{text}"}}'
    instance = json.dumps({"name": "s", "id": "a", "payload": text})
    tree = Tree({"/c": configuration.encode(), "/s/a": instance.encode()})
    assert [tree.find(path) is not None for path in ("/c", "/s")] == [is_known] * 2


@pytest.mark.parametrize(
    ("end", "rows"),
    [
        (',"values":{}}', []),
        (',"values":{"a":1,"a":2}}', [["a", "2"]]),
        (',"values":{"a": 1, "b" :2} }', [["a", "1"], ["b", "2"]]),
        (',"values":{"a":1},"more":{"b":2}}', [["a", "1"]]),
        (',"more":{"b":2,"values":{"a":1}}', None),
        (',"values":{"a":1{"b":2}}', None),
        (',"values":{"a",1}}', None),
        (',"values":{"a":1,}}', None),
        (',"values":{"a":{}}', None),
        (',"values":{"a":1}}}', None),
    ],
)
def test_a_configuration_is_any_sound_json(end, rows):
    found = Tree({"/c": b'{"format":1,"revision":7' + end.encode()}).find("/c")
    assert (found and found.rows) == rows


def test_instances_out_of_service_are_counted():
    znodes = {}
    for number, status in enumerate(("UP", "OUT_OF_SERVICE")):
        instance = ServiceInstance("orders", "h", 80 + number, f"i{number}")
        instance = instance.with_metadata(instance_status=status)
        znodes[f"/services/orders/i{number}"] = encode_instance(instance)
    found = Tree(znodes).find("/services/orders")
    assert (found.level, found.says) == ("care", "2 instances, 1 of 2 in service")


def kafka(**partitions):
    return {
        "/brokers/ids/1": json.dumps({"endpoints": ["PLAINTEXT://h:9092"]}).encode(),
        "/brokers/topics/t": json.dumps({"partitions": partitions}).encode(),
        "/brokers/topics/t/partitions/0/state": b'{"leader": -1, "isr": [1]}',
        "/brokers/topics/t/partitions/1/state": b'{"leader": 1, "isr": [1]}',
        "/controller": b'{"brokerid": 1}',
        "/controller_epoch": b"1",
    }


def test_partitions_without_a_leader_are_counted():
    found = Tree(kafka(**{"0": [1, 2], "1": [1, 2]})).find("/")
    assert found is not None and found.level == "bad"
    assert "1 of 2 partitions without a leader" in found.says
    assert "1 of 2 partitions lack a replica in sync" in found.says


def test_a_topic_may_have_ten_thousand_partitions():
    found = Tree(kafka(**{f"{number}": [1, 2, 3] for number in range(10_000)})).find("/")
    assert found is not None and "of 500 partitions without a leader" in found.says


def test_what_is_hidden_is_not_counted_as_missing():
    znodes = kafka(**{"1": [1]})
    found = Tree(znodes).find("/")
    assert found is not None and found.says == "1 broker, 1 topic"
    for hidden in ("/controller", "/brokers/ids"):
        assert Tree(znodes, hidden).find("/") is None
    queue = {"/q/entries/a": b"", "/q/taken": b""}
    assert Tree(queue).find("/q") is not None
    assert Tree(queue, "/q/entries").find("/q") is None


def test_odd_values_in_known_formats_do_no_harm():
    found = Tree(kafka(**{"1": 5, "a//b": [1]})).find("/")
    assert found is not None and found.says == "1 broker, 1 topic"
    found = Tree({"/c": b'{"format":1,"revision":1,"at":%d,"values":{}}' % 10**30}).find("/c")
    assert found is not None and found.rows == []


@pytest.mark.parametrize(
    "data", [b"[" * 100_000, b'{"format":1', b"\xff", b'{"format":1,"values":[]}']
)
def test_data_of_any_kind_are_looked_at_without_harm(data):
    assert Tree({"/a": data, "/a/b": data}).find("/a") is None


@pytest.mark.parametrize(
    ("name", "shown"),
    [("members/{}~" + "0" * 32 + "~x", "{}"), ("providers/a%3A%2F%2F{}", "a://{}")],
)
def test_a_wide_listing_is_read_with_rests(name, shown):
    numbers = [str(each * 37 % 200) for each in range(200)]
    tree = Tree({f"/a/{name.format(each.zfill(3))}": b"" for each in numbers})
    found = tree.find("/a")
    assert [row[0] for row in found.rows] == [shown.format(f"{n:03}") for n in range(ROWS_MAX)]
    assert found.more == 200 - ROWS_MAX and tree.rests == 200
