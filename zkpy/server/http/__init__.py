"""The HTTP server that all HTTP ports share, and a client.

connections.py  HTTP connections of all ports
https.py        the same connections over TLS
messages.py     the bytes of requests and answers
long_polls.py   requests that wait for a change
client.py       requests that this server sends
"""
