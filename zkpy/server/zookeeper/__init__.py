"""The port of ZooKeeper's clients.

tcp.py              client connections: limits, back-pressure
tls.py              client connections over TLS, up to the end of the handshake
tls_layer.py        the TLS layer between a socket and a protocol; links between members use it, too
connection_view.py  what commands show of a client connection
descriptors.py      the limit of open files, and the clients' share of it
memory.py           gives memory back after a peak
browsers.py         answers browsers
fourletter.py       answers to four-letter words, long ones in pieces
"""
