"""Small modules that every layer may use.  None of them does I/O.

audit_lines.py    the form of a line of the audit log
compiled.py       whether the compiled core runs
config_keys.py    declares a key of zoo.cfg at the field that it sets
config_values.py  parsers for the values of zoo.cfg
counters.py       resets, reports and adds up counters
crc.py            the checksum of files and digests
data_limits.py    the settings for the bound on stored data, and for history
effects.py        the records by which the core asks for I/O
errors.py         errors, by what must happen next
flow.py           how many bytes may be in flight between two members
hosts.py          host names and addresses
limits.py         every limit and timeout of the core
log_point.py      a point in the log, by its zxid or its time
membership.py     the members of an ensemble as text
path_syntax.py    which paths may name a znode
steps.py          the one way to pause long work
summary.py        statistics of many values
traffic.py        counts of the requests at one port
web.py            HTTP requests and answers as data
web_pages.py      keeps foreign web pages away from the HTTP ports
words.py          counts and errors in messages
zxid.py           transaction ids
"""
