"""Notices firewalld, and puts our links between hosts into its zone `trusted`.

firewalld filters in an nftables table of its own, where our rules have no say. It would reject what the mesh tunnel and
the WireGuard link bring. Our raw and mangle chains have already limited that to published ports and encrypted
networks. The change is not permanent, so it is repeated after each reload. A link that the operator has put into a zone
stays there. With its iptables backend, firewalld shares our tables and needs nothing.

Layout: linux/netfilter/nf_tables.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import logging
import struct
import subprocess
import time
from collections.abc import Set

from swarm_agent.network.plan.names import MESH_LINK, WIREGUARD_LINK
from swarm_agent.system.netlink import NetfilterSocket, pack

from .firewall import generation

log = logging.getLogger("swarm.network")

TIMEOUT = 60.0  # seconds for firewall-cmd, which waits while firewalld starts
RETRY = 30.0  # seconds until a failed command is tried again
_GET_RULE, _RULE_TABLE = (10 << 8) | 7, 1
_INET = struct.pack("BBH", 1, 0, 0)


class Firewalld:
    """firewalld's table as last read."""

    def __init__(self) -> None:
        self._generation: int | None = None
        self._zoned: frozenset[str] | None = None  # our links that have a zone; None: firewalld does not run
        self._retry_at = 0.0  # 0: no command has failed

    def look(self) -> bool:
        """Read the table if it may have changed. Returns whether firewalld runs."""
        now = generation()
        if now != self._generation:
            self._generation, self._zoned = now, _zoned_links()
        return self._zoned is not None

    def undisturbed(self) -> bool:
        """Whether firewalld has not started, stopped or forgotten a link, and no retry is due."""
        before = self._zoned
        self.look()
        return before == self._zoned and not 0 < self._retry_at <= time.monotonic()

    def admit(self, links: Set[str]) -> None:
        """Make these links trusted, and no other link of ours. A failure is logged: it must not hold up the cluster."""
        if self._retry_at > time.monotonic():
            return
        self._retry_at = 0.0
        if self._zoned is None:
            return
        for link in sorted(links - self._zoned):
            if error := _command(f"--add-interface={link}"):
                log.error("firewalld rejects packets from %s, because it is not in the zone trusted: %s", link, error)
                self._retry_at = time.monotonic() + RETRY
            else:
                self._zoned |= {link}
        if not links:  # the host leaves its cluster
            for link in sorted(self._zoned):
                _command(f"--remove-interface={link}")  # fails for a link in another zone, which is the operator's
            self._zoned = frozenset()


def _zoned_links() -> frozenset[str] | None:
    """Our links that firewalld's rules name, or None if it has no rules."""
    try:
        with NetfilterSocket() as kernel:
            rules = b"".join(kernel.dump(_GET_RULE, _INET + pack({_RULE_TABLE: "firewalld"})))
    except OSError:
        return None
    return frozenset(link for link in (MESH_LINK, WIREGUARD_LINK) if f"{link}\0".encode() in rules) if rules else None


def _command(argument: str) -> str:
    """Change the zone `trusted`. Returns the error, or ""."""
    command = ["firewall-cmd", "--zone=trusted", argument]
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return f"{' '.join(command)}: {(result.stderr or result.stdout).strip()}" if result.returncode else ""
