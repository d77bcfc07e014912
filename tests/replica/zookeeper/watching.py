"""Looks into a table of watches."""

from zkpy.replica.zookeeper.watches import Kind


def list_watches(table):
    """(kind, path, connections) for each watched path."""
    return [(kind, *each) for kind in Kind for each in table._tables[kind].items()]


def list_events(table, changes):
    """(connection, event, path) for each event of these changes."""
    return [(each, event, path) for told, event, path in table.trigger(changes) for each in told]
