"""What the recipes learn from a client's logins."""

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl

from zkpy.recipes.shared.acls import fill_in_digests
from zkpy.recipes.shared.hooks import has_login


def test_only_the_digests_of_own_logins_are_filled_in():
    client = KazooClient(auth_data=[("digest", "ann:secret"), ("custom", "bob:secret")])
    ann, bob = (make_acl("digest", f"{user}:x", read=True) for user in ("ann", "bob"))
    assert fill_in_digests(client, [ann, bob]) == [make_digest_acl("ann", "secret", read=True), bob]


@pytest.mark.parametrize(
    "login",
    [
        {"auth_data": [("digest", "ann:secret")]},
        {"sasl_options": {"mechanism": "GSSAPI"}},
        {"certfile": "client.pem"},
    ],
)
def test_each_kind_of_login_counts(login):
    assert has_login(KazooClient(**login)) and not has_login(KazooClient())
