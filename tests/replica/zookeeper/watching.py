"""Looks into a table of watches."""

from zkpy.replica.zookeeper.watches import Kind


def list_watches(table):
    """(kind, path, connections) for each watched path."""
    return [(kind, *each) for kind in Kind for each in table._tables[kind].items()]
