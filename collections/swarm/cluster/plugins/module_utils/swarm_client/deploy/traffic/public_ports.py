"""Says which ports a plan opens to the outside. No I/O.

A port on all addresses counts as public, whatever addresses the cluster knows: a host may have a second one, or a
provider may translate one to it.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from ...api.parts import labels_of, ports_of, spec_of, template_of
from ...api.schema import PortConfig, ServiceSpec
from ...resources.publications import list_port_addresses
from ..changes import Plan
from ..state import State

_PRIVATE = [
    ipaddress.IPv4Network(it)
    for it in ("10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16")
]
_WITH_A_TASK = "on each host with a task"
_NODES = "swarm.publish.nodes"


@dataclass(frozen=True, order=True)
class PublicPort:
    """A published port that clients outside the hosts can reach."""

    protocol: str
    published: int  # 0 if the cluster chooses it
    target: int
    where: str


def list_public_ports(spec: ServiceSpec) -> set[PublicPort]:
    """Return a spec's public ports."""
    return {
        PublicPort(port.get("Protocol") or "tcp", port.get("PublishedPort") or 0, port.get("TargetPort") or 0, where)
        for port in ports_of(spec)
        if (where := _describe_exposure(spec, port))
    }


def _describe_exposure(spec: ServiceSpec, port: PortConfig) -> str:
    """Return where a port is public, or ""."""
    if port.get("PublishMode") == "host":
        return _WITH_A_TASK
    if limited := list_port_addresses(spec, port):
        public = sorted(filter(_is_public, map(str.strip, limited)))
        return f"on {', '.join(public)}" if public else ""
    nodes = labels_of(spec).get(_NODES)
    return f"on the hosts with {nodes}" if nodes else "on every host"


def _is_public(text: str) -> bool:
    """Return whether an address or a subnet has a public address."""
    try:
        subnet = ipaddress.IPv4Network(text, strict=False)
    except ValueError:  # the cluster refuses it
        return False
    return not any(map(subnet.subnet_of, _PRIVATE))


def _group_ranges(ports: Collection[PublicPort]) -> Iterator[list[PublicPort]]:
    """Group the ports whose numbers follow each other."""
    run: list[PublicPort] = []
    for port in sorted(ports):
        last = run[-1] if run else port
        follows = (port.protocol, port.where, port.published) == (last.protocol, last.where, last.published + 1)
        if run and not (follows and last.published):
            yield run
            run = []
        run.append(port)
    if run:
        yield run


def _format_range(run: list[PublicPort]) -> str:
    first, last = run[0], run[-1]
    if not first.published:
        return f"a free port for {first.target}/{first.protocol}"
    if first is last:
        return f"port {first.published}/{first.protocol}"
    return f"ports {first.published}-{last.published}/{first.protocol}"


def _is_on_host_network(spec: ServiceSpec, state: State) -> bool:
    names = {"host", state.networks.get("host", {}).get("Id")}
    return any(joined["Target"] in names for joined in template_of(spec).get("Networks") or [])


def describe_opened_ports(state: State, plan: Plan) -> list[str]:
    """Return one note for each port or range that becomes public."""
    notes = []
    for short, change in plan.services.items():
        present = spec_of(change.current)
        opened = list_public_ports(change.spec) - list_public_ports(present)
        notes += [f"Becomes public: {_format_range(run)} of {short}, {run[0].where}." for run in _group_ranges(opened)]
        if _is_on_host_network(change.spec, state) and not _is_on_host_network(present, state):
            notes.append(f"Becomes public: each port of {short} that its host's firewall lets in (network_mode: host).")
    return notes
