"""Reader processes, without IO.

reader.py            the replica of a reader process
relay.py             passes the requests of readers to the backend of the main process
client_migration.py  moves a reader's clients to its next process
"""
