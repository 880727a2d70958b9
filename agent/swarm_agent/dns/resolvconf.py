"""The host's own resolvers, from /etc/resolv.conf. DHCP and VPNs rewrite that file at any time."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection
from pathlib import Path

MAX_RESOLVERS = 3  # resolvers that are used, as in resolver(5)


def nameservers(text: str) -> list[str]:
    """The valid IP addresses on "nameserver" lines, without duplicates."""
    found = []
    for line in text.splitlines():
        words = line.split()
        if len(words) >= 2 and words[0] == "nameserver":
            try:
                ipaddress.ip_address(words[1])
            except ValueError:
                continue
            found.append(words[1])
    return list(dict.fromkeys(found))


def host_resolvers(path: Path, own: Collection[str]) -> list[str]:
    """The host's resolvers, excluding our own addresses to prevent a forwarding loop."""
    try:
        text = path.read_text(errors="replace")
    except OSError:
        return []
    return [server for server in nameservers(text) if server not in own][:MAX_RESOLVERS]
