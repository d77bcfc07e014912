"""The catalog: services in the form in which Consul's clients read and register them.

`zkpy.state.registration_paths` says where they are in the tree.

definitions.py       registrations over HTTP, as they arrive and as they are stored
instances.py         the znodes of instances, in Curator's format
edits.py             what a request changes in a registration
changes.py           the writes that carry out such a change, or a heartbeat
check_signatures.py  which addresses a health check may call
entries.py           instances, nodes and checks as clients see them
model.py             all entries by service, node and health, and the indexes of answers
footprint.py         the memory of the model
view.py              the entries that one client may see
queries.py           answers to reads, and targets for Prometheus
consul_json.py       Consul's JSON for an entry
dns.py               answers to DNS questions
"""
