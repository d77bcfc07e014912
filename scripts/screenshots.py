"""Take the pictures of the web console in docs/images, from an ensemble that runs meanwhile.

    .venv/bin/python scripts/screenshots.py

Needs Chromium (on Debian: apt-get install chromium).
"""

import sys
import tempfile
import time
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))

from tests.console.browser import Browser, Page  # noqa: E402
from tests.console.ensemble import Consoles  # noqa: E402
from tests.console.scene import busy, shop  # noqa: E402

IMAGES: Final = ROOT / "docs" / "images"
SIZE: Final = (1080, 700)
BYTES_MAX: Final = 100_000
MEMORY: Final = "/dev/shm"
"""Where syncs are as quick as on a server's own disk."""
CHARTED_S: Final = 75
"""How long the charts are before the first picture."""


def main() -> None:
    IMAGES.mkdir(exist_ok=True)
    with (
        tempfile.TemporaryDirectory(prefix="zkpy-pictures-", dir=MEMORY) as scratch,
        Consoles(Path(scratch)) as ensemble,
    ):
        ensemble.start()
        take_all(ensemble)


def take_all(ensemble: Consoles) -> None:
    with (
        shop(ensemble.leader.hosts) as clients,
        busy(clients),
        Browser() as browser,
    ):
        url = ensemble.leader.url
        page = browser.open(url, *SIZE)
        time.sleep(CHARTED_S)
        take(page, "console")
        page.run("location.hash = '#/tree/locks/reports'")
        page.see("held by worker-7")
        take(page, "console-tree")
        dark = browser.open(f"{url}#/uses/", *SIZE, dark=True)
        dark.see("2 of 3 in service")
        take(dark, "console-uses")


def take(page: Page, name: str) -> None:
    time.sleep(1)  # for what comes in by itself
    file = IMAGES / f"{name}.png"
    page.shoot(file)
    size = file.stat().st_size
    print(f"{file.relative_to(ROOT)}: {size:,} bytes")
    assert size < BYTES_MAX, "take a smaller picture"


if __name__ == "__main__":
    main()
