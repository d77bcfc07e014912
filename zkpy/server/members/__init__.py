"""The other members of the ensemble.

connections.py  all connections with them
ports.py        the ports for them
votes.py        votes, and which of them count; datagrams over UDP
vote_links.py   votes over TCP
links.py        links between learners and leader, over TCP
links_tls.py    these links over TLS
links_sasl.py   members log in on these links
logins.py       by which mechanism they do so
tickets.py      one of them: Kerberos
keyring.py      the keys that follow, which sign election datagrams
addresses.py    addresses of the other members, looked up again and again
departure.py    a leader that is told to stop hands over first
reconfig.py     carries out here what the membership in the log says
dynamic.py      the committed membership as a file beside zoo.cfg
inquiry.py      asks a running member who the members are
joining.py      a server that `zkpy etcd` starts finds its id and the other members
"""
