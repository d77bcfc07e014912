"""Which paths may name a znode.  Client commands check them without importing the core."""

import re
from typing import Final

LEGAL_PATH: Final = re.compile(
    r"(?:/(?!\.\.?(?:/|\Z))[^/\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]+)+|/"
)
