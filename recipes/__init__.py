"""Patterns on top of kazoo alone, for zkpy and Apache ZooKeeper alike.

`locks`, `election`, `barriers`, `counter`, `config`, `membership`, `registry`, `tasks`, `queue` and
`kafka` are for programs; docs/guides/recipes has a page for each.  `aio` has reads, writes and
watches for asyncio.  `calls` has HTTP clients call the services of `registry`
(docs/guides/programs/calls.md).  They share the modules of `shared`.
"""

if __name__ == "recipes":
    from zkpy.old_names import share_name

    __path__ = share_name(__file__)
