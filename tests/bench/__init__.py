"""Benchmarks: of single functions, and of servers beside ZooKeeper and etcd (`run.py`).

`steps.py` and `pauses.py` measure how long large requests delay other clients.

Tried without success.  The reasons for the constants in use stand beside them in the code; these
changes gained nothing, or cost more than they gained:

- sockets through io_uring: getData 25 % slower; with a polling thread, setData 13 % slower
- sends by kernel workers or a thread: setData 10 to 25 % slower
- more batches of proposals at once, smaller ones, other waiting times, followers that batch
  writes: no gain
- `sched_yield` after each pass: reads 20 % faster, but other programs take the processor
- one more round of the event loop before each pass: getData + 6 %, setData - 6 %
- an extra pass for messages of members: setData 12 % slower
- looking for the end of a sync more often, or less often: 5 to 8 % slower
- polling for the end of a sync: writes 5 to 8 % faster, but a processor never rests
- `TCP_CORK`, `TCP_DEFER_ACCEPT`, other congestion control, an epoll set of its own: no gain
- `O_DIRECT` with a separate sync, `O_DSYNC` through the cache: 2 % each (together they are in use)
- replies written to the socket without the transport, a denser heap: no gain
- huge pages for heap or code, `sched_setattr`: no gain
- `-flto`, `-march=native`, profile-guided compilation: 1 to 4 %; building takes three times as long
- zeros in the first log file from its creation: setData 8 % slower while the second is filled
- sessions that do not wait for a batch: - 8 % on a fast disk, + 6 to + 12 % on a slow one
"""
