"""The port for etcd's clients (`etcdPort`).

port            connections: HTTP/2, or HTTP/1.1 for the JSON gateway
gateway         the methods in JSON
plain_streams   the gateway's requests over HTTP/2
websocket       the gateway's calls over a WebSocket
probes          /livez, /readyz, /health and /metrics
metrics         what Prometheus asks for
members         what MemberList says
member_changes  what MemberAdd, MemberRemove, MemberUpdate and MemberPromote do
console_keys    keys and locks for the web console
"""
