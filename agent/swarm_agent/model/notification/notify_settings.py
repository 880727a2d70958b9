"""The settings of notifications: the cluster's labels below `swarm.notify.`, and the secret with the addresses.

An address holds a password or a token, so no error quotes it.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from swarm_agent.model.routing.http_labels import Readers, matching, parse, unquoted_secret_name
from swarm_agent.model.service.extensions import read_duration
from swarm_agent.model.times import SECOND

PREFIX = "swarm.notify."
SECRET, AFTER, NAME = f"{PREFIX}secret", f"{PREFIX}after", f"{PREFIX}name"
MAX_ADDRESSES = 10  # each gets its own process for a message
HEARTBEAT = "heartbeat"

_LINE = re.compile(rf"(?P<beat>{HEARTBEAT}\s*=\s*)?(?P<url>(?P<scheme>[a-z0-9]{{2,20}})://(?P<login>[^/?]*).*)", re.I)


def _read_after(text: str) -> float:
    if not 1 <= (seconds := read_duration(text) / SECOND) <= 86400:
        raise ValueError("the value must be between 1s and 24h")
    return seconds


LABELS: Readers = {
    SECRET: ("secret", unquoted_secret_name),
    AFTER: ("after", _read_after),
    NAME: ("name", matching(re.compile(r"\w[\w .-]{0,62}"), "a name of at most 63 letters, digits, spaces and ._-")),
}


@dataclass(frozen=True, slots=True)
class NotifySettings:
    secret: str = ""
    after: float = 120.0  # seconds; a reboot or a rolling update usually takes less
    name: str = "swarm"  # begins each title


def read_settings(labels: Mapping[str, str]) -> NotifySettings:
    """Raises ValueError."""
    return NotifySettings(**parse(labels, LABELS, PREFIX))


@dataclass(frozen=True, slots=True)
class ReceiverAddress:
    """One line of the secret. `name` is safe to show."""

    name: str
    url: str = field(repr=False)
    is_heartbeat: bool = False

    @property
    def id(self) -> str:
        """It stays when the line moves, or goes into another secret."""
        return hashlib.sha256(self.url.encode()).hexdigest()[:25]


def read_addresses(text: str) -> list[ReceiverAddress]:
    """Raises ValueError."""
    lines = enumerate(map(str.strip, text.removeprefix("\ufeff").splitlines()), 1)
    found = [_address(number, line) for number, line in lines if line and not line.startswith("#")]
    if not 0 < len(found) <= MAX_ADDRESSES:
        raise ValueError(f"it has {len(found)} addresses; write 1 to {MAX_ADDRESSES}, each on its own line")
    if len({one.id for one in found}) < len(found):
        raise ValueError("it lists the same address twice")
    return found


def _address(number: int, line: str) -> ReceiverAddress:
    if "\ufffd" in line or "\0" in line:
        raise ValueError(f"line {number} is not UTF-8 text")
    if (parts := _LINE.fullmatch(line)) is None:
        raise ValueError(f"line {number} is neither SCHEME://… nor {HEARTBEAT}=https://…")
    url, scheme = parts["url"], parts["scheme"].lower()
    if " " in url or not url.isprintable() or re.search(r"[,;]\w+://", url):
        raise ValueError(f"line {number} must have one address and nothing else; write a space as %20")
    if parts["login"].count("@") > 1:  # the rest of the password would be looked up as a host
        raise ValueError(f"line {number} has an @ in its user or password; write it as %40")
    if parts["beat"] and scheme not in ("http", "https"):
        raise ValueError(f"line {number}: a heartbeat needs an http:// or https:// address")
    return ReceiverAddress(f"{HEARTBEAT if parts['beat'] else scheme} (line {number})", url, bool(parts["beat"]))
