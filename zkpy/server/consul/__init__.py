"""The ports of the catalog, for Consul's clients and DNS.

port.py               HTTP: what clients ask, and what they register
registrations.py      carries out what they register
short_connections.py  short connections to the core, in sessions that go on
check_runner.py       looks after registered services
checks.py             health checks that call services
dns.py                DNS
callers.py            the machine that a client runs on
datacenters.py        questions about other data centres
keys.py               the key-value store, with its locks and sessions
console_keys.py       the same for the web console
"""
