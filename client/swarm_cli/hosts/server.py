"""A server's address as users type it, and as an inventory describes it."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass

_ADDRESS = re.compile(
    r"(?:ssh://)?(?:(?P<user>\w[\w.@-]*)@)?"
    r"(?:(?:(?P<name>\w[\w.-]*)|\[(?P<bracketed>[0-9a-fA-F:.]+)\])(?::(?P<port>\d{1,5}))?|(?P<bare>[0-9a-fA-F:]+))",
    re.ASCII,
)


@dataclass(frozen=True)
class Server:
    """`name` is its name in the inventory. An empty `user` or `port` is left to ssh's configuration.

    `ssh_options` and `has_own_become` (a password, or another program than sudo) come from the inventory's variables.
    """

    name: str
    address: str
    user: str = ""
    port: str = ""
    is_manager: bool = False
    is_router: bool = False
    ssh_options: tuple[str, ...] = ()
    has_own_become: bool = False

    def __str__(self) -> str:
        address = f"[{self.address}]" if ":" in self.address else self.address
        return f"{self.user and f'{self.user}@'}{address}{self.port and f':{self.port}'}"

    @property
    def group(self) -> str:
        """Its group in the inventory."""
        return "managers" if self.is_manager else "workers"

    @property
    def ssh_arguments(self) -> list[str]:
        """What follows the caller's own options on ssh's command line, up to the remote command."""
        login = [*(["-l", self.user] if self.user else []), *(["-p", self.port] if self.port else [])]
        return [*login, *self.ssh_options, "--", self.address]

    def variables(self) -> dict[str, str | int]:
        """Its entry in the inventory."""
        port: str | int = self.port and int(self.port)
        given = {"ansible_host": self.address, "ansible_user": self.user, "ansible_port": port}
        return {name: value for name, value in given.items() if value}

    def means(self, known: Server) -> bool:
        """Whether this typed address stands for a host of the inventory."""
        by_name = self.address == known.name and self.port in ("", known.port)
        return (by_name or (self.address, self.port) == (known.address, known.port)) and self.user in ("", known.user)


def parse(text: str) -> Server:
    """Read `[USER@]HOST[:PORT]`. Raises ValueError."""
    found = _ADDRESS.fullmatch(text)
    if not found or not 0 < int(found["port"] or 1) < 65536:
        raise ValueError(f"{text!r} is not [USER@]HOST[:PORT]")
    address = found["name"] or str(ipaddress.ip_address(found["bracketed"] or found["bare"]))
    return Server("", address, found["user"] or "", found["port"] or "")


def inventory_name(hostname: str) -> str:
    """A host is listed under its hostname, which finds its node even when it is dead. Ansible reserves some names."""
    name = re.sub(r"[^A-Za-z0-9_.-]", "-", hostname)
    return name if name[:1].isalnum() and name not in _RESERVED else f"host-{name}"


_RESERVED = ("localhost", "127.0.0.1", "all", "ungrouped", "managers", "workers", "nobody")
