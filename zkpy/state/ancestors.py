"""PathSet: a set of paths that finds its members at and above any path.

To look up each ancestor of a path would copy and hash it, which takes the square of the path's
depth.  This is a radix tree whose edges are whole names, so a search reads the path once, and stops
where no member lies below.  It has at most two nodes for each member.
"""

from bisect import bisect_left

from zkpy.state.paths import prefix_of


class _Node:
    __slots__ = ("below", "edge", "path")

    def __init__(self, edge: str, path: str = "") -> None:
        self.edge = edge
        """The names from the node above to this one, each with a slash behind it."""
        self.path = path
        """The member; "" where the tree only forks."""
        self.below: dict[str, _Node] = {}
        """The next nodes, by the first name of their edges."""


class PathSet:
    def __init__(self) -> None:
        self._top = _Node("")

    def above(self, path: str) -> list[str]:
        """The members that are the path or its ancestors, the nearest first."""
        found: list[str] = []
        node, key, at = self._top, prefix_of(path), 0
        while node.below:
            child = node.below.get(_name_at(key, at))
            if child is None or not key.startswith(child.edge, at):
                break
            if child.path:
                found.append(child.path)
            node, at = child, at + len(child.edge)
        found.reverse()
        return found

    def add(self, path: str) -> None:
        """A client may watch any text.  A text that cannot be an ancestor is left out."""
        if not _may_be_above(path):
            return
        node, key, at = self._top, prefix_of(path), 0
        while at < len(key):
            name = _name_at(key, at)
            child = node.below.get(name)
            if child is None:
                child = _Node(key[at:])
            elif not key.startswith(child.edge, at):
                child = _fork(child, key[at:])
            node.below[name] = child
            node, at = child, at + len(child.edge)
        node.path = path

    def remove(self, path: str) -> None:
        """The path must have been added."""
        if not _may_be_above(path):
            return
        line, key, at = [self._top], prefix_of(path), 0
        while at < len(key):
            line.append(line[-1].below[_name_at(key, at)])
            at += len(line[-1].edge)
        line[-1].path = ""
        _prune(line[-2], line[-1])
        if len(line) > 2:
            _prune(line[-3], line[-2])


def _may_be_above(path: str) -> bool:
    return path == "/" or (path.startswith("/") and not path.endswith("/"))


def _name_at(key: str, at: int) -> str:
    """The name that begins there, with its slash; "" at the end of the key."""
    return key[at : key.find("/", at) + 1]


def _fork(node: _Node, other: str) -> _Node:
    """Split the edge of a node behind the last name that it shares with another edge."""
    edge = node.edge
    differs = bisect_left(range(len(edge)), True, key=lambda at: edge[:at] != other[:at])
    shared = edge.rfind("/", 0, differs - 1) + 1
    fork = _Node(edge[:shared])
    node.edge = edge[shared:]
    fork.below[_name_at(node.edge, 0)] = node
    return fork


def _prune(above: _Node, node: _Node) -> None:
    """Remove a node that is neither a member nor a fork."""
    if node.path or len(node.below) > 1:
        return
    name = _name_at(node.edge, 0)
    del above.below[name]
    for child in node.below.values():
        child.edge = node.edge + child.edge
        above.below[name] = child
