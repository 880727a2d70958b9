# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Plans what happens before hosts join: their addresses, whom their firewalls admit, and who probes whom. No I/O.

Only paths to and from a new host are tested. So a run without new hosts sends no probe, and a fault between two members
does not stop it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from ansible.module_utils.parsing.convert_bool import boolean

from .netcheck import ports_with
from .swarm_client.api.answers import Json
from .swarm_client.operations.encryption import select_public
from .swarm_client.rules.address_choice import choose_reachable_addresses, is_address

Facts = Mapping[str, Json]


def _is_ipv4(address: str) -> bool:
    return is_address(address) and ":" not in address and address != "0.0.0.0"


def admitted(nodes: Iterable[Json]) -> dict[str, str | None]:
    """The nodes as `hosts` of swarm_firewall. Their data paths are not known here."""
    return {node["address"]: None for node in nodes if _is_ipv4(node["address"])}


def _candidates(facts: Facts) -> dict[str, list[str]]:
    """The addresses that each host may take. One that several hosts have, as on a bridge for guests, leads nowhere."""
    owners = Counter(address for own in facts.values() for address in set(own["addresses"].values()))
    candidates = {}
    for name, own in facts.items():
        if own["membership"]:
            candidates[name] = [own["membership"]["address"]]
        else:
            unique = [address for address in own["address_candidates"] if owners[address] == 1]
            candidates[name] = unique or [own["address"]]
    return candidates


def _fallback(own: Json, candidates: Sequence[str]) -> str:
    return next((it for it in (own["reached_by"], own["default_route_address"]) if it in candidates), candidates[0])


def _addresses(facts: Facts, candidates: Mapping[str, list[str]], surveys: Sequence[Json]) -> dict[str, str]:
    if not surveys:
        return {name: facts[name]["address"] if len(it) > 1 else it[0] for name, it in candidates.items()}
    arrived = {(source, destination) for survey in surveys for source, destination in survey["arrived"]}
    fallbacks = {name: _fallback(facts[name], candidates[name]) for name in facts}
    return choose_reachable_addresses(candidates, arrived, fallbacks)


def _is_encrypted(facts: Facts, data_paths: Iterable[str], has_newcomer: bool, settings: Json) -> bool:
    """Whether VXLAN will travel inside WireGuard when the new hosts join."""
    port = ports_with(settings["ports"])["vxlan"]
    if any(port in own["membership"].get("rerouted_ports", ()) for own in facts.values()):
        return True
    if settings["encryption"] != "auto":
        return bool(boolean(settings["encryption"], strict=False))
    stored = [*settings.get("stored_encryption", ()), *(own["membership"].get("encryption") for own in facts.values())]
    return has_newcomer and "off" not in stored and bool(select_public(data_paths))


def path_plan(all_facts: Facts, settings: Json, surveys: Sequence[Json] = ()) -> Json:
    """Plan for the hosts of a run, given their facts by name and the reports of a survey, if one has run.

    `settings` has managers (of the inventory), nodes (as managers outside of the run list them), lost (hosts that
    dropped out of the run), all_pairs (whether members test each other too), outside_addresses (at which Ansible
    reaches the hosts), ports, encryption, and stored_encryption (the setting, as managers outside of the run have it).
    """
    facts = {name: own for name, own in all_facts.items() if own["address"] or own["membership"]}
    members = {name: own["membership"] for name, own in facts.items() if own["membership"]}
    listed = [*settings["nodes"], *(node for member in members.values() for node in member["nodes"])]
    nodes = {node["address"]: node for node in listed if _is_ipv4(node["address"])}
    candidates = _candidates(facts)
    down = {address for address, node in nodes.items() if node["state"] != "ready" and not settings["all_pairs"]}
    elsewhere = [name for name, it in members.items() if it["address"] not in facts[name]["addresses"].values()]
    idle = [name for name, member in members.items() if member["address"] in down or name in elsewhere]
    probing = [name for name in facts if name not in idle]
    new = [name for name in probing if name not in members or settings["all_pairs"]]

    present = {it for own in facts.values() for it in (own["hostname"], *own["addresses"].values())}
    present |= {member["address"] for member in members.values()}
    outside = [node for node in nodes.values() if not {node["address"], node["hostname"]} & present]
    working = {node["hostname"]: node["address"] for node in outside if node["address"] not in down}
    # A host that has just died is still listed as ready, and must not keep others from joining.
    absent = {} if settings["lost"] or settings["all_pairs"] else working

    addresses = _addresses(facts, {**candidates, **{f"node {name}": [it] for name, it in working.items()}}, surveys)
    addresses = {name: addresses[name] for name in facts}
    data_paths = {
        name: members[name]["data_path"] if name in members else facts[name]["data_path_address"] or address
        for name, address in addresses.items()
    }
    own_hosts = {addresses[name]: it for name, it in data_paths.items() if _is_ipv4(addresses[name]) and _is_ipv4(it)}
    # A member that has moved while it reached no manager joins again at its new address.
    moved = [facts[name]["address"] for name in elsewhere if members[name].get("was_own")]
    own_hosts |= {address: address for address in moved if address}
    has_pairs = bool(new) and (settings["all_pairs"] or len(probing) + len(working) > 1)
    untested = [*idle, *(node["hostname"] for node in outside if node["hostname"] not in absent)]
    paths = [address for address in data_paths.values() if _is_ipv4(address)]
    notes = _kept_addresses(facts) + (_untested(new, untested, absent) if new else [])
    return {
        "addresses": addresses,
        "chosen": {name: address for name, address in addresses.items() if name not in members},
        "data_paths": data_paths,
        "candidates": {name: candidates[name] for name in probing},
        "needs_survey": has_pairs and any(len(candidates[name]) > 1 for name in new),
        "peers": {name: addresses[name] for name in probing} if has_pairs else {},
        "new": {name: addresses[name] for name in new},
        "outside_addresses": settings["outside_addresses"],
        "absent": absent,
        "working": working,
        "managers": [*settings["managers"], *(node["hostname"] for node in outside if node["role"] == "manager")],
        "encrypted": has_pairs and _is_encrypted(facts, paths, len(members) < len(facts), settings),
        "admitted": admitted(nodes.values()) | own_hosts,
        "is_complete": bool(nodes) or not (members or settings["lost"]),
        "notes": notes,
        "has_work": has_pairs or bool(notes) or any(own["filters"] for own in facts.values()),
    }


def _kept_addresses(facts: Facts) -> list[str]:
    return [
        f"{name} keeps its address {own['membership']['address']} in the cluster. To give it {own['address']}, remove "
        "the host and add it again."
        for name, own in facts.items()
        if own["membership"].get("address") in own["addresses"].values()
        and own["address"] not in ("", own["membership"]["address"])
    ]


def _untested(new: Sequence[str], untested: Sequence[str], absent: Iterable[str]) -> list[str]:
    notes = []
    if untested:
        notes.append(f"The paths between {', '.join(new)} and these nodes are not tested: {', '.join(untested)}.")
    if absent:
        notes.append(f"Only TCP is tested from {', '.join(new)} to the nodes outside of this run: {', '.join(absent)}.")
    return notes
