"""Keeps DNS working in a plain container that has left the cluster network it was created on.

Such a container was created with that network's DNS servers, and the engine cannot change them. Nothing answers at
those addresses once the container has left. So NAT rules in the container's own network namespace lead its queries to
this host's DNS on another cluster network, or to the host's resolvers if it is on none. The namespace is new at each
start, so the rules must be written again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from ipaddress import IPv4Address, IPv4Network
from itertools import cycle

from swarm_agent.model.network.addresses import is_ipv4
from swarm_agent.network.kernel.firewall import restore_inside
from swarm_agent.network.plan.diff import Restore
from swarm_agent.network.plan.state import Jump
from swarm_agent.system import resolvers
from swarm_agent.worker.engine_calls import Container

log = logging.getLogger(__name__)

LABEL = "swarm.agent.dns"
"""Lists the DNS servers that the agent gave a plain container, which tells them from those of the user's `--dns`."""

_REDIRECT, _MASQUERADE = "SWARM-DNS", "SWARM-DNS-SOURCE"


def lost_servers(container: Container, dns_server: Callable[[str], str]) -> list[str]:
    """Return the servers that the agent gave the container, if this host no longer answers it at any of them.

    `dns_server` returns this host's DNS for an address. It returns "" until a restarted agent knows its networks.
    """
    labelled = (container.config.labels or {}).get(LABEL, "").split(",")
    given = [server for server in container.host_config.dns or () if server in labelled and is_ipv4(server)]
    for endpoint in (endpoint for endpoint in container.endpoints if endpoint.ip_address):
        subnet = IPv4Network((endpoint.ip_address, endpoint.prefix_length), strict=False)
        is_on_network = any(IPv4Address(server) in subnet for server in given)
        if is_on_network and dns_server(endpoint.ip_address) in ("", *given):  # the host's address may have changed
            return []
    return given


def plan_rules(lost: Sequence[str], upstreams: Sequence[str]) -> Restore:
    """Return the rules that lead each lost server to one of `upstreams`. Without lost servers the chains are empty."""
    pairs = list(zip(lost, cycle(upstreams)))
    redirects = tuple(
        f"-d {server} -p {protocol} --dport 53 -j DNAT --to-destination {upstream}"
        for server, upstream in pairs
        for protocol in ("udp", "tcp")
    )
    # A redirected query may leave through another interface than the one that chose its source address.
    sources = tuple(f"-m conntrack --ctstate DNAT --ctorigdst {server} -j MASQUERADE" for server, _ in pairs)
    jumps = (Jump("nat", "OUTPUT", _REDIRECT), Jump("nat", "POSTROUTING", _MASQUERADE))
    return Restore("nat", chains=((_REDIRECT, redirects), (_MASQUERADE, sources)), jumps=jumps)


class Redirects:
    """Writes the rules of the containers that need them, and removes them when a container returns."""

    def __init__(self) -> None:
        self._written: dict[str, tuple[int, Restore]] = {}  # container id → its process and that namespace's rules
        self._writing = asyncio.Lock()

    async def update(self, container: Container, dns_server: Callable[[str], str]) -> bool:
        """Bring the container's rules up to date. Returns whether it has any."""
        async with self._writing:
            pid, name = container.state.pid, container.name.removeprefix("/")
            lost = lost_servers(container, dns_server)
            written = self._written.pop(container.id, None)
            if not pid or not (lost or written):
                return False
            own = sorted(filter(None, (dns_server(endpoint.ip_address) for endpoint in container.endpoints)))
            upstreams = own or await asyncio.to_thread(resolvers.for_containers)
            if lost and not upstreams:
                log.warning("container %s cannot resolve outside names until it is created again", name)
            rules = plan_rules(lost, upstreams)
            if written != (pid, rules):
                try:
                    await asyncio.to_thread(restore_inside, pid, rules)
                except OSError as error:
                    log.warning("cannot redirect the DNS queries of container %s: %s", name, error)
                    return False
            if lost:
                self._written[container.id] = (pid, rules)
            return bool(lost)
