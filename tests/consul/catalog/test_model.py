"""What the tree says of services, and the index of each answer."""

import random

import attrs

from tests.consul.trees import Tree, shown
from zkpy.base.steps import finish
from zkpy.consul.catalog import definitions
from zkpy.consul.catalog.changes import Planner
from zkpy.consul.catalog.definitions import Check, Service
from zkpy.consul.catalog.instances import encode
from zkpy.consul.catalog.model import Catalog
from zkpy.formats.instances import DUBBO
from zkpy.state import registration_paths
from zkpy.state.tree import LARGE_PARENT_BYTES
from zkpy.wire.records import ACL

PRIVATE = (ACL(31, "digest", "ann:x"),)


def instance(name, id, port=80, **metadata):
    return encode(name, id, "10.0.0.5", port, metadata, [], "", 1)


def read(tree, catalog, name):
    found = shown(tree, catalog, name)
    return catalog.index_of(tree.data, name), found


def ids(entries):
    return [entry.service.id for entry in entries]


def test_instances_of_zookeepers_clients_are_listed_by_id():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/orders/b", instance("orders", "b"))
    tree.create("/services/orders/a", instance("orders", "a"))
    tree.create("/services/orders/junk", b"not an instance")
    tree.create("/services/shop/billing/c", instance("shop/billing", "c"))
    assert ids(shown(tree, catalog, "orders")) == ["a", "b"]
    assert ids(shown(tree, catalog, "shop/billing")) == ["c"]
    assert {"orders", "shop/billing"} <= {*catalog.names()}


def test_a_large_instance_is_not_lost_if_it_is_noted_amid_a_multi_below_it():
    tree, catalog, path = Tree(), Catalog("/services"), "/services/orders/a"
    tree.create(path, instance("orders", "a", note="x" * LARGE_PARENT_BYTES))
    tree.create(f"{path}/below")
    assert path in tree.data.aside
    catalog.note(tree.data, path)
    tree.data.put_all_back(tree.changes)
    catalog.note(tree.data, f"{path}/below")
    assert ids(shown(tree, catalog, "orders")) == ["a"]


def test_an_instance_that_went_without_an_event_is_freed():
    """There are no events while a member is without a leader."""
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/orders/a", instance("orders", "a"))
    assert ids(shown(tree, catalog, "orders")) == ["a"]
    tree.delete("/services/orders/a")
    finish(catalog.load(tree.data))
    assert not (catalog.instances("orders") or catalog.at_node)


def test_metadata_are_shown_as_tags():
    tree, catalog = Tree(), Catalog("/services")
    data = instance("web", "a", **{"traefik.enable": "true", "tags": "v2, eu", "weight": "7"})
    tree.create("/services/web/a", data)
    (entry,) = shown(tree, catalog, "web")
    assert entry.service.tags == ["v2", "eu", "traefik.enable=true", "weight=7"]
    assert entry.service.weights["Passing"] == 7


def test_an_instance_out_of_service_is_critical():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web/a", instance("web", "a", instance_status="OUT_OF_SERVICE"))
    (entry,) = shown(tree, catalog, "web")
    assert entry.status == "critical"


def test_only_readers_of_a_znode_see_its_instance():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web/a", instance("web", "a"), acl=PRIVATE)
    tree.create("/services/web/b", instance("web", "b"))
    assert ids(shown(tree, catalog, "web")) == ["b"]
    assert ids(shown(tree, catalog, "web", (("digest", "ann:x"),))) == ["a", "b"]


def test_a_registration_is_found_by_its_id_and_its_checks():
    tree, catalog = Tree(), Catalog("/services")
    service = Service("web", "a/1", checks=(Check("beat", "beat", "ttl", ttl_ms=1000),))
    path = registration_paths.record_path("web", "a/1")
    tree.create(path, definitions.encode(service))
    assert catalog.note(tree.data, path) == ["web"]

    def find(*machines):
        found = catalog.find_service(tree.data, machines, "a/1")
        assert found == catalog.find_check(tree.data, machines, "beat")
        return found

    assert find("10.0.0.7") == service  # a release without owners has stored it
    service = attrs.evolve(service, owner="10.0.0.5", address="10.1.0.5")
    tree.set(path, definitions.encode(service))
    catalog.note(tree.data, path)
    assert find("zk1", "10.0.0.5") == find("10.1.0.5") == service
    assert find("10.0.0.7") is None
    tree.delete(path)
    catalog.note(tree.data, path)
    assert find("10.0.0.5") is None


def test_a_service_is_found_in_any_case():
    tree, catalog = Tree(), Catalog("/services")

    def find():
        index, found = read(tree, catalog, "orders")
        return index, ids(found)

    tree.create("/services/Orders/a", instance("Orders", "a"))
    first = find()
    tree.create("/services/ORDERS/b", instance("ORDERS", "b"))
    both = find()
    assert catalog.names() == ["orders"]
    tree.delete("/services/Orders/a")
    left = find()
    assert (first[1], both[1], left[1]) == (["a"], ["a", "b"], ["b"])
    assert first[0] < both[0] < left[0]


def test_a_registration_whose_instance_was_deleted_is_not_shown():
    tree, catalog = Tree(), Catalog("/services")
    service = Service("web", "a")
    tree.carry_out(Planner(tree.data, catalog, service, has_user=False).change(None, service))
    assert ids(shown(tree, catalog, "web")) == ["a"]
    tree.delete("/services/web/a")
    assert ids(shown(tree, catalog, "web")) == []


# --- indexes


def test_a_change_of_another_service_leaves_the_index_alone():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web/a", instance("web", "a"))
    tree.create("/services/db/a", instance("db", "a"))
    finish(catalog.load(tree.data))
    before = read(tree, catalog, "web"), catalog.latest
    tree.set("/services/db/a", instance("db", "a", 81))
    catalog.note(tree.data, "/services/db/a")
    assert read(tree, catalog, "web") == before[0]
    assert catalog.latest > before[1]


def test_registrations_take_the_form_of_dubbos_instances_beside_them():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web/a", instance("web", "a"))
    assert catalog.form_of("web") == ""
    tree.create("/services/web/b", encode("web", "b", "10.0.0.5", 80, {}, (), DUBBO, 0))
    catalog.note(tree.data, "/services/web/b")
    assert catalog.form_of("web") == DUBBO


NAMES = ("web", "db", "shop/web", "shop")


def test_an_index_never_goes_back_and_grows_with_each_new_answer():
    """For any order of changes, and the same for a member that starts now."""
    for seed in range(12):
        rng, tree, catalog = random.Random(seed), Tree(), Catalog("/services")
        seen = {}
        finish(catalog.load(tree.data))
        for _ in range(60):
            change(rng, tree, catalog)
            for path in tree.take_events():
                if path.startswith(("/services", registration_paths.RECORDS)):
                    catalog.note(tree.data, path)
            fresh = Catalog("/services")
            finish(fresh.load(tree.data))
            assert catalog.latest == fresh.latest
            everything = {}
            for name in NAMES:
                index, entries = read(tree, catalog, name)
                assert (index, entries) == read(tree, fresh, name)
                check_index(seen, name, entries, index)
                everything[name] = entries
            check_index(seen, "", everything, catalog.latest)


def check_index(seen, name, answer, index):
    before, at = seen.get(name, (answer, 0))
    assert index >= at
    assert answer == before or index > at
    seen[name] = answer, index


def change(rng, tree, catalog):
    """One transaction, which may do several things at the same zxid."""
    name, id = rng.choice(NAMES), rng.choice("abc")
    path = f"/services/{name}/{id}"
    match rng.randrange(6):
        case 0 if path not in tree.data.nodes:
            tree.create(path, instance(name, id))
        case 1 if path in tree.data.nodes:
            tree.set(path, instance(name, id, rng.randrange(9)))
        case 2:
            leaves = [
                each for each in tree.data.walk("/services") if each not in tree.data.children
            ]
            if leaves:
                tree.delete(rng.choice(leaves))
        case 3 | 4:
            service = Service(name, f"ours-{id}", port=rng.randrange(9), checks=(TTL_CHECK,))
            planner = Planner(tree.data, catalog, service, has_user=False)
            tree.carry_out(planner.change(None, service, rng.choice(("", "beat"))))
        case 5:
            tree.expire(rng.randrange(8, tree.session + 2))


TTL_CHECK = Check("beat", "beat", "ttl", ttl_ms=1000, status="passing")


def test_a_change_of_one_instance_leaves_the_entries_of_the_others():
    tree, catalog = Tree(), Catalog("/services")
    for id in "abc":
        tree.create(f"/services/web/{id}", instance("web", id))
    before = shown(tree, catalog, "web")
    tree.set("/services/web/b", instance("web", "b", 81))
    tree.delete("/services/web/c")
    catalog.note(tree.data, "/services/web/c")
    same, changed = shown(tree, catalog, "web")
    assert same is before[0] and changed.service.port == 81


def test_no_index_runs_ahead_of_the_events():
    """A client that waits for the next index would never see the change."""
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web/a", instance("web", "a"))
    index, _ = read(tree, catalog, "web")
    catalog.noted_zxid = tree.zxid
    tree.create("/services/web/b", instance("web", "b"))
    assert catalog.index_of(tree.data, "web") == catalog.index == index
    catalog.noted_zxid = tree.zxid
    assert read(tree, catalog, "web")[0] == catalog.index > index


def test_an_instance_is_no_json_with_other_white_space():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web/a", instance("web", "a") + b"\f")
    assert shown(tree, catalog, "web") == []


def register_on_a_checked_node(tree, catalog):
    """Returns the session of the node's check."""
    machine = Service("", "", "m", node="m", owner="m", checks=(TTL_CHECK,))
    plan = Planner(tree.data, catalog, machine, has_user=False).change(None, machine, "beat")
    session, service = tree.carry_out(plan), Service("web", "a", owner="m")
    tree.carry_out(Planner(tree.data, catalog, service, has_user=False).change(None, service))
    return session


def test_a_check_of_a_node_that_expires_without_an_event_raises_the_index():
    tree, catalog = Tree(), Catalog("/services")
    session = register_on_a_checked_node(tree, catalog)
    before, _ = read(tree, catalog, "web")
    tree.expire(session)
    tree.take_events()
    for each in (catalog, Catalog("/services")):  # after an election, and after a restart
        finish(each.load(tree.data))
        index, (entry,) = read(tree, each, "web")
        assert (entry.status, index > before) == ("critical", True)


def test_a_node_that_went_without_an_event_is_forgotten():
    tree, catalog, path = Tree(), Catalog("/services"), registration_paths.machine_path("m")
    session = register_on_a_checked_node(tree, catalog)
    read(tree, catalog, "web")
    tree.expire(session)
    tree.delete(path)
    assert catalog.record(tree.data, path) is None  # as the guard of sessions asks meanwhile
    finish(catalog.load(tree.data))
    assert not catalog.machines
