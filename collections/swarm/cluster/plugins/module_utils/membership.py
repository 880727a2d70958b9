# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Decides which host creates the cluster and which hosts join it, from the state that each host reports. No I/O.

A manager that lost its disk reports that it is in no cluster. Calling `init` on it would start a second cluster next to
the one that still runs. So no cluster is created while any host is a member of one.
"""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.remedies import FORCED_LEAVE, Action
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.values import texts


def membership_plan(hosts, managers, settings=None):
    """Plan which hosts create or join the cluster.

    `hosts` maps each host's name to its swarm_info result (local_state, control_available, cluster_id, node_id,
    node_ids). A result without local_state means that the host did not answer, so its membership is unknown. `managers`
    lists the inventory's managers in order. `settings` holds the availability, labels and router for each host of
    this run. The result has seed (the host to talk to), found (whether the seed must create the cluster), newcomers
    (the other hosts outside any cluster, clones, and members that reach no manager or whose certificate has expired),
    differing (hosts of this run that must join or whose node differs from the inventory), and problem (a sentence, or
    "").
    """
    silent = {name: info.get("msg") or "no answer" for name, info in hosts.items() if "local_state" not in info}
    states = {name: info["local_state"] for name, info in hosts.items() if name not in silent}
    inside = {name: hosts[name] for name, state in states.items() if state not in ("inactive", "absent")}
    ruling = [name for name, info in inside.items() if info.get("control_available")]
    ruling.sort(key=lambda name: managers.index(name) if name in managers else len(managers))
    ruling.sort(key=lambda name: bool(hosts[name].get("expired")))  # such a one may have an outdated state
    seed = ruling[0] if ruling else next(iter(managers), "")
    nodes = {node["id"]: node for node in hosts.get(seed, {}).get("nodes") or []}
    routers = {router["id"]: router["state"] for router in hosts.get(seed, {}).get("routers") or []}
    # Joining gives a clone its own identity, and tells a member where the managers are.
    returning = [name for name in inside if ruling and name != seed and _can_return(hosts[name], nodes, hosts[seed])]
    found = not inside
    for name in returning:
        del inside[name], states[name]
    ruling = [name for name in ruling if name in inside]
    return {
        "seed": seed,
        "found": found,
        "newcomers": [name for name in states if name not in inside and name != seed] + returning,
        "differing": [
            name
            for name, wanted in (settings or {}).items()
            if name in returning
            or not _is_as_wanted(nodes.get(hosts[name].get("node_id")), name in managers, wanted)
            or routers.get(hosts[name].get("node_id")) != ("ready" if wanted.get("router") else None)
        ],
        "problem": _expiry_problem(inside, ruling, managers)
        or _state_problem(states)
        or _unreachable_problem(silent, ruling)
        or _cluster_problem(inside, ruling)
        or _twin_problem(hosts),
    }


def _can_return(info, nodes, seed):
    """Whether a host is a clone, or a node of this cluster that reaches no manager."""
    is_adrift = info["local_state"] == "pending" or info.get("expired") or _knows_no_manager(info, seed)
    return info.get("clone") or (is_adrift and info.get("node_id") in nodes)


def _knows_no_manager(info: dict, seed: dict) -> bool:
    """A worker stays active when all its managers are replaced, as by a restore on another host."""
    known, present = (set(it.get("manager_addrs") or []) for it in (info, seed))
    is_worker = info["local_state"] == "active" and not info.get("control_available")
    return is_worker and bool(known and present) and known.isdisjoint(present)


def _twin_problem(hosts):
    """Report hosts with the same node id. The cluster needs a few seconds to find out which one is the clone."""
    names = {}
    for name, info in hosts.items():
        names.setdefault(info.get("node_id"), []).append(name)
    twins = [" and ".join(found) for node_id, found in names.items() if node_id and len(found) > 1]
    if not twins:
        return ""
    return (
        f"These hosts have the same node id, so one is a clone of the other: {'; '.join(twins)}. Run "
        f"{Action.SAME_RUN()} again in a minute, or run on the clone: docker --context swarm swarm leave --force"
    )


def _is_as_wanted(node, manager, wanted):
    """Whether a node of swarm_info has the role, availability and labels that the inventory sets, and no others."""
    return (
        node is not None
        and node["role"] == ("manager" if manager else "worker")
        and wanted["availability"] in ("", node["availability"])
        and all(node["labels"].get(key) == text for key, text in texts(wanted["labels"]).items())
        and all(key.startswith("swarm.") for key in node["labels"].keys() - texts(wanted["labels"]).keys())
    )


def _unreachable_problem(silent, ruling):
    """Report managers that did not answer, unless another host is an active manager."""
    if not silent or ruling:
        return ""
    listed = "; ".join(f"{name} ({reason})" for name, reason in silent.items())
    return (
        f"These managers do not answer, and no other manager is in a cluster: {listed}. They may have a cluster, so no "
        f"new one is created. Bring one of them back. If a host is permanently lost, remove it from the group managers."
    )


def _expiry_problem(inside: dict, ruling: list, managers: list) -> str:
    """Report the hosts with an expired certificate that this run cannot bring back."""
    expired = [name for name, info in inside.items() if info.get("expired")]
    if not expired:
        return ""
    listed = f"The certificates of these hosts have expired: {', '.join(expired)}."
    if ruling and ruling[0] not in expired:
        return (
            f"{listed} The cluster of {ruling[0]} does not have their nodes. To add them as new nodes, run on each: "
            f"{FORCED_LEAVE}"
        )
    if locked := [name for name, info in inside.items() if info["local_state"] == "locked"]:
        return f"{listed} First unlock {', '.join(locked)}: docker --context swarm swarm unlock"
    if manager := next((name for name in (*ruling, *managers) if name in expired), None):
        return f"{listed} No manager can replace them yet. {manager} says: {inside[manager].get('error')}"
    return f"{listed} No manager of their cluster works. Start the managers, then run this again."


def _state_problem(states):
    stuck = [f"{name} ({state})" for name, state in states.items() if state in ("locked", "error", "pending")]
    if not stuck:
        return ""
    return (
        f"These hosts are locked, pending or in an error state: {', '.join(stuck)}. Unlock a locked manager, "
        f"wait for a pending host, or run on the host: {FORCED_LEAVE}"
    )


def _cluster_problem(inside, ruling):
    if inside and not ruling:
        return (
            f"This run includes no manager of the cluster that these hosts are in: {', '.join(inside)}. Add one of its "
            f"managers to the group managers, or run on the hosts: {FORCED_LEAVE}"
        )
    clusters = {}
    for name in ruling:
        clusters.setdefault(inside[name].get("cluster_id"), []).append(name)
    if len(clusters) > 1:
        parts = "; ".join(f"{', '.join(names)} in {cluster}" for cluster, names in clusters.items())
        return f"These hosts are in different clusters: {parts}. Hosts of the wrong cluster must leave it first."
    if not ruling:
        return ""
    known = set(inside[ruling[0]].get("node_ids") or [])
    strangers = [name for name, info in inside.items() if info.get("node_id") not in known]
    if strangers:
        return (
            f"These hosts are in a different cluster than {ruling[0]}: {', '.join(strangers)}. Run on each of them: "
            f"{FORCED_LEAVE}"
        )
    return ""


def explain_reset_refusal(hosts: dict, outside: list, managers: list) -> str:
    """Return why `hosts` must not be reset while the hosts `outside` stay, or "". Both hold results of swarm_info."""
    leaving = {info.get("node_id") for info in hosts.values()}
    staying = {info["node_id"] for info in outside if info.get("node_id")}
    listings = [info["nodes"] for info in (*hosts.values(), *outside) if info.get("nodes")]
    needed = set()
    for nodes in listings:
        live = {node["id"] for node in nodes if node["state"] != "down" or node["id"] in staying}
        if live - leaving:
            needed |= live
    if members := [name for name, info in hosts.items() if info.get("node_id") in needed]:
        return (
            f"These hosts are live members of a cluster that has other nodes: {', '.join(members)}. Nothing was "
            f"removed. First take each out with {Action.REMOVE_HOST()}, or omit --limit to remove the whole cluster."
        )
    keepers = [
        name for name in managers if name in hosts and hosts[name].get("local_state") not in ("inactive", "absent")
    ]
    if keepers and staying and not listings:
        return (
            f"No manager works, so {', '.join(keepers)} may have the last state of a cluster that has other nodes. "
            f"Nothing was removed. See {Action.RECOVER()}. To reset a host anyway, first run on it: {FORCED_LEAVE}"
        )
    return ""
