"""MkDocs calls these functions while it builds the site.

The navigation repeats the lists of docs/README.md.  A page that is not listed there follows the
last page of its folder.  The pages at the top of the repository become part of the site, so that
links to them work in both places.  A diagram is shown below the paragraph that links to it.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File

DOCS = Path(__file__).resolve().parents[1]
INDEX = "README.md"
FROM_TOP = {
    "../README.md": "overview.md",
    "../CONTRIBUTING.md": "contributing.md",
    "../CHANGELOG.md": "changelog.md",
    "../LICENSE": "license.txt",
}
"""Path relative to docs -> path in the site."""
SOURCES = {
    path: f"source/{path.removeprefix('../')}.txt"
    for pattern in ("../zkpy/zab/*.py", "../tests/simulator/testdata/*.txt")
    for path in (each.relative_to(DOCS).as_posix() for each in DOCS.glob(pattern))
}
"""The page on ZAB links to code, which the site shows as text."""
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+")
ENTRY = re.compile(r"- \[(.+?)\]\(([^)#]+)\)")
DIAGRAM = re.compile(r"\[([^]]+)\]\(([^)]+\.mermaid)\)(.*\n(?:.+\n)*)")


def on_config(config):
    sections = {}
    for line in (DOCS / INDEX).read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            section = sections[line[3:]] = {}
        elif entry := ENTRY.match(line):
            section[FROM_TOP.get(entry[2], entry[2])] = entry[1].replace("`", "")
    homes = {posixpath.dirname(path): pages for pages in sections.values() for path in pages}
    for path in sorted(each.relative_to(DOCS).as_posix() for each in DOCS.rglob("*.md")):
        if path != INDEX and not any(path in pages for pages in sections.values()):
            home = homes.get(posixpath.dirname(path)) or sections.setdefault("More", {})
            home[path] = None
    config.nav = [{"Contents": INDEX}] + [
        {heading: [{title: path} if title else path for path, title in pages.items()]}
        for heading, pages in sections.items()
    ]


def on_files(files, config):
    for source, path in (FROM_TOP | SOURCES).items():
        files.append(File.generated(config, path, abs_src_path=str((DOCS / source).resolve())))


def on_page_markdown(markdown, page, **_):
    path = page.file.src_uri
    source = next((source for source, each in FROM_TOP.items() if each == path), path)
    places = FROM_TOP | SOURCES

    def move(link):
        target = posixpath.join("/docs", posixpath.dirname(source), link[0])
        target = posixpath.relpath(target, "/docs")
        return posixpath.relpath(places.get(target, target), posixpath.dirname(path) or ".")

    def show(link):
        diagram = (DOCS / source).parent.joinpath(link[2]).read_text(encoding="utf-8")
        return f"{link[1]}{link[3]}\n```mermaid\n{diagram}```\n"

    return LINK.sub(move, DIAGRAM.sub(show, markdown))
