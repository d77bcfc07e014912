"""wire/http2.py, hpack.py, against h2, another implementation, and against broken clients."""

import random

import h2.config
import h2.connection
import h2.events
import hpack
import pytest

from zkpy.wire import http2
from zkpy.wire.hpack import HeaderReader, HeadersTooLarge, HpackError, literal, read_huffman
from zkpy.wire.http2 import PREFACE, Connection

REQUEST = [(":method", "POST"), (":scheme", "http"), (":path", "/a"), (":authority", "x")]
HEAD, TAIL = b"\x88", literal(b"grpc-status", b"0")


class Pair:
    """A client made of h2 and a server that echoes: an answer is the request's body, `times`."""

    def __init__(self, streams_max=100, times=1):
        self.client = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self.server = Connection(streams_max)
        self.times = times
        self.bodies = {}
        self.answers = {}
        self.events = []
        self.client.initiate_connection()
        self.run()

    def request(self, body, padding=None):
        number = self.client.get_next_available_stream_id()
        self.client.send_headers(number, REQUEST)
        self.send(number, body, padding)
        return number

    def send(self, number, body, padding=None):
        while body:
            room = min(self.client.local_flow_control_window(number) - 101, 16000)
            if room <= 0:
                self.run()
                continue
            self.client.send_data(number, body[:room], pad_length=padding)
            body = body[room:]
        self.client.end_stream(number)

    def run(self):
        """Pass bytes until neither side has any."""
        while True:
            sent = self.client.data_to_send()
            for event in self.server.receive(sent) if sent else ():
                self.serve(event)
            received = self.server.take()
            if not sent and not received:
                return
            for event in self.client.receive_data(received):
                self.events.append(event)
                if isinstance(event, h2.events.DataReceived):
                    self.answers[event.stream_id] = (
                        self.answers.get(event.stream_id, b"") + event.data
                    )
                    self.client.acknowledge_received_data(
                        event.flow_controlled_length, event.stream_id
                    )

    def serve(self, event):
        if event.fields is not None:
            assert event.fields == [(a.encode(), b.encode()) for a, b in REQUEST]
        self.bodies[event.stream] = self.bodies.get(event.stream, b"") + event.data
        if event.ended and not event.reset:
            self.server.respond(
                event.stream, HEAD, self.bodies.pop(event.stream) * self.times, TAIL
            )


@pytest.mark.parametrize("size", [1, 16384, 65536, 3_000_000])
def test_bodies_of_all_sizes_come_and_go(size):
    pair = Pair()
    body = random.Random(size).randbytes(size)
    numbers = [pair.request(body, padding) for padding in (None, 100)]
    pair.run()
    assert [pair.answers[number] == body for number in numbers] == [True, True]
    assert len(pair.server) == pair.server.queued == 0
    ended = [event for event in pair.events if isinstance(event, h2.events.TrailersReceived)]
    assert [event.headers for event in ended] == [[(b"grpc-status", b"0")]] * 2


def test_short_answers_do_not_wait_for_long_ones():
    pair = Pair(times=1000)
    long, short = pair.request(b"x" * 1000), pair.request(b"y")
    pair.run()
    first = [event.stream_id for event in pair.events if isinstance(event, h2.events.StreamEnded)]
    assert first == [short, long]


def test_requests_over_the_limit_are_refused():
    pair = Pair(streams_max=2)
    pair.client.remote_settings._settings[3].append(10)  # a client that ignores the setting
    pair.client.remote_settings.acknowledge()
    numbers = [pair.client.get_next_available_stream_id() + 2 * i for i in range(3)]
    for number in numbers:
        pair.client.send_headers(number, REQUEST)
    pair.run()
    (reset,) = [event for event in pair.events if isinstance(event, h2.events.StreamReset)]
    assert (reset.stream_id, reset.error_code) == (numbers[2], http2.REFUSED_STREAM)


def test_a_stopping_server_finishes_what_has_begun():
    server = Connection(100)
    server.receive(PREFACE + HEADERS)
    server.take()
    server.leave()
    assert server.take() == frame(7, 0, 0, b"\0\0\0\1" + bytes(4))
    assert server.receive(frame(1, 4, 3, BLOCK)) == []
    (event,) = server.receive(frame(0, 1, 1, b"late"))
    server.respond(event.stream, HEAD, event.data, TAIL)
    assert server.take() == frame(1, 4, 1, HEAD) + frame(0, 0, 1, b"late") + frame(1, 5, 1, TAIL)
    assert len(server) == 0


def test_a_reset_frees_what_waits():
    pair = Pair(times=1_000_000)
    number = pair.client.get_next_available_stream_id()
    pair.client.send_headers(number, REQUEST)
    pair.client.send_data(number, b"abc", end_stream=True)
    for event in pair.server.receive(pair.client.data_to_send()):
        pair.serve(event)
    pair.server.take()
    assert pair.server.queued == 3_000_000 - 65535
    pair.client.reset_stream(number)
    (event,) = pair.server.receive(pair.client.data_to_send())
    assert event.reset and len(pair.server) == pair.server.queued == 0


def frame(kind, flags, number, payload=b""):
    return (
        len(payload).to_bytes(3, "big") + bytes([kind, flags]) + number.to_bytes(4, "big") + payload
    )


BLOCK = hpack.Encoder().encode(REQUEST)
HEADERS = frame(1, 4, 1, BLOCK)


@pytest.mark.parametrize(
    ("data", "code", "reason"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", 1, "no preface"),
        (PREFACE + frame(0, 0, 0), 1, "type 0 without a stream"),
        (PREFACE + frame(0, 0, 1, b"x"), 1, "type 0 on stream 1, unused"),
        (PREFACE + frame(3, 0, 1, bytes(4)), 1, "type 3 on stream 1, unused"),
        (PREFACE + frame(8, 0, 0, bytes(4)), 1, "window update of nothing"),
        (PREFACE + frame(8, 0, 0, b"\x7f\xff\xff\xff"), 3, "window is too large"),
        (PREFACE + frame(8, 0, 0, b"1"), 6, "1 bytes in a frame that has 4"),
        (PREFACE + frame(6, 0, 0, b"1234"), 6, "4 bytes in a frame that has 8"),
        (PREFACE + frame(6, 0, 1, bytes(8)), 1, "type 6 on stream 1"),
        (PREFACE + frame(5, 4, 1, bytes(4)), 1, "type 5 on stream 1"),
        (PREFACE + frame(4, 0, 0, b"12345"), 6, "settings of a wrong size"),
        (PREFACE + frame(4, 0, 0, b"\0\4\xff\xff\xff\xff"), 3, "first window of 4294967295"),
        (PREFACE + frame(4, 0, 0, b"\0\5\0\0\0\1"), 1, "setting 5 is 1"),
        (PREFACE + b"\x00\x40\x01" + bytes(6), 6, "a frame of 16385 bytes"),
        (PREFACE + frame(9, 4, 1, b"x"), 1, "continuation of no headers"),
        (PREFACE + frame(1, 0, 1, BLOCK) + frame(6, 0, 0, bytes(8)), 1, "within a block"),
        (PREFACE + frame(1, 0, 1, BLOCK) + frame(9, 0, 1) * 8000, 11, "over 65536 bytes"),
        (PREFACE + frame(1, 4, 2, BLOCK), 1, "numbers are odd"),
        (PREFACE + frame(1, 4, 1, b"\xff"), 9, "ends within a number"),
        (PREFACE + frame(1, 4, 1, b"\xc5"), 9, "reference to field 69"),
        (PREFACE + frame(1, 12, 1, b"\x09abc"), 1, "more padding than"),
        (PREFACE + frame(1, 36, 1, b"abc"), 6, "shorter than their priority"),
    ],
)
def test_a_broken_connection_says_why(data, code, reason):
    server = Connection(100)
    server.receive(data)
    server.receive(frame(6, 0, 0, bytes(8)))  # is ignored
    assert reason in server.broken
    sent = server.take()
    at = sent.rindex(b"\x07\x00\x00\x00\x00\x00")
    assert int.from_bytes(sent[at + 10 : at + 14], "big") == code
    assert reason.encode() in sent and len(server) == 0


@pytest.mark.parametrize(
    ("late", "code"),
    [
        (frame(0, 0, 1, b"x"), http2.STREAM_CLOSED),
        (HEADERS, http2.STREAM_CLOSED),
        (frame(8, 0, 1, b"\x7f\xff\xff\xff"), http2.FLOW_CONTROL_ERROR),
    ],
)
def test_a_broken_stream_leaves_the_others(late, code):
    server = Connection(100)
    server.receive(PREFACE + frame(1, 5, 1, BLOCK) + frame(1, 5, 3, BLOCK))
    (event,) = server.receive(late)
    assert event.reset and event.stream == 1
    assert server.take().endswith(frame(3, 0, 1, code.to_bytes(4, "big")))
    assert not server.broken and len(server) == 1
    assert server.receive(late) == []  # the client may not know yet


def test_bytes_may_come_one_by_one():
    server, events = Connection(100), []
    for byte in PREFACE + HEADERS + frame(0, 1, 1, b"body"):
        events += server.receive(bytes([byte]))
    assert [(event.data, event.ended) for event in events] == [(b"", False), (b"body", True)]


def test_random_changes_of_a_conversation_break_no_rule():
    """Whatever comes, the server keeps its promises: no exception, and bounds that hold."""
    rng = random.Random(7)
    client = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
    client.initiate_connection()
    for number in range(1, 20, 2):
        client.send_headers(number, REQUEST)
        client.send_data(number, rng.randbytes(50), end_stream=number % 3 == 0)
    client.ping(b"12345678")
    client.reset_stream(1)
    conversation = client.data_to_send()
    endings = set()
    for _ in range(3000):
        data = bytearray(conversation)
        for _ in range(rng.randrange(1, 4)):
            data[rng.randrange(24, len(data))] = rng.choice([0, 1, 255, rng.randrange(256)])
        server, open_streams = Connection(8), set()
        for at in range(0, len(data), 100):
            for event in server.receive(bytes(data[at : at + 100])):
                open_streams.add(event.stream)
                if event.reset:
                    open_streams.discard(event.stream)
                elif event.ended:
                    server.respond(event.stream, HEAD, event.data * 100, TAIL)
            assert len(server) <= 8 and server.queued >= 0
            server.take()
        endings.add(server.broken[:12])
    assert len(endings) > 8


def test_headers_as_hpack_writes_them():
    rng = random.Random(1)
    encoder, reader = hpack.Encoder(), HeaderReader(4096)
    names = [b"token", b":path", b"x" * 100, b"content-type"]
    for turn in range(2000):
        if turn % 100 == 50:
            encoder.header_table_size = rng.choice([0, 100, 4096])
        fields = [
            (rng.choice(names), rng.choice([b"", b"/a", rng.randbytes(rng.randrange(40))]))
            for _ in range(rng.randrange(6))
        ]
        assert reader.read(encoder.encode(fields)) == fields


def test_large_headers_leave_the_table_intact():
    encoder, reader = hpack.Encoder(), HeaderReader(300)
    with pytest.raises(HeadersTooLarge):
        reader.read(encoder.encode([(b"a", b"b" * 200), (b"c", b"d" * 200)]))
    assert reader.read(encoder.encode([(b"c", b"d" * 200)])) == [(b"c", b"d" * 200)]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("ffffffff", "end mark|does not exist"),
        ("00", "ends within"),
        ("1fff", "ends within"),
    ],
)
def test_malformed_huffman_codes_are_refused(text, reason):
    with pytest.raises(HpackError, match=reason):
        read_huffman(bytes.fromhex(text))


def test_long_values_are_written_as_hpack_reads_them():
    for size in (0, 126, 127, 128, 254, 255, 16000):
        assert hpack.Decoder(max_header_list_size=20000).decode(
            literal(b"grpc-message", b"x" * size), raw=True
        ) == [(b"grpc-message", b"x" * size)]
