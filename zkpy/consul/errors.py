"""Refusals, with the status and the text that Consul's clients get.

Clients match parts of these texts, such as "Permission denied", "No cluster leader" and "invalid
session".  A text keeps Consul's words, and adds the cause behind them.
"""


class Refusal(Exception):
    """A request that is not carried out."""

    def __init__(self, status: int, text: str, allow: str = "") -> None:
        """`allow` lists the methods of a path that was asked with another one."""
        super().__init__(text)
        self.status = status
        self.text = text
        self.allow = allow


def bad_request(text: str) -> Refusal:
    return Refusal(400, text)
