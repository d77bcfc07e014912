"""What the recipes share, on top of kazoo.

session     `Session`: whether a client's session is certain to be alive
trust       the rules for that
window      how much may be in flight, so that a heartbeat is not late
dialing     which server a client tries next, and when
attempts    attempts to connect that overlap
clock       a clock that counts the machine's sleep
hooks       kazoo's private parts
wait        `Wait`: a call that waits for answers within a timeout
max_buffer  the size of the largest request
watches     watches that end with the call or object that needs them
nodes       ephemeral nodes whose create may lose its answer, and their removal
transaction a multi that raises its error, for `with` and `async with`
once        multis that are carried out at most once
claims      claims on the items of a queue, or on tasks
acls        ACLs for copies of a znode's data
backlog     the entries of a queue in turn, without a listing for each take
gate        lets one thread or task at a time use an object
order       lets tasks send their requests in the order of their calls
aio         lets a task of asyncio run the code that waits
errors      the text and fields of an error about a znode of another session
callbacks   a program's callbacks, which may be `async def`
running     the base of objects for `with` and `async with`
loop        `Loop`: a thread that reads again after each change on the server
children    decoded znodes, which a loop reads again when they change
listeners   calls a program's listeners, in order
liveview    the last three as one: a view of znodes, with listeners
"""
