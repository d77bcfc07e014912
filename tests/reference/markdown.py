"""Turns docstrings into Markdown, for the pages of the reference that are generated."""

import ast
import inspect
import os
import re
import textwrap
from functools import cache
from itertools import pairwise
from pathlib import Path

from tests.pages import ROOT

PAGE = re.compile(r"\bdocs/[\w/-]+\.md\b")
COLUMNS = re.compile(r"\S {2,}\S")


def begin_page(title, source):
    command = "pytest tests/reference --rewrite"
    return [f"# {title}", f"<!-- Generated from {source} by `{command}`. Do not edit. -->"]


def join_blocks(blocks):
    return "\n\n".join(filter(None, blocks)) + "\n"


def fence(text):
    return f"```text\n{text}\n```"


def convert(docstring, page):
    """The Markdown of a docstring on a page.  Indented paragraphs and columns keep their layout,
    and the path of a page becomes a link with that page's title."""

    def link(found):
        title = (ROOT / found[0]).read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        return f"[{title}]({os.path.relpath(found[0], os.path.dirname(page))})"

    blocks = []
    for block in inspect.cleandoc(docstring or "").split("\n\n"):
        plain = re.sub(r"(?<=[.?])  ", " ", block)
        if block.startswith(" ") or all(COLUMNS.search(line) for line in plain.split("\n")[:2]):
            blocks.append(fence(textwrap.dedent(block)))
        else:
            items = re.split(r"\n(?=- )", PAGE.sub(link, plain))
            blocks.append("\n".join(" ".join(item.split()) for item in items))
    return "\n\n".join(filter(None, blocks))


@cache
def parse_module(module):
    return ast.parse(Path(module.__file__).read_text(encoding="utf-8"))


def find_assignments(body):
    """Name -> (statement, the docstring below it), for the assignments in a class or module."""
    found = {}
    for statement, below in pairwise([*body, None]):
        if isinstance(statement, ast.AnnAssign | ast.Assign):
            target = getattr(statement, "target", None) or statement.targets[0]
            is_text = isinstance(below, ast.Expr) and isinstance(below.value, ast.Constant)
            found[ast.unparse(target)] = (statement, below.value.value if is_text else "")
    return found


def find_definition(defined):
    """The syntax tree of a class or function at the top of its module."""
    body = parse_module(inspect.getmodule(defined)).body
    return next(each for each in body if getattr(each, "name", "") == defined.__name__)
