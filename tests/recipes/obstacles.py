"""Ways to make the entry of a queue or a task board unusable.  Each returns its repair."""

from functools import partial

from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from zkpy.recipes.shared.once import LARGEST


def allow_only(client, path, **rights):
    client.set_acls(path, [make_acl("world", "anyone", admin=True, **rights)])
    return partial(client.set_acls, path, OPEN_ACL_UNSAFE)


def add_child(client, path):
    return partial(client.delete, client.create(f"{path}/child"))


def enlarge(client, path):
    value, _ = client.get(path)
    client.set(path, b"x" * LARGEST)
    return partial(client.set, path, value)


OBSTACLES = {
    "unreadable": partial(allow_only, write=True),
    "unwritable": partial(allow_only, read=True),
    "children": add_child,
    "too large": enlarge,
}
