"""Consul's API without I/O.  `zkpy.server.consul` has its ports.

routes.py     all requests, with their rules and handlers
query.py      the parameters of a request
tokens.py     the check of a request's token
kv.py         the key-value store, its transactions, and the rights to keys
sessions.py   sessions, which hold locks on keys
ensemble.py   the members of the ensemble as Consul's servers
filters.py    Consul's filter expressions
answers.py    JSON, and the headers of answers
durations.py  10s, 1m30s
errors.py     refusals, with their HTTP status

catalog/  services, their health, and DNS
"""
