"""How answers to four-letter words are sent."""

import asyncio
import logging

from zkpy.server.step_runner import StepRunner
from zkpy.server.zookeeper.fourletter import WordAnswers


class FakeLink:
    def __init__(self):
        self.is_open = True
        self.done = []
        self.closed = asyncio.Event()

    def hold(self):
        self.done.append("hold")

    def send(self, data):
        self.done.append(data)

    def close(self):
        self.done.append("close")
        self.closed.set()


def answers_of(answer):
    return WordAnswers(StepRunner(asyncio.get_running_loop()), answer)


async def test_a_short_answer_is_sent_at_once():
    link = FakeLink()
    answers_of(lambda word: iter([word.encode()])).send(link, "ruok")
    assert link.done == ["hold", b"ruok", "close"]


async def test_a_long_answer_leaves_the_loop_free_between_its_pieces():
    link, between = FakeLink(), 0
    answers = answers_of(lambda word: iter([b"1", b"2", b"3"]))
    answers.send(link, "wchp")
    while not link.closed.is_set():
        between += 1
        await asyncio.sleep(0)
    assert between > 2
    assert link.done == ["hold", b"1", b"2", b"3", "close"]


async def test_an_answer_ends_with_its_connection():
    made = []

    def pieces(word):
        for number in range(100):
            made.append(number)
            yield b"x"

    link = FakeLink()
    answers_of(pieces).send(link, "wchp")
    link.is_open = False
    await asyncio.sleep(0.01)
    assert len(made) == 2


async def test_an_error_ends_the_answer_and_is_logged(caplog):
    with caplog.at_level(logging.ERROR):

        def pieces(word):
            yield b"1"
            raise ValueError

        link = FakeLink()
        answers_of(pieces).send(link, "wchp")
        assert link.done == ["hold", b"1", "close"]
    assert "cannot complete the answer to a four-letter word" in caplog.text
