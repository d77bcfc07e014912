"""Refusals, with the status and the text that Consul's clients show to their users."""


class Refusal(Exception):
    """A request that is not carried out."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


def bad_request(text: str) -> Refusal:
    return Refusal(400, text)
