"""Types for the parameters that name a znode, or a point in the log."""

from typing import Any

import click

from zkpy.base.log_point import parse_point
from zkpy.base.path_syntax import LEGAL_PATH


class LogPoint(click.ParamType):  # type: ignore[type-arg, unused-ignore]
    name = "ZXID|TIME"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return parse_point(value)
        except ValueError as why:
            self.fail(str(why), param, ctx)


class ZnodePath(click.ParamType):  # type: ignore[type-arg, unused-ignore]
    name = "PATH"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        path = value.removesuffix("/") or value
        if not LEGAL_PATH.fullmatch(path):
            self.fail(f"{value!r} is not the path of a znode, such as /app/config", param, ctx)
        return path
