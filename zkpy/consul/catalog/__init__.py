"""The catalog: services in the form in which Consul's clients read and register them.

registration_paths.py  where registrations are in the tree
instances.py           znodes of instances, in Curator's format
definitions.py         registrations over HTTP, as they arrive and as they are stored
model.py               all services, their health, and the indexes of answers
changes.py             the writes that carry out a registration or a heartbeat
dns.py                 DNS questions
queries.py             Consul's read requests, and targets for Prometheus
check_signatures.py    which addresses a health check may call
check_counts.py        how many health checks have each status
"""
