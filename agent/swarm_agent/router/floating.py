"""This host's share in the floating address. keepalived moves it; the collection's router_address.py installs that.

The agent reports what it sees, and adds what VRRP cannot know: whether this host is still part of its cluster.

- While gossip reaches a majority of the managers, it renews a lease. keepalived prefers hosts that have one.
- A host that is cut off hears no other router and takes the address too. It must, because the others may be dead. So
  a holder with a lease repeats its claim by ARP, and clients that reach both sides come back to it.
- A router that has stepped aside for another one (stepping_aside.py) gives the address up, even if it does not hear
that one.
  Like the lease, this order expires, so a stopped agent does not keep the last router from holding the address.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from collections.abc import Sequence
from pathlib import Path

from swarm_agent.model.routing.route_messages import FloatingAddress, FloatingState
from swarm_agent.network.kernel import links
from swarm_agent.system.netlink import NetlinkSocket

from . import files
from .stepping_aside import RouterDecision

SETTING = Path("/etc/swarm-agent/floating/address")
RUN_FOLDER = Path("/run/swarm-address")  # it exists while the unit runs
LEASE = 20  # seconds; it outlasts a restart of the agent, and ends before the other hosts give this one up
CLAIM_EVERY = 30.0  # seconds; while a host is missing, each round claims the address
_ARP, _IPV4, _ETHERNET, _REQUEST = 0x0806, 0x0800, 1, 1


def has_majority(managers: Sequence[bool | None]) -> bool | None:
    """Whether most managers are alive. None if that depends on those that gossip does not know yet."""
    if 2 * managers.count(True) > len(managers):
        return True
    return False if managers and 2 * managers.count(False) >= len(managers) else None


class FloatingWatch:
    """Call `look` about once a second."""

    def __init__(self) -> None:
        self._claim_due = 0.0

    def look(self, is_connected: bool | None, misses_hosts: bool, decision: RouterDecision) -> FloatingAddress | None:
        """Renew lease and claim. Returns None if this host has no floating address. It blocks, and raises OSError."""
        if not (address := files.read(SETTING).strip()):
            return None
        if not RUN_FOLDER.exists():
            return FloatingAddress(address, FloatingState.STOPPED)
        if is_connected is not None:
            _renew("lease", is_connected)
        if decision.yields_address:
            _renew("aside", True)
        else:
            (RUN_FOLDER / "aside").unlink(missing_ok=True)
        with NetlinkSocket() as kernel:
            held = [one for one in links.addresses(kernel, socket.AF_INET) if one.floats]
        is_due = misses_hosts or decision.claims_address or time.monotonic() >= self._claim_due
        if held and is_connected and is_due and not decision.yields_address:
            self._claim_due = time.monotonic() + CLAIM_EVERY
            _claim(socket.if_indextoname(held[0].link), held[0].address)
        return FloatingAddress(address, FloatingState.HOLDS if held else FloatingState.STANDBY)


def _renew(name: str, is_valid: bool) -> None:
    """Write the time until which keepalived's script heeds this file."""
    with contextlib.suppress(FileNotFoundError):  # the unit has just stopped
        (new := RUN_FOLDER / f"{name}.new").write_text(f"{int(time.time()) + LEASE if is_valid else 0}\n")
        new.replace(RUN_FOLDER / name)


def _claim(link: str, address: str) -> None:
    """Send an ARP announcement (RFC 5227, section 2.3)."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sender:
        sender.bind((link, 0))
        mac, ip = sender.getsockname()[4], socket.inet_aton(address)
        packet = struct.pack("!HHBBH6s4s6x4s", _ETHERNET, _IPV4, 6, 4, _REQUEST, mac, ip, ip)
        sender.sendto(packet, (link, _ARP, 0, 0, b"\xff" * 6))
