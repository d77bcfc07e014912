"""Keeps links to pages that have moved working: the site has a page at each old address that
sends the browser on."""

import posixpath
from pathlib import Path

MOVED = {
    "explanations/conformance.md": "explanations/reliability.md#comparison-with-zookeeper",
    "guides/operations/health.md": "guides/operations/monitoring.md#check-health",
    "guides/operations/log.md": "guides/operations/monitoring.md#the-log",
    "reference/dns.md": "reference/consul.md#dns",
}
"""Old path -> the page and section that have its text now, both relative to docs."""
PAGE = """\
<!doctype html>
<meta charset="utf-8">
<title>This page has moved</title>
<meta http-equiv="refresh" content="0; url={page}#{section}">
<p>This page has <a href="{page}#{section}">moved</a>.</p>
"""


def on_post_build(config):
    for old, new in MOVED.items():
        page, _, section = posixpath.relpath(new, posixpath.dirname(old)).partition("#")
        file = Path(config.site_dir, old).with_suffix(".html")
        file.parent.mkdir(parents=True, exist_ok=True)
        text = PAGE.format(page=page.removesuffix(".md") + ".html", section=section)
        file.write_text(text, encoding="utf-8")
