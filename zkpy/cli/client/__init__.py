"""The commands' kazoo client.  No other module of the commands uses kazoo's private parts.

link.py      a connection that is opened when it is needed, and never sends a request late
pipeline.py  reads and writes many znodes with few round trips, in bounded memory
requests.py  requests that kazoo has no method for
security.py  TLS and logins
watches.py   persistent watches
"""
