"""This server's clients, from the first packet to the last reply.

connections.py          joins the parts below
links.py                their connections and output
handshake.py            from the first packet of a connection to its session
connection_throttle.py  the limit on handshakes
authentication.py       proves the identities of a connection
identities.py           these identities, which ACLs are matched against
digest_md5.py           SASL: the exchange of tokens that adds one
optable.py              one row per opcode
requests.py             takes requests, and sends their replies
outstanding.py          the order of requests on each connection; commits matched to waiting ones
reads.py                answers from the tree, long ones in steps
long_reads.py           the turns of long ones
watches.py              which connections get which event
watch_events.py         what clients are told by their watches
audit.py                the audit log: which client asked for which change, and the result
counts.py               counters of clients and sessions
"""
