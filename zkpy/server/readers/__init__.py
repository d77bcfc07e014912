"""Reader processes (`readers` in zoo.cfg).

supervisor.py  starts and ends them, and speaks with them
process.py     the process of a reader, and the template that readers are forked from
acceptors.py   accepts clients, and passes their connections to readers
moving.py      moves a reader and its clients to a new process
inquiries.py   asks readers for figures, so that commands show one server
reports.py     what readers count, for these commands

- `server/readers/acceptors.py` accepts connections, applies the limits on their number, and gives
  each to the reader with the fewest.
- `replica/readers/reader.py` is the replica of a reader: the same clients, reads and watches, but
  its backend sends writes, sessions and syncs to the main process, with the messages that a
  follower sends to its leader. Requests on keys go the same way. `replica/readers/relay.py`
  gives them to the main process's own backend, and returns the answers. Other members notice
  nothing.
- All processes see a page of shared memory. It has the number of applied batches that the main
  process has sent: a reader that has read fewer reads the rest before it answers anything. So a
  client that comes back to another reader sees at least what it saw before. It also has the time
  when the main process last knew that it may serve: answers wait when that is too long ago.
- Each reader ends when its socket to the main process closes.
- The main process ends readers, and the template, when they are silent for `syncLimit` ticks.
  While one of them has much to read, the messages of the leader wait, so that a large snapshot
  arrives no faster than the template reads it.
- The memory that a reader shares shrinks as znodes change and are read. Then a new process goes
  on as this reader: it is forked from the template, and takes over the clients of the old one at
  one point of the stream of applied entries (`server/readers/moving.py`). The main process's core
  notices nothing of it, and clients only wait.
- `simulator/readers.py` simulates members with readers.
"""
