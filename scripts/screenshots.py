"""Take the pictures of the web console that the README and the manual show.

    .venv/bin/python scripts/screenshots.py

The script starts an ensemble, fills it, and writes docs/images/console-*.png.  It takes about three
minutes, and needs Chromium (on Debian: apt-get install chromium).
"""

import json
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))

from tests.console.browser import Browser  # noqa: E402
from tests.console.ensemble import Consoles, ConsoleServer  # noqa: E402
from tests.console.scene import busy, shop  # noqa: E402

IMAGES: Final = ROOT / "docs" / "images"
PICTURES: Final = {
    "console-overview": ("#/", "Requests per second", 862, False),
    "console-services": ("#/services/", "connection refused", 510, False),
    "console-keys": ("#/etcd//config/checkout/production", "Revision", 736, True),
}
"""Name -> the address, a text that the page must show, the height, and whether it is dark."""
WIDTH: Final = 1280
BYTES_MAX: Final = 150_000
MEMORY: Final = "/dev/shm"
"""Syncs are as quick there as on a server's own disk."""
CHARTED_S: Final = 120
"""How long the charts are in the picture."""
SERVICES: Final = (
    "billing catalog checkout delivery identity inventory mail payments search".split()
)
FAILING: Final = {
    "payments-2": ("critical", "GET http://10.0.7.2:8080/health: connection refused"),
    "mail-1": ("warning", "4,120 mails are waiting"),
}


def main() -> None:
    with (
        tempfile.TemporaryDirectory(prefix="zkpy-pictures-", dir=MEMORY) as scratch,
        Consoles(Path(scratch)) as ensemble,
    ):
        ensemble.start()
        server = ensemble.leader
        register_services(server)
        write_settings(server)
        with shop(server.hosts) as clients, busy(clients):
            keep_busy(server)
            with Browser() as browser:
                take_all(browser, server.url)


def register_services(server: ConsoleServer) -> None:
    for at, name in enumerate(SERVICES):
        for number in range(1, 3 + at % 3):
            id = f"{name}-{number}"
            status, output = FAILING.get(id, ("passing", "OK"))
            place = {"Address": f"10.0.{at}.{number}", "Port": 8080, "Tags": [f"v{1 + at % 2}"]}
            service = {"Name": name, "ID": id, "Check": {"TTL": "1h"}, **place}
            server.consul("agent/service/register", service)
            server.consul(f"agent/check/update/service:{id}", {"Status": status, "Output": output})


def write_settings(server: ConsoleServer) -> None:
    def put(key: str, limit: int, **features: bool) -> None:
        database = {"host": "db-1", "pool": 40}
        value = json.dumps({"database": database, "rate_limit": limit, "features": features})
        server.etcd("kv/put", {"key": key.encode(), "value": value.encode()})

    for name in SERVICES:
        for stage in ("dev", "production", "staging"):
            put(f"/config/{name}/{stage}", 100, one_click=False)
    put("/config/checkout/production", 250, one_click=True)
    put("/config/checkout/production", 400, one_click=True, gift_cards=True)


def keep_busy(server: ConsoleServer) -> None:
    """Send requests of etcd and Consul until the charts are long enough."""
    end = time.monotonic() + CHARTED_S
    while (left := end - time.monotonic()) > 0:
        for _ in range(2 + int(left) // 10 % 3):
            server.etcd("kv/range", {"key": b"/config/mail/dev"})
        server.consul("kv/shop/heartbeat", b"%d" % left)
        time.sleep(0.2)


def take_all(browser: Browser, url: str) -> None:
    for name, (address, text, height, is_dark) in PICTURES.items():
        page = browser.open(url + address, WIDTH, height, is_dark)
        page.see("live", text)
        time.sleep(3)  # the second overview tells how far each member is behind
        file = IMAGES / f"{name}.png"
        page.shoot(file)
        page.close()
        size = file.stat().st_size
        print(f"{file.relative_to(ROOT)}: {size:,} bytes")
        assert size < BYTES_MAX, "take a smaller picture"


if __name__ == "__main__":
    main()
