"""Reads which DNS servers this host and its engine use. DHCP, VPNs and operators change them at any time. Blocking."""

from __future__ import annotations

import os
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import msgspec

from swarm_client.rules.address_choice import is_address

RESOLV_CONF = Path("/etc/resolv.conf")
RESOLVED_CONF = Path("/run/systemd/resolve/resolv.conf")  # the servers behind systemd-resolved's 127.0.0.53
DAEMON_JSON = Path("/etc/docker/daemon.json")
ENGINE_PID = Path("/run/docker.pid")
ENGINE_RESOLVER = "127.0.0.11"  # the engine's resolver inside each container on a user-defined network
MARK = f"# The cluster's DNS; what it does not know, it asks the engine's at {ENGINE_RESOLVER}."
"""The line by which the agent knows a container's resolv.conf as its own."""


class _DaemonOptions(msgspec.Struct):
    dns: list[str] | None = None


def nameservers(text: str) -> list[str]:
    """The valid IP addresses on "nameserver" lines, without duplicates."""
    lines = (line.split() for line in text.splitlines())
    return _addresses([words[1] for words in lines if len(words) >= 2 and words[0] == "nameserver"])


def of_file(path: Path) -> list[str]:
    """The servers in a resolv.conf; none if it cannot be read."""
    return nameservers(_read(path).decode(errors="replace"))


def of_engine(daemon_json: Path = DAEMON_JSON, pid_file: Path = ENGINE_PID) -> list[str]:
    """The engine's option `dns`, from its command line or its configuration file. Its API does not show the option."""
    pid = _read(pid_file).strip()
    command = os.fsdecode(_read(Path(f"/proc/{int(pid)}/cmdline"))) if pid.isdigit() else ""
    words = command.replace("=", "\0").split("\0")
    if given := _values(words, "--dns"):
        return _addresses([server for value in given for server in value.split(",")])
    path = next(map(Path, reversed(_values(words, "--config-file"))), daemon_json)
    try:
        return _addresses(msgspec.json.decode(_read(path), type=_DaemonOptions).dns or [])
    except msgspec.DecodeError:  # the file is missing, or the engine would not start with it either
        return []


def _values(words: Sequence[str], flag: str) -> list[str]:
    return [value for word, value in pairwise(words) if word == flag]


def _addresses(texts: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(filter(is_address, texts)))


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""
