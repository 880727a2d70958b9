"""The error of a step at the CA. It has a file of its own, so that catching it does not import `acme`."""

from __future__ import annotations

import enum

from swarm_client.rules.words import to_one_line

MAX_TEXT = 600  # characters


class Lost(enum.Enum):
    """What a failure has made useless."""

    NOTHING = enum.auto()
    PERHAPS_ORDER = enum.auto()  # the CA may have dropped it, or one of its servers may lag
    VALIDATION = enum.auto()  # and with it the order
    ORDER = enum.auto()
    ACCOUNT = enum.auto()  # and with it the order
    KEY = enum.auto()  # the CA has closed the account, and accepts its key for no other


class Refusal(Exception):
    """A step failed. The text is for users, and may quote the CA. `wait`: the ns that the CA asked for. `may_pass`:
    the same step may work a few seconds later."""

    def __init__(self, text: str, lost: Lost = Lost.NOTHING, wait: int = 0, *, may_pass: bool = False) -> None:
        super().__init__(to_one_line(text, MAX_TEXT))
        self.lost = lost
        self.wait = wait
        self.may_pass = may_pass
