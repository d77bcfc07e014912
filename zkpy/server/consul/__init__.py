"""The ports for Consul's clients: HTTP and DNS.

port.py               HTTP: takes each request to the handler of its route
callers.py            a request with its client, and the machine that the client runs on
audit.py              the audit log's lines for changes
blocking_queries.py   reads that wait for a change
long_answers.py       makes long answers one after the other
keys.py               the handlers of keys and transactions
sessions.py           the handlers of sessions, and the end of a session with its check or node
key_store.py          the way of both to the core
catalog_watch.py      keeps the catalog in line with the tree
catalog_reads.py      reads of services, nodes and checks
registrations.py      the handlers of registrations and heartbeats
records.py            writes their changes
check_runner.py       looks after registered services
checks.py             health checks that call services
grpc_health.py        the call of a gRPC check
signing_key.py        the key that proves where a check came from
dns.py                DNS
datacenters.py        questions about other data centres
"""
