"""Consul's API without I/O.  `zkpy.server.consul` has its ports.

kv.py           the key-value store and its transactions
sessions.py     sessions, which hold locks on keys
consul_json.py  Consul's JSON
filters.py      Consul's filter expressions
steps.py        long work in short steps
durations.py    10s, 1m30s
errors.py       refusals, with their HTTP status

catalog/  services, their health, and DNS
"""
