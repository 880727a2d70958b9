"""Decides which published ports of a project's service answer over IPv6. No I/O.

As under Compose, those without an address do. But what is open only over IPv4 stays so, because the firewalls and the
program's own rules may cover only IPv4. The label in the file always wins.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...api.parts import labels_of, ports_of
from ...api.schema import ServiceSpec
from ...resources.publications import list_port_addresses
from ...rules.ipv6_ports import LABEL, MAX_PORTS, PROTOCOLS, YES, format_port
from ...rules.words import join_names
from ..changes import Plan
from ..desired import Desired
from ..state import State


def choose_ipv6_label(short: str, spec: ServiceSpec, desired: Desired, state: State) -> dict[str, str]:
    """Return the label that a service gets besides those of its file. `spec` is its planned spec without that."""
    if LABEL in labels_of(spec):
        return {}
    former = state.find_last_spec(short) or {}
    had_ports, had_ipv6 = _list_open_ports(former), _list_ipv6_ports(former)
    if had_ports and not had_ipv6:
        return {}
    wanted = _list_compose_ports(short, spec, desired) - (had_ports - had_ipv6)
    if not wanted:
        return {}
    return {LABEL: "true" if wanted == _list_open_ports(spec) else ",".join(sorted(wanted))}


def _list_open_ports(spec: ServiceSpec) -> set[str]:
    """Return the ingress ports that are open on all IPv4 addresses, and that a proxy can carry."""
    found = set()
    for port in ports_of(spec):
        protocol = port.get("Protocol") or "tcp"
        if port.get("PublishMode") != "host" and protocol in PROTOCOLS and not list_port_addresses(spec, port):
            found.add(format_port(port.get("PublishedPort"), port.get("TargetPort") or 0, protocol))
    return found


def _list_ipv6_ports(spec: ServiceSpec) -> set[str]:
    """Return the ports that a spec's label opens over IPv6."""
    entries = [entry.strip().lower() for entry in labels_of(spec).get(LABEL, "").split(",")]
    listed = {entry if "/" in entry else f"{entry}/tcp" for entry in entries}
    return _list_open_ports(spec) if entries[0] in YES else _list_open_ports(spec) & listed


def _list_compose_ports(short: str, spec: ServiceSpec, desired: Desired) -> set[str]:
    """Return the ports that Compose would open over IPv6."""
    return _list_open_ports(spec).difference(desired.steps[short].get("ipv4_ports", ()))


def describe_ipv4_services(desired: Desired, state: State, plan: Plan) -> Iterator[str]:
    """Yield notes on the changed services that lack ports over IPv6 which they would have under Compose."""
    lacking = []
    for short, change in plan.services.items():
        ports = _list_ipv6_ports(change.spec)
        if len(ports) > MAX_PORTS:
            yield f"At most {MAX_PORTS} ports of {short} answer over IPv6. Publish large ranges with mode: host."
        is_undecided = LABEL not in desired.services[short]["labels"]
        if is_undecided and _list_compose_ports(short, change.spec, desired) - ports:
            lacking.append(short)
    if lacking and state.manager:
        fact = f"Ports of {join_names(lacking)} answer only over IPv4"
        yield f'{fact}. For IPv6 too, add the label {LABEL}: "true".'
