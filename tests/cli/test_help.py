"""What the commands say of themselves."""

import re

import click
import pytest
from click.testing import CliRunner

from zkpy.cli.main import COMMANDS, zkpy
from zkpy.cli.main import run as start

PARSED = {
    name: command
    for name in sorted(COMMANDS)
    if (command := zkpy.get_command(click.Context(zkpy), name)) is not None
}
OPTIONS = [
    pytest.param(command, option, id=f"{name} {option.opts[0]}")
    for name, command in PARSED.items()
    for option in command.params
    if isinstance(option, click.Option)
]


def test_the_list_says_all_of_each_command():
    lines = CliRunner().invoke(zkpy, ["--help"]).output.splitlines()
    listed = {words[0]: line for line in lines if (words := line.split()) and words[0] in COMMANDS}
    assert list(listed) == list(COMMANDS)
    assert lines[lines.index("Run servers:") + 1] == listed["serve"]
    assert [line for line in listed.values() if line.endswith("...")] == []


@pytest.mark.parametrize(("command", "option"), OPTIONS)
def test_every_option_has_a_word_and_tells_its_default(command, option):
    assert option.help
    default = option.default
    if isinstance(default, int | float | str) and not option.is_flag:
        assert option.show_default or str(default) in option.help


def run(*words):
    return CliRunner().invoke(zkpy, words)


@pytest.mark.parametrize("name", COMMANDS)
def test_each_way_to_ask_gives_help_without_ranges(name, capsys):
    said = run(name, "--help").output
    assert run(name, "-h").output == said
    assert not re.search(r"RANGE|x[<>]=|default: \d+\.0\b(?!\.)", said)
    with pytest.raises(SystemExit, match="0"):
        start(["help", name])
    assert capsys.readouterr().out.startswith(f"Usage: zkpy {name} ")


def test_the_help_leads_to_etcd_and_consul():
    assert "-D etcdPort=2379 -D consulPort=8500" in run("serve", "-h").output
    assert "--quota-backend-bytes" in run("etcd", "-h").output


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("check --etcd-port 1", "No such option '--etcd-port'. Write -D etcdPort=VALUE."),
        ("check --consulPort=1", "Write -D consulPort=VALUE."),
        ("log --etcd-port 1", "--etcd-port"),
        ("check --port 65536", 'must be a whole number from 0 to 65535, not "65536"'),
        ("check --port 1.5", 'must be a whole number from 0 to 65535, not "1.5"'),
        ("shell --timeout nan", 'must be a number of at least 0.1, not "nan"'),
        ("status http://127.0.0.1:1", "is a URL: write HOST:PORT"),
        ("shell -s zk://127.0.0.1:1 ls", "is a URL: write HOST:PORT"),
        ("reconfig -s http://127.0.0.1:1", "is a URL: write HOST:PORT"),
        ("register --address http://127.0.0.1", "is a URL: name only its host"),
    ],
)
def test_a_wrong_call_is_told_what_to_write(words, said):
    done = run(*words.split())
    assert done.exit_code == 2 and said in done.output
