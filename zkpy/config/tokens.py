"""The file that ties Consul's tokens to users: `consulTokenFile`.

# token                               user:password
7f3a1c52-9d4e-4b8a-a6f0-2c5e8d1b9a37  shop:a long password
"""

import re
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config.config import Config
from zkpy.config.sasl import is_for_all
from zkpy.config.text import read_text

_COMMENT: Final = re.compile(r"^\s*#|\s#(?!\S)")
UNCLEAR: Final = (
    "a `#` between spaces ends the password, and any other `#` is a part of it: put a comment on "
    "a line of its own"
)


def with_tokens(config: Config) -> Config:
    """The configuration with the tokens in its file.  Raises ConfigError."""
    path = config.catalog.token_file
    text = read_text(path)
    tokens = parse_tokens(text, path)
    warnings = [
        f"{path}:{number}: {UNCLEAR}"
        for number, line in enumerate(text.splitlines(), 1)
        if re.match(r"\s*[^#\s].*\s#", line)
    ]
    if is_for_all(path):
        warnings.append(f"{path}: every user of this machine may read the tokens: chmod 600 it")
    return attrs.evolve(
        config,
        catalog=attrs.evolve(config.catalog, tokens=tokens),
        warnings=(*config.warnings, *warnings),
    )


def parse_tokens(text: str, name: str) -> dict[str, str]:
    """Token -> `user:password`.  An error names the line, and never shows it."""
    tokens: dict[str, str] = {}
    for number, line in enumerate(text.splitlines(), 1):
        words = _COMMENT.split(line)[0].strip().split(maxsplit=1)
        if not words:
            continue
        if len(words) < 2 or words[1].find(":") < 1:
            raise ConfigError(f"{name}:{number}: write a token, a space, and user:password")
        if words[0] in tokens:
            raise ConfigError(f"{name}:{number}: an earlier line has the same token")
        tokens[words[0]] = words[1]
    return tokens
