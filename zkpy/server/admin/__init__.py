"""Backups and the web console: the parts of the admin server that need the event loop.

backups.py           sends backups
backup_rights.py     whether a backup needs the superuser
console.py           the web console at `/`
console_sessions.py  ends a session of ZooKeeper for the console
inner_requests.py    requests of the console to the ports of etcd and Consul
member_poll.py       asks the other members how they are, for the console
"""
