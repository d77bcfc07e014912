"""What programs write into their znodes, for all parts of zkpy that read it (pure).

contenders.py      names of the znodes of locks, elections and semaphores
instances.py       instances of services
departures.py      members and instances that left on purpose
configurations.py  published configurations, their history, and the reports of their subscribers
"""
