"""What operators ask a running server: commands, their text form, and metrics.

view.py          what commands may read: a `ServerView`
commands.py      one table: name, four-letter word, function of a `ServerView`
figures.py       declares the metrics of mntr, which Prometheus gets too
protocols.py     requests, errors and latency of the three protocols
history.py       the figures of the last hour, for the console
members.py       answers about the ensemble
tables.py        answers that may be long: sessions, watches, digests
fourletter.py    answers of commands as the text ZooKeeper gives
documents.py     answers of commands as the JSON that ZooKeeper's AdminServer gives
prometheus.py    all figures as Prometheus reads them
protocol_metrics.py  the metrics of etcd and Consul, and of all protocols together
families.py      families of metrics, and their text
long_answers.py  long answers in pieces
web.py           what a request over HTTP is answered, and who may have it
metrics.py       counters and summaries that the shell keeps
"""
