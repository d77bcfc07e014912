"""Types for options that take a number.  click's own ranges show in the help as `[1<=x<=9]`."""

import math
from typing import Any

import click


class Number(click.ParamType):  # type: ignore[type-arg, unused-ignore]
    name = "N"
    kind = "a number"
    parse: type[float] = float

    def __init__(self, low: float, high: float = math.inf) -> None:
        self.low, self.high = low, high

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            number = self.parse(value)
        except ValueError:
            number = math.nan
        if not self.low <= number <= self.high:
            bounds = f"from {self.low} to {self.high}"
            if self.high == math.inf:
                bounds = f"of at least {self.low}"
            self.fail(f'must be {self.kind} {bounds}, not "{value}"', param, ctx)
        return number


class Whole(Number):
    kind = "a whole number"
    parse = int
