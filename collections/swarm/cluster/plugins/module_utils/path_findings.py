# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Says why hosts cannot join, from the reports of their probes: which host, which port, whose firewall. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from ansible_collections.swarm.cluster.plugins.module_utils import netcheck
from ansible_collections.swarm.cluster.plugins.module_utils.address_choice import is_behind_nat, is_public

Json = dict[str, Any]
OWN, ON_THE_WAY, UNKNOWN = "own", "on the way", "unknown"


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
            if target in plan["absent"]:
                places = {UNKNOWN: [f"{port}/tcp" for port, told in results.items() if told != "open"]}
            elif target in reports and not netcheck.translated(sender, reports[target]):
                lost = netcheck.blocked_ports(sender, reports[target], plan["managers"])
                seen = reports[target]["on_link"][source]
                places = {
                    OWN: [port for port in lost if port in seen and target not in opening],
                    ON_THE_WAY: [port for port in lost if port not in seen],
                }
            else:
                continue
            for place, ports in places.items():
                if ports:
                    gaps.setdefault(Gap(target, place, tuple(ports)), []).append(source)
    return gaps


def _gap_text(gap: Gap, sources: Sequence[str], plan: Json, facts: Mapping[str, Json]) -> str:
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
    elif gap.place == OWN:
        filters = " and ".join(name for name in facts[target]["filters"] if name != "earlier")
        lines += [
            f"The packets reach {target}, but its own firewall{filters and f' ({filters})'} drops them or the answers.",
            f"fix: on {target}, allow {rule}",
        ]
    else:
        lines += [
            f"The packets do not reach {target}: a firewall on the way drops them, or no route leads there.",
            f"fix: in your provider's firewall or security group, allow {rule} to {target}; check outgoing rules too",
        ]
        lines += _about_address(gap, sources, plan, facts[target])
    return "\n    ".join(lines)


def _about_address(gap: Gap, sources: Sequence[str], plan: Json, own: Json) -> list[str]:
    """If no kind of packet arrives, the address may be the cause."""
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
    others = [it for it in own["addresses"].values() if it != address]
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
    texts = {
        "nat": list(_translations(reports)),
        "paths": [_gap_text(gap, sources, plan, facts) for gap, sources in _gaps(reports, plan, opening).items()],
    }
    problems = [text for check, found in texts.items() if check not in accepted for text in found]
    warnings = [text for check, found in texts.items() if check in accepted for text in found]
    if not problems:
        findings = netcheck.evaluate(reports, plan["managers"])
        warnings += [f"{it['found']}; {it['fix']}" for it in findings if it["check"] == "mtu"]
        warnings += [note.removeprefix("note: ") for note in netcheck.notes(reports)]
    return {"problems": problems, "warnings": warnings}
