"""The port of ZooKeeper's clients.

tcp.py              client connections: limits, back-pressure
tls.py              client connections over TLS, up to the end of the handshake
connection_view.py  what commands show of a client connection
memory.py           gives memory back after a peak
browsers.py         answers browsers
fourletter.py       answers to four-letter words, long ones in pieces
"""
