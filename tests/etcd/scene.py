"""etcd's API on one member in virtual time, without sockets: calls go in as requests."""

import random
from functools import partial

from tests.simulator.single_server import Solo
from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Stream
from zkpy.etcd.methods import METHODS
from zkpy.replica.readers.relay import list_unapplied

BY_NAME = {method.name.rpartition("/")[2]: method for method in reversed(METHODS)}


def fail():
    """A bug that would be logged."""
    raise AssertionError("see above")


class Caller(Call):
    """A call, and what it was answered."""

    def __init__(self, scene, method, token=""):
        super().__init__(token)
        self.scene = scene
        self.method = method
        self.messages = []
        self.status = None
        self.reads = True

    def send(self, message):
        self.messages.append(type(message).decode(message.encode()))

    def finish(self, code=0, text=""):
        self.status = code, text
        self.scene.api.end(self)

    @property
    def has_room(self):
        return self.reads

    def request(self, request):
        """One of many requests; returns the new messages."""
        self.running.receive(request)
        return self.news()

    def news(self):
        self.scene.run()
        taken, self.messages = self.messages, []
        return taken

    def leave(self):
        self.scene.api.end(self)
        self.scene.run()


class Scene:
    def __init__(self, **options):
        self.solo = Solo(**options)
        self.api = EtcdService(
            self.solo.replica.keys,
            random.Random(1),
            lambda: self.solo.wall,
            list,
            lambda job, done: done(job.work()),
            fail,
        )
        self.api.list_unapplied = partial(list_unapplied, self.solo.replica)
        self.token = ""
        self.passes = 0
        self.run()

    def run(self):
        """Passes while the API or the core asks for them: an idle server makes no others."""
        while True:
            self.passes += 1
            self.solo.run()
            self.api.deliver(self.solo.now)
            if not self.api.has_more and self.solo.replica.deadline() > self.solo.now:
                return

    def advance(self, ms):
        for _ in range(ms // 500):
            self.solo.advance(500)
            self.solo.wall += 500
            self.api.tick(self.solo.now)
            self.run()

    def start(self, name, request=None, token=None, reads=True, needs_leader=False):
        """Begin a call.  `reads`: the client reads what it is sent."""
        method = BY_NAME[name]
        call = Caller(self, method, self.token if token is None else token)
        call.reads, call.needs_leader = reads, needs_leader
        self.api.now = self.solo.now
        if method.stream is not None:
            self.api.open_stream(call, method.stream)
            assert call.status or isinstance(call.running, Stream)
        else:
            self.api.start(call, method.handler, request or method.request())
        self.run()
        return call

    def ask(self, name, request=None, token=None):
        """The response, or the status of a call that has failed."""
        call = self.start(name, request, token)
        assert call.status is not None, "no answer yet"
        return call.messages[-1] if call.status == (0, "") else call.status
