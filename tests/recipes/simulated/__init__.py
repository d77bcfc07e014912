"""Tests of the recipes' shared parts and locks in simulated time.

Real kazoo clients talk to the real core of a server, in one thread and without a network.  Their
threads are greenlets, which run only while the test waits, and the clock moves only when all of
them wait.  So a test can assert the exact time of an event, and can put a fault or another client's
write between any two requests.  A call that would wait for ever fails at once.

clock       the time, and threads, events and queues that follow it
network     one client's way to the server, with its faults
"""
