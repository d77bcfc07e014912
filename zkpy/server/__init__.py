"""The server around the core: the only place with sockets, threads, signals and real time.

app.py                starts a server, runs it, stops it in order
boot.py               its parts, made from a Config and a data directory
resources.py          takes its ports and its data directory
startup_retry.py      waits for what keeps it from starting, and may pass
driver.py             passes inputs to the core, and carries out its outputs
client_memory.py      bounds the memory that clients hold at all ports
own_memory.py         the memory of this process, as its limit counts it
in_process_client.py  clients of this server inside its own process
in_process_link.py    their connections
short_connections.py  short connections inside the process, in sessions that outlast them
kerberos.py           clients that authenticate by Kerberos
listeners.py          the table of ports for the admin server, metrics, etcd and Consul
sites.py              accepts their connections, and makes the sites that answer
sockets.py            binds this server's ports, and makes addresses for sockets
tls_layer.py          the TLS layer between a socket and a protocol
descriptors.py        the limit of open files, and each port's share of it
signals.py            signals that do not end it
systemd.py            tells systemd that it is ready
clock.py              time
step_runner.py        long work, in small steps on the event loop
blocking_calls.py     work that may hang, in a thread
lazy_imports.py       imports modules while it runs, in a thread
log_format.py         the level and the form of the log
log_limits.py         limits log lines that clients and strangers cause
log_writer.py         log lines, written in a thread

zookeeper/     the port of ZooKeeper's clients
etcd/          the port of etcd's clients
members/       the other members: votes, links, addresses, reconfiguration
disk/          log batches, snapshots, free space
certificates/  TLS: contexts, stores, certificates
http/          the HTTP server that all HTTP ports share
admin/         backups and the web console
consul/        the ports of Consul's clients, and health checks
readers/       reader processes
"""
