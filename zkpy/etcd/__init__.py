"""etcd's v3 API: what an ensemble answers to etcd's clients.

From the bytes inwards:

    hpack, http2    a connection's frames: streams of headers and data
    grpc            calls: messages in and out, a status at the end
    http1, gateway  the same calls as JSON over HTTP/1.1
    methods         which function answers which method
    kv, watch, ...  these functions

There is no I/O here. `zkpy.server.etcd` has the port, and `zkpy.replica.keys` the keys.
"""
