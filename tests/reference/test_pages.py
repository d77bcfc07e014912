"""The generated pages of the reference agree with the code.  `--rewrite` generates them again."""

import builtins
import importlib
import re
import typing
from functools import partial

import kazoo.exceptions
import pytest

from tests.pages import ROOT
from tests.reference import api, commands, invariants, keys
from zkpy.base.config_keys import KEYS

WRITERS = {
    keys.PAGE: keys.write_configuration,
    keys.IGNORED_PAGE: keys.write_ignored,
    commands.PAGE: commands.write_commands,
    invariants.PAGE: invariants.write_invariants,
} | {page: partial(api.write_api, page) for page in api.MODULES}


@pytest.mark.parametrize("page", WRITERS)
def test_a_generated_page_is_up_to_date(page, rewrite):
    text = WRITERS[page]()
    if rewrite:
        (ROOT / page).write_text(text, encoding="utf-8")
    assert (ROOT / page).read_text(encoding="utf-8") == text, "run pytest tests/reference --rewrite"


OF_OTHER_PACKAGES = {
    *dir(builtins),
    *dir(kazoo.exceptions),
    *typing.__all__,
    *"Future Path KazooClient KazooState TransactionRequest ZnodeStat".split(),
    *"MeterProvider TracerProvider".split(),
    *"ConnectError ClientConnectionError".split(),
}
"""The types of Python, kazoo, OpenTelemetry and the HTTP clients."""


@pytest.mark.parametrize("page", api.MODULES)
def test_every_name_can_be_imported_from_where_its_page_says(page):
    """That holds for the entries, and for the types and errors that they name."""
    text = (ROOT / page).read_text(encoding="utf-8")
    _, *parts = re.split(r"Import the following names from `([\w.]+)`", text)
    entries = [re.findall(r"^## `(\w+)`", part, re.MULTILINE) for part in parts[1::2]]
    homes = [*zip(parts[::2], entries, strict=True)]
    for home, names in re.findall(r"\[`([\w.]+)`\]\(\w+\.md\) has ([^.]+)", text):
        homes.append((home, re.findall(r"\w+", names)))
    for home, names in homes:
        module = importlib.import_module(home)
        assert names
        assert [name for name in names if not hasattr(module, name)] == [], home
    imported = {name for _, names in homes for name in names}
    assert api.find_types(text) - imported - OF_OTHER_PACKAGES == set()


def test_every_key_has_a_description():
    described = {
        key.name for found, docstring in keys.find_declared() if docstring for key in found
    }
    assert described == {key.name for key in KEYS.values()}
