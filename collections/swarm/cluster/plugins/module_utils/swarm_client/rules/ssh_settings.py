"""Reads the settings that `ssh -G` and `sshd -T` print. Pure."""

from __future__ import annotations


def read_ssh_settings(output: str) -> dict[str, list[str]]:
    """Return the values of each keyword, which is in lower case. OpenSSH's own case differs between its releases."""
    settings: dict[str, list[str]] = {}
    for line in output.splitlines():
        keyword, _space, value = line.partition(" ")
        settings.setdefault(keyword.lower(), []).append(value)
    return settings


def has_ssh_proxy(settings: dict[str, list[str]]) -> bool:
    """Return whether ssh connects through a bastion or a command."""
    return any(settings.get(keyword, ["none"]) != ["none"] for keyword in ("proxyjump", "proxycommand"))
