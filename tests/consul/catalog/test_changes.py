"""Writes of registrations and heartbeats: what ZooKeeper's clients and Consul's see of them."""

import attrs

from tests.consul.trees import Tree, shown
from zkpy.consul.catalog.changes import Planner
from zkpy.consul.catalog.definitions import Check, Service
from zkpy.consul.catalog.model import Catalog
from zkpy.state import registration_paths
from zkpy.state import znode as zn
from zkpy.wire.codes import OpCode

BEAT = Check("beat", "beat", "ttl", ttl_ms=1000)
SLOW = Check("slow", "slow", "ttl", ttl_ms=5000)
CALL = Check("call", "call", "http", target="http://10.0.0.5/", interval_ms=1000)
INSTANCE = "/services/web/a"


class Scene:
    def __init__(self, *checks):
        self.tree, self.catalog = Tree(), Catalog("/services")
        self.service = Service("web", "a", "10.0.0.5", 80, checks=checks)
        self.plan = self.change(None, self.service)

    def change(self, before, after, heard=""):
        planner = Planner(self.tree.data, self.catalog, after, has_user=False)
        plan = planner.change(before, after, heard)
        self.last = self.tree.carry_out(plan)
        self.service = after
        return plan

    def beat(self, id="beat", status="passing"):
        after = self.service.with_check(attrs.evolve(self.service.check(id), status=status))
        return self.change(self.service, after, "" if status == "critical" else id)

    @property
    def status(self):
        (entry,) = shown(self.tree, self.catalog, "web")
        return entry.status

    @property
    def is_callable(self):
        return INSTANCE in self.tree.data.nodes


def test_a_service_without_checks_stays_until_it_is_deregistered():
    scene = Scene()
    assert zn.ephemeral_owner(scene.tree.data.nodes[INSTANCE]) == 0
    assert scene.status == "passing"
    planner = Planner(scene.tree.data, scene.catalog, scene.service, has_user=False)
    scene.tree.carry_out(planner.remove(scene.service))
    assert not scene.is_callable
    assert shown(scene.tree, scene.catalog, "web") == []


def test_a_service_with_a_ttl_is_critical_until_its_first_heartbeat():
    scene = Scene(BEAT)
    assert (scene.status, scene.is_callable) == ("critical", False)
    plan = scene.beat()
    assert (plan.session, plan.timeout_ms) == (0, 1000)
    assert (scene.status, scene.is_callable) == ("passing", True)


def test_a_heartbeat_without_news_writes_nothing():
    scene = Scene(BEAT)
    scene.beat()
    session = scene.last
    plan = scene.beat()
    assert (plan.operations, plan.session, plan.timeout_ms) == ((), session, 1000)


def test_a_missed_ttl_is_critical_for_all_clients_and_a_heartbeat_brings_it_back():
    scene = Scene(BEAT)
    scene.beat()
    scene.tree.expire(scene.last)
    assert (scene.status, scene.is_callable) == ("critical", False)
    scene.beat()
    assert (scene.status, scene.is_callable) == ("passing", True)


def test_a_failed_check_hides_the_instance_from_zookeepers_clients():
    scene = Scene(BEAT)
    scene.beat()
    plan = scene.beat(status="critical")
    assert plan.timeout_ms == 0
    assert (scene.status, scene.is_callable) == ("critical", False)


def test_a_changed_ttl_counts_from_now_on():
    scene = Scene(BEAT)
    scene.beat()
    old = scene.last
    longer = attrs.evolve(scene.service.check("beat"), ttl_ms=60_000)
    plan = scene.change(scene.service, scene.service.with_check(longer))
    assert plan.timeout_ms == 60_000
    scene.tree.expire(old)
    assert (scene.status, scene.is_callable) == ("passing", True)


def test_a_warning_leaves_the_instance_to_zookeepers_clients():
    scene = Scene(BEAT)
    scene.beat(status="warning")
    assert (scene.status, scene.is_callable) == ("warning", True)


def test_a_service_in_maintenance_comes_back_with_its_old_heartbeat():
    scene = Scene(BEAT)
    scene.beat()
    session = scene.last
    scene.change(scene.service, attrs.evolve(scene.service, maintenance="update"))
    assert (scene.status, scene.is_callable) == ("critical", False)
    plan = scene.change(scene.service, attrs.evolve(scene.service, maintenance=None))
    assert plan.session == session
    assert zn.ephemeral_owner(scene.tree.data.nodes[INSTANCE]) == session


def test_all_checks_must_pass():
    scene = Scene(BEAT, SLOW, CALL)
    scene.beat()
    scene.beat("slow")
    assert not scene.is_callable
    scene.change(scene.service, scene.service.with_check(attrs.evolve(CALL, status="passing")))
    assert (scene.status, scene.is_callable) == ("passing", True)


def test_an_instance_outlives_the_check_whose_session_owned_it():
    scene = Scene(BEAT, SLOW)
    scene.beat("slow")
    scene.beat()
    first = zn.ephemeral_owner(scene.tree.data.nodes[INSTANCE])
    gone = next(
        check.id
        for check in scene.service.checks
        if zn.ephemeral_owner(
            scene.tree.data.nodes[registration_paths.lease_path("web", "a", check.id)]
        )
        == first
    )
    scene.change(scene.service, scene.service.without_check(gone))
    scene.tree.expire(first)
    assert (scene.status, scene.is_callable) == ("passing", True)


def test_an_expired_check_hides_an_instance_that_another_session_owns():
    scene = Scene(BEAT, SLOW)
    scene.beat()
    beat = scene.last
    scene.beat("slow")
    scene.tree.expire(beat)
    assert scene.status == "critical"
    scene.change(scene.service, scene.service)
    assert not scene.is_callable


def test_a_users_registration_can_be_changed_by_that_user_alone():
    tree, catalog, service = Tree(), Catalog("/services"), Service("web", "a")
    plan = Planner(tree.data, catalog, service, has_user=True).change(None, service)
    acls = {body.path: body.acl for opcode, body in plan.operations if opcode == OpCode.CREATE}
    assert [each.scheme for each in acls[INSTANCE]] == ["auth", "world"]
    assert [each.scheme for each in acls["/services"]] == ["world"]
