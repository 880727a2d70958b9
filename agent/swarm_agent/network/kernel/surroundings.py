"""Reads what other programs and the operator have set up on this host, as far as our plan depends on it.

Blocking; runs in a worker thread.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from swarm_agent.model.report.host_use import HostUse
from swarm_agent.network.plan.names import BRIDGE_PREFIX
from swarm_agent.network.plan.routing import first_priority
from swarm_agent.network.plan.tables import HostFacts
from swarm_agent.system.netlink import NetlinkSocket

from . import host_use, nftables, rtnetlink
from .firewalld import Firewalld
from .host import read_sysctls
from .links import Link

_PATH_FILTER = "net/ipv4/conf/all/rp_filter"
_BRIDGE_FILTER = "net/bridge/bridge-nf-call-iptables"
_PLAIN_NAME = re.compile(r"\w[\w.-]*", re.ASCII)  # of a link; iptables gives some other characters a meaning
MOST_ROUTED_HOSTS = 32
"""In a larger cluster, the search among the senders' rules costs a packet more than the lookup of its route."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """One reading."""

    underlay: int = 0  # index of the link with the data path address; 0 while no link has it
    mtu: int = 0  # of that link
    host_links: tuple[tuple[str, str], ...] = ()  # see HostFacts
    catch_alls: Sequence[int] = ()  # see routing.first_priority
    firewalld: bool = False
    strict_paths: bool = False
    uses: Sequence[HostUse] = ()
    bridges: Sequence[str] = ()  # ours
    can_filter_bridges: bool = True
    engine_nftables: bool = False

    def applied_to(self, facts: HostFacts) -> HostFacts:
        return replace(
            facts,
            mtu=self.mtu or facts.mtu,
            host_links=self.host_links,
            priority=first_priority(self.catch_alls),
            firewalld=self.firewalld,
            strict_paths=self.strict_paths,
            can_filter_bridges=self.can_filter_bridges,
            engine_nftables=self.engine_nftables,
        )


def read(facts: HostFacts, firewalld: Firewalld, hosts: Collection[str]) -> Surroundings:
    """`hosts` are the data path addresses of the cluster. Raises OSError."""
    with NetlinkSocket() as kernel:
        link = rtnetlink.underlay_link(kernel, facts.underlay, behind_nat=facts.behind_nat)
        catch_alls = rtnetlink.catch_all_priorities(kernel)
        host_links = _find_host_links(kernel, facts, link, hosts) if link else ()
    return Surroundings(
        underlay=link.index if link else 0,
        mtu=link.mtu if link else 0,
        host_links=host_links,
        catch_alls=catch_alls,
        firewalld=firewalld.look(),
        strict_paths=read_sysctls([_PATH_FILTER]).get(_PATH_FILTER) == "1",
        uses=[use for use in host_use.read() if use.is_vital],
        bridges=[name for _, name in socket.if_nameindex() if name.startswith(BRIDGE_PREFIX)],
        can_filter_bridges=bool(read_sysctls([_BRIDGE_FILTER])),
        engine_nftables=nftables.has_table(nftables.ENGINE_TABLE),
    )


def _find_host_links(
    kernel: NetlinkSocket, facts: HostFacts, link: Link, hosts: Collection[str]
) -> tuple[tuple[str, str], ...]:
    """Return the other hosts whose route leaves by the link of the data path, each with that link's name."""
    if len(hosts) > MOST_ROUTED_HOSTS or not _PLAIN_NAME.fullmatch(link.name):
        return ()
    others = sorted(set(hosts) - {facts.underlay})
    return tuple((it, link.name) for it in others if rtnetlink.find_route_link(kernel, it, facts.source) == link.index)
