"""Reader processes, without IO.

reader.py    the replica of a reader process
relay.py     the clients of this server's readers, for the backend of the main process
client_migration.py a reader's clients, when they go to its next process
"""
