# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Says why hosts cannot join, from the reports of their probes: which host, which port, whose firewall. No I/O."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from . import netcheck
from .firewall_ufw import Rule
from .firewall_wishes import ports_by_protocol
from .swarm_client.api.answers import Json
from .swarm_client.rules.address_choice import is_behind_nat, is_public

Ports = Mapping[str, str]
"""Ports by protocol, such as 2377,7946 for tcp."""
AT_SOURCE, OWN, ON_THE_WAY, UNKNOWN = "at the source", "own", "on the way", "unknown"


class Gap(NamedTuple):
    """Ports of a host that some others do not reach. `place` says where the packets end."""

    target: str
    place: str
    ports: tuple[str, ...]


def _gaps(reports: Mapping[str, Json], plan: Json, opening: Collection[str]) -> dict[Gap, list[str]]:
    """The sources of each gap. The firewalls of the hosts `opening` are about to admit the others."""
    gaps: dict[Gap, list[str]] = {}
    for source, sender in reports.items():
        for target, results in sender["tcp"].items():
            held = sender.get("held", {}).get(target, ())
            if target in plan["absent"]:
                lost = [f"{port}/tcp" for port, told in results.items() if told != "open"]
                places = {UNKNOWN: [port for port in lost if port not in held]}
            elif target in reports and not netcheck.translated(sender, reports[target]):
                lost = netcheck.blocked_ports(sender, reports[target], plan["managers"])
                seen = reports[target]["on_link"][source]
                places = {
                    OWN: [port for port in lost if port in seen and target not in opening],
                    ON_THE_WAY: [port for port in lost if port not in seen and port not in held],
                }
            else:
                continue
            places[AT_SOURCE] = [port for port in lost if port in held]
            for place, ports in places.items():
                if ports:
                    gaps.setdefault(Gap(target, place, tuple(ports)), []).append(source)
    return gaps


def _gap_text(gap: Gap, sources: Sequence[str], plan: Json, facts: Mapping[str, Json], needed: Ports) -> str:
    """Commands open all `needed` ports, of which some are not probed."""
    target, ports = gap.target, ", ".join(gap.ports)
    address = plan["absent"].get(target) or plan["addresses"][target]
    senders = dict.fromkeys(plan[kind][source] for source in sources for kind in ("addresses", "data_paths"))
    rule = f"{ports} from {', '.join(senders)}"
    lines = [f"{target} ({address}) does not get {ports} from {', '.join(sources)}."]
    if gap.place == UNKNOWN:
        lines += [
            f"{target} is outside of this run, so its firewall was not opened.",
            f"fix: include {target} in the run, or allow {rule} on it and in your provider's firewall",
        ]
    elif gap.place == AT_SOURCE:
        receivers = list(dict.fromkeys([address, plan["data_paths"].get(target, address)]))
        lines += [
            f"The packets do not leave {', '.join(sources)}: the firewall there drops outgoing packets.",
            f"fix: on {', '.join(sources)}, allow outgoing {ports} to {', '.join(receivers)}",
        ]
        with_ufw = [source for source in sources if "ufw" in facts[source]["filters"]]
        lines += [
            f"on {source}: ufw prepend allow out proto {protocol} to {receiver} port {numbers}"
            for source, receiver in itertools.product(with_ufw, receivers)
            for protocol, numbers in needed.items()
        ]
    elif gap.place == OWN:
        filters = " and ".join(name for name in facts[target]["filters"] if name != "earlier")
        lines += [
            f"The packets reach {target}, but its own firewall{filters and f' ({filters})'} drops them or the answers.",
            f"fix: on {target}, allow {rule}",
        ]
        if "ufw" in facts[target]["filters"]:
            rules = [Rule(sender, protocol, numbers) for sender in senders for protocol, numbers in needed.items()]
            lines += [f"on {target}: ufw prepend {' '.join(it.words())}" for it in rules]
    else:
        lines += [
            f"The packets do not reach {target}: a firewall on the way drops them, or no route leads there.",
            f"fix: in your provider's firewall or security group, allow {rule} to {target}; check outgoing rules too",
        ]
        lines += _about_address(gap, sources, plan, facts)
    return "\n    ".join(lines)


def _about_address(gap: Gap, sources: Sequence[str], plan: Json, facts: Mapping[str, Json]) -> list[str]:
    """If no kind of packet arrives, the address may be the cause."""
    own = facts[gap.target]
    address, outside = plan["addresses"][gap.target], plan["outside_addresses"].get(gap.target, "")
    if {port.partition("/")[2] for port in gap.ports} != {"tcp", "udp"}:
        return []
    if is_behind_nat(outside, own["addresses"].values()):
        may_share = not any(is_public(plan["addresses"][source]) for source in sources)
        return [
            f"{gap.target} is behind NAT: you reach it at {outside}, but it has only private addresses.",
            "A cluster does not work through NAT. All hosts must share a private network or a VPN"
            + ("." if may_share else ", so no firewall rule is enough here."),
        ]
    taken = {it for name, other in facts.items() if name != gap.target for it in other["addresses"].values()}
    others = [it for it in own["addresses"].values() if it != address and it not in taken]
    if others and not own["membership"]:
        return [f"To use another of its addresses ({', '.join(others)}), set its swarm_cluster_address."]
    return []


def _translations(reports: Mapping[str, Json]) -> Iterator[str]:
    for source, sender in reports.items():
        views = {name: netcheck.translated(sender, reports[name]) for name in sender["tcp"] if name in reports}
        if seen := sorted({address for addresses in views.values() for address in addresses}):
            targets = ", ".join(name for name, addresses in views.items() if addresses)
            yield (
                f"{source} ({sender['address']}) is behind NAT: its packets reach {targets} from {', '.join(seen)}.\n"
                "    A cluster does not work through NAT.\n"
                "    fix: put all hosts into one private network or VPN; swarm_cluster_address chooses the address"
            )


def path_findings(
    reports: Mapping[str, Json],
    plan: Json,
    facts: Mapping[str, Json],
    opening: Collection[str] = (),
    accepted: Collection[str] = (),
) -> Json:
    """Return `problems`, which keep the hosts from joining, and `warnings`. Checks in `accepted` only warn."""
    ports = next((report["ports"] for report in reports.values() if "ports" in report), netcheck.PORTS)
    needed = {protocol: ",".join(map(str, numbers)) for protocol, numbers in ports_by_protocol(ports).items()}
    gaps = _gaps(reports, plan, opening)
    texts = {
        "nat": list(_translations(reports)),
        "paths": [_gap_text(gap, sources, plan, facts, needed) for gap, sources in gaps.items()],
    }
    problems = [text for check, found in texts.items() if check not in accepted for text in found]
    warnings = [text for check, found in texts.items() if check in accepted for text in found]
    if not problems:
        findings = netcheck.evaluate(reports, plan["managers"])
        warnings += [f"{it['found']}; {it['fix']}" for it in findings if it["check"] == "mtu"]
        warnings += [note.removeprefix("note: ") for note in netcheck.notes(reports)]
    return {"problems": problems, "warnings": warnings}
