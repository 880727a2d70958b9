"""Our two tables beside an engine whose firewall backend is nftables (plan/engine_nftables.py). Blocking.

Their content never changes, so it is enough that they exist. Such an engine needs the program nft too.
"""

from __future__ import annotations

import socket

from swarm_agent.network.plan.names import BRIDGE_PREFIX, DNS_PORT, LINK_PREFIX
from swarm_agent.system.netlink import NetfilterSocket, pack

from .firewall import run_command
from .host import read_sysctls

ENGINE_TABLE, NAMES_TABLE, FORWARDING_TABLE = "docker-bridges", "swarm-names", "swarm-forwarding"
_GET_TABLE, _TABLE_NAME = (10 << 8) | 1, 1  # linux/netfilter/nf_tables.h
_FORWARDING = "net/ipv4/ip_forward"

# Otherwise a container that publishes port 53 could get the tasks' queries. -100 is the engine's priority.
_NAMES = f"""
chain prerouting {{
    type nat hook prerouting priority -101;
    iifname "{BRIDGE_PREFIX}*" meta l4proto {{ tcp, udp }} th dport 53 fib daddr . iif type local \
        redirect to :{DNS_PORT}
}}"""
_ONLY_CONTAINERS = f"""
chain forward {{
    type filter hook forward priority 0; policy drop;
    iifname "{LINK_PREFIX}*" accept
    oifname "{LINK_PREFIX}*" accept
    meta iifkind "bridge" accept
    meta oifkind "bridge" accept
}}"""


def has_table(name: str) -> bool:
    """Tell whether the kernel has this table for IPv4."""
    try:
        with NetfilterSocket() as kernel:
            return bool(kernel.ask(_GET_TABLE, bytes([socket.AF_INET, 0, 0, 0]) + pack({_TABLE_NAME: name})))
    except OSError:
        return False


def keep_tables(*, wanted: bool) -> None:
    """Create our tables, or remove the one for names. Call it before forwarding is turned on. Raises OSError.

    The backend iptables sets the policy DROP if it turns forwarding on, so that the host does not become a router
    between its networks. FORWARDING_TABLE does the same, and stays until the next boot, as the setting does."""
    if wanted and read_sysctls([_FORWARDING]).get(_FORWARDING) == "0" and not has_table(FORWARDING_TABLE):
        _create_table(FORWARDING_TABLE, _ONLY_CONTAINERS)
    if wanted and not has_table(NAMES_TABLE):
        _create_table(NAMES_TABLE, _NAMES)
    elif not wanted and has_table(NAMES_TABLE):
        run_command("nft", "delete", "table", "ip", NAMES_TABLE)


def _create_table(name: str, chains: str) -> None:
    run_command("nft", "-f", "-", text=f"table ip {name} {{{chains}\n}}\n")
