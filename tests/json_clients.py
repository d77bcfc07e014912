"""Small clients that speak JSON to etcd's and Consul's ports, of zkpy or of the real servers."""

import base64
import http.client
import json
from contextlib import closing, contextmanager

from zkpy.testing.realserver import HOST

LIMIT_S = 30


@contextmanager
def opened(port, method, path, body=None, headers=()):
    """The answer, of which only the head has been read."""
    with closing(http.client.HTTPConnection(HOST, port, LIMIT_S)) as link:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        link.request(method, path, data, dict(headers))
        yield link.getresponse()


def ask(port, method, path, body=None, headers=()):
    """The status and the body."""
    with opened(port, method, path, body, headers) as answer:
        return answer.status, answer.read()


def _as_base64(data):
    return base64.b64encode(data).decode()


class Refused(Exception):
    """etcd's message."""


class Etcd:
    """`etcd("kv/put", key=b"a")` returns the answer, or raises Refused."""

    def __init__(self, port, token=""):
        self.port = port
        self.headers = {"Authorization": token} if token else {}

    def _open(self, method, fields):
        body = json.dumps(fields, default=_as_base64).encode()
        return opened(self.port, "POST", f"/v3/{method}", body, self.headers)

    def __call__(self, method, **fields):
        with self._open(method, fields) as answer:
            found = json.load(answer)
            if answer.status != 200:
                raise Refused(found["message"])
            return found

    def serves(self):
        try:
            return ask(self.port, "GET", "/health")[0] == 200
        except OSError:
            return False

    def log_in(self, name, password):
        return Etcd(self.port, self("auth/authenticate", name=name, password=password)["token"])

    def put(self, key, value=b"", **more):
        """Returns the revision."""
        return int(self("kv/put", key=key, value=value, **more)["header"]["revision"])

    def everything(self, **more):
        return self("kv/range", key=b"\0", range_end=b"\0", **more).get("kvs", [])

    def first_news(self, revision):
        """The first message of a watch on all keys, after the one that confirms it."""
        request = {"key": b"\0", "range_end": b"\0", "start_revision": revision}
        with self._open("watch", {"create_request": request}) as answer:
            answer.readline()
            return json.loads(answer.readline())["result"]

    def snapshot(self):
        with self._open("maintenance/snapshot", {}) as answer:
            parts = [json.loads(line)["result"].get("blob", "") for line in answer]
        return b"".join(map(base64.b64decode, parts))

    def enable_users(self, password):
        self("auth/user/add", name="root", password=password)
        self("auth/role/add", name="root")
        self("auth/user/grant", user="root", role="root")
        self("auth/enable")
        return self.log_in("root", password)
