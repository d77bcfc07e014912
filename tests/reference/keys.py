"""Generates the reference of zoo.cfg from the declarations of the keys and their docstrings."""

import importlib
import inspect
import pkgutil
import re
from collections import defaultdict

import attrs

import zkpy.config
from tests.reference.markdown import (
    begin_page,
    convert,
    find_assignments,
    find_definition,
    join_blocks,
)
from zkpy.base import data_limits, limits
from zkpy.base.config_keys import KEYS
from zkpy.config import files, ignored

PAGE = "docs/reference/configuration.md"
IGNORED_PAGE = "docs/reference/ignored-keys.md"

INTRODUCTION = """\
A server reads its settings from a file in the format of ZooKeeper's `zoo.cfg`. Three lines are \
enough for a single server, and [an ensemble](../guides/operations/ensemble.md) needs a few more:

```properties
tickTime=2000
dataDir=/var/lib/zkpy
clientPort=2181
```

`zkpy check zoo.cfg` prints the settings that would take effect, and any warnings.

- `zkpy serve -D key=value` overrides the file. If a key stands in the file twice, the later line \
counts.
- A comment starts with `#` and needs a line of its own. The file may be in UTF-8 or UTF-16.
- Write switches as `true` or `false`; `yes` and `no` work too. ZooKeeper reads `1` and `on` as \
false for most switches, so zkpy does the same and logs a warning. If the switch protects \
something, as `enforce.auth.enabled` does, the server refuses to start instead.
- ZooKeeper's system properties work in the file too, with or without the prefix `zookeeper.`. \
zkpy warns of a line that ZooKeeper would ignore.
- Each key that begins with `consul` may begin with `catalog` instead. If you set both names, \
their values must agree.
- zkpy also accepts [ZooKeeper's other keys](ignored-keys.md), and warns that they have no \
effect."""

OTHER = "Clients and sessions"
TOPICS = {
    "Basics": r"tickTime|dataDir|dataLogDir|clientPort$|readers",
    OTHER: r"$",
    "Members": r"(server|group|weight)\.N|(init|sync)Limit|peerType|quorumListen|db\.|reconfig"
    r"|standalone|dynamicConfig|leader|electionAlg|serverId|failover",
    "Storage": r"maxData|datadir\.|snap|preAlloc|fsync|autopurge|znode\.|extendedTypes"
    r"|enforceQuota",
    "etcd": r"etcd",
    "Consul and DNS": r"consul",
    "Authentication and ACLs": r"skipACL|enforce\.|.*AuthenticationProvider|.*(?i:sasl)|superUser"
    r"|java\.|kerberos|security|ensembleAuth|zookeeperPasswords|authProvider|quorum\.auth",
    "TLS": r"tls\.|ssl|secureClient|client\.|portUnification|netty|electionKeyFile",
    "Admin server, metrics and logs": r"admin\.|metricsProvider|4lw|audit|log|httpHostNames",
}
"""Heading -> how the names of its keys begin.  A key that fits no heading stands under OTHER."""

NUMBERED = {
    "server.N": """A member of the ensemble, as `HOST:PORT:ELECTION_PORT`, such as
        `server.1=zk1.example.org:2888:3888`. N is the number in that member's file `myid`, from 0
        to 255. The first port is TCP. The election port is UDP, and may be blocked. Add
        `:observer` for a member without a vote, and `;2181` to name its client port. A file with a
        single such line needs no `myid`. See docs/guides/operations/ensemble.md.""",
    "group.N": """A group of voters for a hierarchical quorum, such as `group.1=1:2:3`. With groups,
        a quorum needs more than half of the weight in each of more than half of the groups.""",
    "weight.N": "The weight of member N within its group. The default is 1.",
    "authProvider.N": """Switches a scheme of authentication on. The value is the name of
        ZooKeeper's class, such as `org.apache.zookeeper.server.auth.SASLAuthenticationProvider`.
        zkpy cannot load Java classes of your own. See docs/guides/operations/authentication.md.""",
}
"""The keys with a number in their name, which no field declares."""


def find_sections():
    names = [each.name for each in pkgutil.walk_packages(zkpy.config.__path__, "zkpy.config.")]
    for module in (limits, data_limits, *map(importlib.import_module, names)):
        for each in vars(module).values():
            if inspect.isclass(each) and attrs.has(each) and each.__module__ == module.__name__:
                yield each


def find_declared():
    """The keys of each field, with the field's docstring.  A name that begins with a dot stands
    for all registered keys that were made from its declaration."""
    for section in find_sections():
        for field in attrs.fields(section):
            declared = field.metadata.get("keys", ())
            if declared and not field.inherited:
                _, docstring = find_assignments(find_definition(section).body)[field.name]
                yield [key for each in declared for key in expand(each)], docstring


def expand(declared):
    if not declared.name.startswith("."):
        return [declared]
    return [
        key
        for key in KEYS.values()
        if key.name.endswith(declared.name) and attrs.evolve(key, name=declared.name) == declared
    ]


def describe(keys, docstring):
    defaults = {key.name: key.default for key in keys if key.default}
    if "tickTime" in defaults:
        defaults["tickTime"] = files.ZOOKEEPER_TICK.value
    defaults.pop("db.autocreate", None)  # Its docstring tells how leaving it out differs from true.
    notes = [
        f"Default{f' of `{name}`' if len(keys) > 1 else ''}: `{value}`."
        for name, value in defaults.items()
    ]
    whose = f" of `{keys[0].name}`" if len(keys) > 1 else ""
    notes += [f"Other name{whose}: `{name}`." for name in (keys[0].also, keys[0].former) if name]
    names = [f"`{key.name}`" for key in keys]
    if len(names) > 2:
        notes.append(f"The same applies to {', '.join(names[1:-1])} and {names[-1]}.")
        names = names[:1]
    return [f"### {', '.join(names)}", convert(docstring, PAGE), " ".join(notes)]


def find_topic(name):
    return next((topic for topic, start in TOPICS.items() if re.match(start, name)), OTHER)


def write_configuration():
    entries = {keys[0].name: describe(keys, docstring) for keys, docstring in find_declared()}
    entries |= {name: [f"### `{name}`", convert(text, PAGE)] for name, text in NUMBERED.items()}
    blocks = [*begin_page("Configuration", "the docstrings of the keys"), INTRODUCTION]
    for topic in TOPICS:
        blocks.append(f"## {topic}")
        for name in sorted(entries, key=str.lower):
            blocks += entries[name] if find_topic(name) == topic else []
    return join_blocks(blocks)


def tabulate(heading, reasons):
    by_reason = defaultdict(list)
    for name, why in reasons.items():
        by_reason[why].append(f"`{name}`")
    rows = [f"| {', '.join(names)} | {why} |" for why, names in by_reason.items()]
    return "\n".join([f"| {heading} | Why they have no effect |", "| --- | --- |", *rows])


def write_ignored():
    return join_blocks(
        [
            *begin_page("Keys without an effect", "zkpy/config/ignored.py"),
            "zkpy accepts these keys of ZooKeeper so that an existing `zoo.cfg` works unchanged. "
            "The server and `zkpy check` warn of each one, unless its value asks for what zkpy "
            "does anyway. [Configuration](configuration.md) lists the keys that have an effect.",
            tabulate("Keys", {name: each.why for name, each in ignored.IGNORED.items()}),
            "## Other keys with a known prefix",
            "Every key in [Configuration](configuration.md) works, whatever its prefix. Only a key "
            "that is on neither page, and begins with one of these prefixes, is ignored for the "
            "reason below.",
            tabulate("Prefixes", ignored.IGNORED_FAMILIES),
        ]
    )
