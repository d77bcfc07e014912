"""zkpy/consul/answers.py."""

import json

import pytest

from zkpy.base.steps import finish
from zkpy.consul import answers
from zkpy.consul.query import Query

ITEM = {"a": [], "b": {}, 'c"[{,:': ['}\\", ', -1.5e30, None, [{"ä\n": True}]]}


@pytest.mark.parametrize("count", [0, 1, 5000])
def test_a_pretty_answer_is_laid_out_as_the_library_does_it(count):
    pieces = finish(answers.join([answers.encode(ITEM)] * count))
    body = finish(answers.show(Query({"pretty": ("",)}), pieces)).response.body
    assert isinstance(body, list) == (count == 5000)
    text = body if isinstance(body, bytes) else b"".join(body)
    assert text.decode() == json.dumps([ITEM] * count, indent=4) + "\n"
