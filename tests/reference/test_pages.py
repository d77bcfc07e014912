"""The generated pages of the reference agree with the code.  `--rewrite` generates them again."""

from functools import partial

import pytest

from tests.pages import ROOT
from tests.reference import api, commands, keys
from zkpy.base.config_keys import KEYS

WRITERS = {
    keys.PAGE: keys.write_configuration,
    keys.IGNORED_PAGE: keys.write_ignored,
    commands.PAGE: commands.write_commands,
} | {page: partial(api.write_api, page) for page in api.MODULES}


@pytest.mark.parametrize("page", WRITERS)
def test_a_generated_page_is_up_to_date(page, rewrite):
    text = WRITERS[page]()
    if rewrite:
        (ROOT / page).write_text(text, encoding="utf-8")
    assert (ROOT / page).read_text(encoding="utf-8") == text, "run pytest tests/reference --rewrite"


def test_every_key_has_a_description():
    described = {
        key.name for found, docstring in keys.find_declared() if docstring for key in found
    }
    assert described == {key.name for key in KEYS.values()}
