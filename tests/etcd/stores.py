"""Stores whose database files reach the edges of bbolt's pages."""

import hashlib
import random
from typing import NamedTuple

from zkpy.base.steps import finish
from zkpy.etcd.database_file import DatabaseFile
from zkpy.state.keys.lease import Lease
from zkpy.state.keys.row import pack

CHILDREN = 123
"""The number of children that fill a branch of the bucket with the keys."""


class Shape(NamedTuple):
    keys: int
    value_sizes: tuple[int, ...] = (3000,)
    leases: int = 0
    name_sizes: tuple[int, ...] = ()
    """The lengths of the names of users."""
    revisions: int = 1 << 20


SHAPES = [
    *(Shape(keys) for keys in (0, 1, 2, CHILDREN, CHILDREN + 1, CHILDREN + 2, 2 * CHILDREN + 1)),
    Shape(300, tuple(range(4000, 4060))),
    Shape(200, (0, 1, 100, 5000, 70_000), leases=3),
    Shape(3000, (0,), revisions=1),
    Shape(50, (10,), leases=2000, revisions=1 << 50),
    Shape(1, name_sizes=(5, 3000, 3000, 3000, 5000, 9000, 9000)),
]
THREE_LEVELS = Shape(CHILDREN * CHILDREN + 1, (2100,))


class Store:
    def __init__(self, shape):
        rng = random.Random(str(shape))
        ids = [(-1) ** n * (rng.getrandbits(rng.randint(20, 62)) + 1) for n in range(shape.leases)]
        self.leases = {each: Lease(600) for each in ids}
        self.users = {b"users/%d" % n + b"x" * size: b"" for n, size in enumerate(shape.name_sizes)}
        self.revision = shape.revisions + 1
        self.rows = []
        for number in range(shape.keys):
            revision, value = rng.randint(2, self.revision), bytes(rng.choice(shape.value_sizes))
            self.rows.append(pack(b"k%06d" % number, 2, revision, 1, value, rng.choice([0, *ids])))

    def pack(self):
        """What `etcdctl snapshot save` writes."""
        file = DatabaseFile()
        finish(file.plan(self.revision, [self.rows], self.leases, self.users))
        data = b"".join(iter(file.read, b""))
        return data + hashlib.sha256(data).digest()
