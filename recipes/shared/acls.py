"""ACLs for copies of a znode's data.

A server shows the digests in an ACL only to a client that may change the ACL.  Other clients see
`user:x`, which matches no login.  They fill in the digests that they know, so their copies may be
harder to read than the original, but never easier.
"""

from kazoo.client import KazooClient
from kazoo.security import ACL, Id, make_digest_acl_credential


def fill_in_digests(client: KazooClient, acl: list[ACL]) -> list[ACL]:
    known = [entry.id for entry in client.default_acl or ()]
    for login in digest_logins(client):
        user, _, password = login.partition(":")
        known.append(Id("digest", make_digest_acl_credential(user, password)))
    by_mask = {Id(scheme, f"{id.partition(':')[0]}:x"): Id(scheme, id) for scheme, id in known}
    return [ACL(perms, by_mask.get(identity, identity)) for perms, identity in acl]


def digest_logins(client: KazooClient) -> list[str]:
    return [login for scheme, login in list(client.auth_data) if scheme == "digest"]
