"""Which user a token names, and what the ACLs let that user do with keys and services."""

import base64

import attrs
import pytest

from tests.consul.trees import ENSEMBLE, Tree, view_of
from zkpy.base.web import Request
from zkpy.consul.catalog import check_signatures as signatures
from zkpy.consul.catalog.changes import Planner
from zkpy.consul.catalog.definitions import Check, Service
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.errors import Refusal
from zkpy.consul.kv import RULES, Access
from zkpy.consul.query import parse_query
from zkpy.consul.tokens import Tokens, token_of
from zkpy.replica.zookeeper.digest_md5 import SaslUsers, secret_of
from zkpy.replica.zookeeper.identities import Authenticator, digest_id
from zkpy.state.keys import consul_rules
from zkpy.state.keys.row import pack
from zkpy.state.registration_paths import machine_path
from zkpy.wire.codes import Perm
from zkpy.wire.consul import Operation, Verb
from zkpy.wire.records import ACL
from zkpy.wire.txn import SetACLTxn

ANN = (("digest", digest_id(b"ann:pw")),)
ANNS = (ACL(31, *ANN[0]),)
READ_ONLY = (ACL(1, "world", "anyone"), *ANNS)

# --- tokens


def request_with(**headers):
    return Request("GET", "/", {name.replace("_", "-"): it for name, it in headers.items()}, True)


@pytest.mark.parametrize(
    ("query", "headers", "token"),
    [
        ("token=a", {"x_consul_token": "b", "authorization": "Bearer c"}, "a"),
        ("", {"x_consul_token": "b", "authorization": "Bearer c"}, "b"),
        ("", {"authorization": "bearer  c"}, "c"),
        ("", {"authorization": "Basic " + base64.b64encode(b"ann:pw").decode()}, "ann:pw"),
        ("", {"authorization": "Digest ann:pw"}, ""),
        ("", {}, ""),
    ],
)
def test_the_token_is_where_consuls_clients_put_it(query, headers, token):
    assert token_of(request_with(**headers), parse_query(query)) == token


def test_a_malformed_basic_login_is_refused_and_not_repaired():
    with pytest.raises(Refusal, match="malformed"):
        token_of(request_with(authorization="Basic YW5u!OnB3"), parse_query(""))


def identify(token, logins=(), **settings):
    tokens = Tokens(Authenticator(**settings), dict(logins))
    return tokens.identify(request_with(x_consul_token=token), parse_query(""))


def test_a_token_is_a_digest_user_only_where_the_server_has_such_users():
    sasl = SaslUsers({"ann": secret_of("ann", "pw")})
    assert identify("ann:pw", sasl=sasl) == (*ANN, ("sasl", "ann"))
    assert identify("ann:pw", sasl=sasl, digest_scheme=False) == (("sasl", "ann"),)
    with pytest.raises(Refusal, match="no digest users"):
        identify("ann:wrong", sasl=sasl, digest_scheme=False)


def test_a_client_without_a_token_is_anonymous_and_gets_no_dns_behind_a_login():
    assert identify("", {"": "ann:pw"}) == ()
    assert Tokens(Authenticator(), {}).anonymous == ()
    assert Tokens(Authenticator(required=("digest",)), {}).anonymous is None


# --- keys


def with_rules(**rules):
    tree = Tree()
    tree.create(RULES)
    for name, acl in rules.items():
        tree.create(f"{RULES}/{name.replace('_', '/')}", acl=acl)
    return tree.data


def may(access, verb, key):
    try:
        access.check(Operation(verb=verb, key=key.encode()))
    except Refusal:
        return False
    return True


@pytest.mark.parametrize(
    ("verb", "key", "is_allowed"),
    [
        (Verb.GET, "shown/a", True),
        (Verb.SET, "shown/a", False),
        (Verb.GET, "/top//own/a", False),
        (Verb.GET, "/top/own/a", False),
        (Verb.SET, "top", True),
        (Verb.DELETE, "top/o", True),
        (Verb.DELETE_TREE, "top/o", False),
        (Verb.DELETE_TREE, "sh", False),
        (Verb.DELETE_TREE, "sa", True),
        (Verb.DELETE_TREE, "w", True),
        (Verb.DELETE_TREE, "z", True),
    ],
)
def test_the_deepest_rule_decides_and_a_prefix_needs_all_rules_below_it(verb, key, is_allowed):
    tree = with_rules(shown=READ_ONLY, top_own=ANNS, writable=(ACL(3, "world", "anyone"),))
    assert may(Access(tree, ()), verb, key) == is_allowed and may(Access(tree, ANN), verb, key)


def test_an_open_rule_hides_no_closed_one_from_a_recursive_delete():
    tree = with_rules(a1=(ACL(3, "world", "anyone"),), a2=ANNS)
    assert not may(Access(tree, ()), Verb.DELETE_TREE, "a")


def test_without_rules_the_acl_of_their_parent_decides_nothing():
    tree = Tree()
    tree.create("/zkpy", acl=ANNS)
    access = Access(tree.data, ())
    assert access.permits("a", Perm.WRITE) and may(access, Verb.DELETE_TREE, "")


def test_a_list_leaves_out_the_keys_that_a_deeper_rule_hides():
    rows = [pack(consul_rules.stored_key(key), 1, 1, 1, b"", 0) for key in (b"open", b"own/a")]
    assert list(Access(with_rules(own=ANNS), ()).readable(rows)) == [rows[0], None]
    assert Access(with_rules(), ()).readable(rows) is rows, "no row is looked at"


# --- services


def set_acl(tree, path, acl, aversion=1):
    tree.data.set_acl(SetACLTxn(path, acl, aversion), tree.changes)


def registered(*services):
    tree, catalog = Tree(), Catalog("/services", "dc1", 1 << 20)
    for each in services:
        tree.carry_out(Planner(tree.data, catalog, each, has_user=False).change(None, each, ""))
        view_of(tree, catalog)
    return tree, catalog


@pytest.mark.parametrize("hides", ["the znode", "its parent"])
def test_an_instance_and_its_node_are_shown_to_a_client_that_could_list_and_read_it(hides):
    tree, catalog = registered(Service("web", "a", "10.0.0.1", 80, node="n"))
    (entry,) = view_of(tree, catalog).instances("web")
    set_acl(tree, entry.path if hides == "the znode" else entry.path.rpartition("/")[0], ANNS)
    for who, count in (((), 0), (ANN, 1)):
        view = view_of(tree, catalog, who)
        assert len(view.instances("web")) == len(view.at_node("n")) == count
        assert (view.node("n") is not None) == count
    assert not view.may_read("/services/web/gone")


def test_a_hidden_machine_is_no_node_and_the_servers_are_shown_to_all():
    tree, catalog = registered(Service("", "", "10.0.0.1", node="n"))
    assert view_of(tree, catalog).node("n").address == "10.0.0.1"
    set_acl(tree, machine_path("n"), ANNS)
    view = view_of(tree, catalog, machines=("own", "other"))
    assert [view.node(name) is not None for name in ("n", "own", "other")] == [False, True, False]
    (server,) = view.instances("Consul")
    assert view.at_node(ENSEMBLE.me.name) == [server] and view.at_node("n") == []
    assert view.node(ENSEMBLE.me.name) == server.node and view.instances("web") == []


def test_a_machine_that_the_catalog_has_not_read_yet_hides_no_node():
    tree, catalog = registered(Service("web", "a", "10.0.0.1", 80, node="n"))
    view = view_of(tree, catalog)
    tree.create(machine_path("n"))
    assert view.node("n").address == "10.0.0.1"


# --- signatures of checks

CHECK = Check("a", "a", "http", target="http://localhost/")


def test_a_signature_holds_for_its_key_its_caller_and_its_request():
    signed = signatures.sign(CHECK, "10.0.0.1", b"key")
    assert signatures.is_signed(signed, b"key") and not signatures.is_signed(signed, b"other")
    for field in ("caller", "kind", "target", "method", "body"):
        assert not signatures.is_signed(attrs.evolve(signed, **{field: "x"}), b"key")
    assert not signatures.is_signed(attrs.evolve(signed, header={"a": ["b"]}), b"key")
    assert not signatures.is_signed(signatures.sign(CHECK, "10.0.0.1", b""), b"")
    assert not signatures.is_signed(signatures.sign(CHECK, "", b"key"), b"key")


@pytest.mark.parametrize("path", [signatures.ABOVE, signatures.PATH])
def test_a_key_is_none_if_a_client_could_have_made_it(path):
    tree = Tree()
    for each in (signatures.ABOVE, signatures.PATH):
        assert signatures.find_trusted_key(tree.data) == b""
        tree.create(each, b"key", acl=signatures.NOBODY)
    assert signatures.find_trusted_key(tree.data) == b"key"
    set_acl(tree, path, ANNS, aversion=0)
    assert signatures.find_key(tree.data) == b""
