"""Whole ensembles in one process, in virtual time, under faults that a seed decides.

simulation.py       one seed, from the draw of its faults to its verdict
swarm.py            the faults of a run and their frequency
setup.py            the configuration of an ensemble
cluster.py          replicas, their disks and their links
readers.py          members with reader processes
network.py          byte streams and datagrams between hosts
memfs.py            a file system that crashes and fails on demand
world.py            time and randomness
workload.py         clients, and a record of all replies
keys.py             clients of keyspaces, and the check of what they were told
key_watches.py      their watches, as etcd's Go client joins and resumes them
key_rights.py       their users, and the rights at each place of the log
invariants.py       checks of the ensemble from outside, after every step
rules.py            the rules that these checks name
histories.py        checks of what clients saw
model.py            the simple tree that both compare with
mutants.py          old bugs, to test that seeds find them
timeline.py         the events of a run, for people
"""
