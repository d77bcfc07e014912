"""HTTP ports.

admin_ports.py  which ports a server has
client.py       requests that this server sends
connections.py  HTTP connections of all ports
messages.py     the bytes of requests and answers
long_polls.py   requests that wait for a change
https.py        the same connections over TLS
backups.py      sends backups
backup_rights.py  whether a backup needs the superuser
console.py      the web console at `/`
console_sessions.py  ends a session of ZooKeeper for the console
inner_requests.py  requests of the console to the ports of etcd and Consul
member_poll.py  asks the other members how they are, for the console
step_runner.py  work for administrators in small steps
"""
