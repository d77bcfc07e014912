"""A server that stops sends frames of HTTP/2 only to clients that speak it."""

import socket

from tests.server.etcd.members import HOST, Cluster
from tests.waiting import LIMIT_S
from zkpy.wire.http2 import PREFACE

GOAWAY_HEADER = bytes.fromhex("000008 07 00 00000000")


def connect(member):
    plain = socket.create_connection((HOST, member.port), LIMIT_S)
    return member.cluster.tls.wrap_socket(plain, server_hostname=HOST)


def read_to_end(client):
    with client.makefile("rb") as stream:
        return stream.read()


def test_a_client_that_has_sent_nothing_yet_gets_no_goaway(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        cluster.start()
        (member,) = cluster.members
        with connect(member) as silent, connect(member) as http2:
            http2.sendall(PREFACE)
            assert http2.recv(1)
            member.stop()
            assert GOAWAY_HEADER in read_to_end(http2)
            assert read_to_end(silent) == b""
