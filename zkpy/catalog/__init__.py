"""The catalog: services in the form in which Consul's clients read and register them.

Pure: no asyncio, no sockets, no time.  `zkpy.server.catalog.port` has the port.

registration_paths.py  where registrations are in the tree
instances.py           znodes of instances, in Curator's format
definitions.py         registrations over HTTP, as they arrive and as they are stored
model.py               all services, their health, and the indexes of answers
changes.py             the writes that carry out a registration or a heartbeat
dns.py                 DNS questions
queries.py             Consul's read requests, and targets for Prometheus
consul_json.py         Consul's JSON
filters.py             Consul's filter expressions
steps.py               long work in short steps
durations.py           10s, 1m30s
check_signatures.py    whom a health check may call
kv.py                  the key-value store and its transactions
sessions.py            sessions, which hold locks on keys
errors.py              refusals, with their HTTP status
"""
