"""Programs with an older and a newer schema on one configuration."""

import dataclasses
import logging

import attrs
import pydantic
import pydantic_settings
import pytest

from tests.recipes.config.settings import Pool, Settings
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, InvalidConfigError, Schema
from zkpy.recipes.config.unknown_keys import find_unknown_keys, keep_unknown_keys
from zkpy.testing.proxy import LIMIT_S


class Strict(pydantic.BaseModel, extra="forbid"):
    pass


def model_maker(base):
    def make(name, fields):
        return pydantic.create_model(
            name, __base__=base, **{key: (kind, ...) for key, kind in fields}
        )

    return make


MAKERS = {
    "dataclass": dataclasses.make_dataclass,
    "attrs": lambda name, fields: attrs.make_class(
        name, {key: attrs.field(type=kind) for key, kind in fields}
    ),
    "model": model_maker(pydantic.BaseModel),
    "strict": model_maker(Strict),
    "settings": model_maker(pydantic_settings.BaseSettings),
}


def newer(size):
    inner = {"size": size, "tls": False}
    return {"db": inner, "shards": [inner], "zones": {"a": inner}, "paymentsOn": False}


def grow(value):
    value.db.size = value.shards[0].size = value.zones["a"].size = value.db.size + 1
    return value


@pytest.mark.parametrize("make", MAKERS.values(), ids=list(MAKERS))
def test_each_call_that_builds_on_a_revision_keeps_unknown_keys(client, root, make):
    db = make("Db", [("size", int)])
    kind = make("Old", [("db", db | None), ("shards", list[db]), ("zones", dict[str, db])])
    old, new = ConfigPublisher(client, root, kind), ConfigPublisher(client, root, dict)
    new.publish(newer(1))
    old.change(grow)
    old.publish(grow(old.current().value), expected=2)
    old.rollback(2)
    assert [new.at(revision).value for revision in (2, 3, 4)] == [newer(2), newer(3), newer(2)]
    old.publish(old.current().value)
    assert "paymentsOn" not in new.current().value


@pytest.mark.parametrize(
    ("pools", "tags"),
    [
        ([Pool("b"), Pool("a")], ["B", "A"]),
        ([Pool("b", 5)], ["B"]),
        ([Pool("new"), Pool("a", 5), Pool("b")], [None, "A", "B"]),
        ([Pool("b"), Pool("new")], ["B", None]),
        ([Pool("renamed"), Pool("b")], ["A", "B"]),
        ([], []),
    ],
)
def test_unknown_keys_follow_their_item_in_a_list(pools, tags):
    schema = Schema(Settings)
    stored = {"pools": [{"name": "a", "tag": "A"}, {"name": "b", "tag": "B"}]}
    merged = keep_unknown_keys(schema, stored, schema.write(Settings(pools=tuple(pools))))
    assert [pool.get("tag") for pool in merged["pools"]] == tags


def test_entries_of_a_dict_can_be_deleted_and_renamed():
    stored = {"x": {"name": "a", "size": 1, "tag": "A"}, "y": {"name": "b", "tag": "B"}}
    merged = keep_unknown_keys(Schema(dict[str, Pool]), stored, {"z": {"name": "a", "size": 1}})
    assert merged == {"z": stored["x"]}


def test_another_name_of_a_field_is_no_unknown_key():
    class Renamed(pydantic.BaseModel):
        rate: int = pydantic.Field(0, validation_alias=pydantic.AliasChoices("speed", "rate"))

    schema, stored = Schema(Renamed), {"speed": 1, "more": 2}
    assert find_unknown_keys(schema, stored, schema.read(stored)) == ["more"]
    assert keep_unknown_keys(schema, stored, {"rate": 3}) == {"rate": 3, "more": 2}


def test_a_union_of_strict_models_can_grow():
    class Disk(Strict):
        size: int = 0

    class Cloud(Strict):
        region: int = 0

    class Storage(Strict):
        where: Disk | Cloud

    assert Schema(Storage).read({"where": {"region": 1, "more": 2}}).where == Cloud(region=1)
    with pytest.raises(InvalidConfigError, match="region"):
        Schema(Storage).read({"where": {"region": "north"}})


def test_the_log_has_each_revision_and_each_unknown_key_once(client, root, caplog):
    caplog.set_level(logging.INFO, "zkpy.recipes.config")
    publisher = ConfigPublisher(client, root, dict)
    with ConfigSubscriber(client, root, Settings) as subscriber:
        for rate in (1, 2):
            publisher.publish({"Rate": rate, "pools": [{"name": "a", "tag": "sesame"}] * 2})
            subscriber.wait(revision=rate, timeout=LIMIT_S)
    for text in ("'Rate'", "'pools[].tag'", "published revision 2", "using revision 2"):
        assert caplog.text.count(text) == 1
    assert "sesame" not in caplog.text
