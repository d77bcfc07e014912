"""What clients and members send each other, without IO: codecs and connection objects.

codes.py             numbers of the client protocol: operations, errors, events
records.py           the records of its requests and replies
hot_records.py       those of nearly all requests, with codecs of their own
operations.py        which operation has which records, and multi
jute.py              the types of their fields, and their codec
client.py            a client's connection
txn.py               transactions, as the log holds them
peer.py              messages between members about elections and the log
broadcast.py         the messages among them that each batch of writes needs
roles.py             the role and the standing of a member
votes.py             the bytes of a vote
forwarding.py        messages between members about their clients
request_numbers.py   the numbers by which answers and log entries find their requests
link.py              a connection between members
reader.py            messages between a server and its reader processes
buffers.py           bytes in, whole frames out
consul.py            requests of Consul's clients: keys, locks, sessions
etcd.py              etcd's API: keys, watches, leases
etcd_admin.py        the rest of etcd's API
protobuf_message.py  the types of their fields
protobuf.py          their codec
grpc_status.py       the status codes of gRPC
http2.py             HTTP/2: a connection's frames, streams of headers and data
hpack.py             the compression of HTTP/2's headers
other_protocols.py   clients of other protocols, by their first bytes
errors.py            which side broke the protocol
"""
