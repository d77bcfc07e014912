"""The files of `zkpy config publish` are read as they were meant, or refused with the reason."""

import pytest

from zkpy.cli.values_file import read_values

TEXTS = {
    "json": '{\n"city": "Köln", "on": true,\n"day": "2030-01-02", "rates": {"80": 1e3}}\n',
    "toml": 'city = "Köln"\non = true\nday = 2030-01-02\n[rates]\n80 = 1e3\n',
    "yaml": "city: Köln\non: true\nday: 2030-01-02\nrates:\n  <<: {80: 1}\n  80: 1e3\n",
}
ALIASES = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40))


@pytest.mark.parametrize("format", TEXTS)
@pytest.mark.parametrize(
    ("encoding", "end"), [("utf-8", "\r"), ("utf-8-sig", "\r\n"), ("utf-16", "\n")]
)
def test_a_file_is_read_as_editors_save_it(format, encoding, end):
    values = read_values(TEXTS[format].replace("\n", end).encode(encoding), format)
    assert values == {"city": "Köln", "on": True, "day": "2030-01-02", "rates": {"80": 1000.0}}


@pytest.mark.parametrize(
    ("format", "text", "reason"),
    [
        ("json", '{"a": 1, "a": 2}', "'a' appears twice"),
        ("json", '{\n"a": sesame}', "not JSON.*line 2"),
        ("json", '{\n"a": "ö"}', "line 2 is not UTF-8"),
        ("json", "[1]", "no keys"),
        ("toml", "", "no keys"),
        ("toml", "a = sesame", "not TOML"),
        ("yaml", "# nothing", "no keys"),
        ("yaml", "a: 1\na: 2", "'a' appears twice"),
        ("yaml", "a: 1\n---\nb: 2", "not YAML in line 2"),
        ("yaml", "a: !sesame", "not YAML in line 1"),
        ("yaml", "a: *sesame", "not YAML in line 1"),
        ("yaml", "country: NO", "line 1 has two meanings"),
        ("yaml", "opens: 10:30", "two meanings"),
        ("yaml", "zip: 01234", "two meanings"),
        pytest.param("yaml", ALIASES, "more than 500,000 bytes", id="aliases"),
    ],
)
def test_a_doubtful_file_is_refused(format, text, reason):
    with pytest.raises(ValueError, match=reason) as caught:
        read_values(text.encode("latin-1"), format)
    assert "sesame" not in str(caught.value)
