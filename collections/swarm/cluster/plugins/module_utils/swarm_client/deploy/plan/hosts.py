"""Chooses the fixed hosts. No I/O.

A compose file assumes one machine. Services that share something of a host form a group, and the group runs where its
data is. Without data, it stays where it is, or joins the stack's other groups, or takes the manager, if
that host can run its images. A service that writes to a host path gets a fixed host within its own constraints.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ...api.parts import hostname_of, node_state_of
from ...api.schema import Node, Service, ServiceSpec
from ...resources.constraints import meets_constraints
from ...resources.service_values import mode_of
from ...resources.stack_successors import is_system_path
from ...resources.volumes import LABEL, LOCAL
from ...rules.findings import Finding
from ..changes import INVALID, NEW_VOLUME, NO_DATA, UNSHARED, Plan
from ..data.storage import find_named_host, read_fixed_host
from ..desired import Desired
from ..image import platforms
from ..state import State, list_mounts

HOST_NETWORK = "the host's network"


def _find_shared_resources(one: Iterable[str], other: Iterable[str]) -> list[str]:
    """Return the entries of `one` that `other` has too. Two paths also match if one contains the other."""
    return [own for own in one if any(_are_nested(own, theirs) for theirs in other)]


def _are_nested(one: str, other: str) -> bool:
    return f"{one}/".startswith(f"{other}/") or f"{other}/".startswith(f"{one}/")


def _group_services(desired: Desired) -> list[list[str]]:
    groups: list[list[str]] = []
    for short, step in desired.steps.items():
        near = [
            group
            for group in groups
            if any(_find_shared_resources(step["local"], desired.steps[it]["local"]) for it in group)
        ]
        groups = [*(group for group in groups if group not in near), [*(it for group in near for it in group), short]]
    return groups


def choose_hosts(desired: Desired, state: State, pinned: dict[str, str], plan: Plan) -> dict[str, str]:
    """Return the host of each service in `pinned`, which maps a service to the owner of its managed volumes or "",
    and of each writer of a host path whose constraints name no host."""
    groups = _group_services(desired)
    writers = _place_constrained_writers(groups, desired, state, pinned, plan)
    hosts: dict[str, str] = {}
    for group in (group for group in groups if not pinned.keys().isdisjoint(group)):
        members = [short for short in group if short in pinned]
        present = {short: pinned[short] or _find_current_host(state.find_service(short), state) for short in members}
        claims = dict(_find_required_hosts(group, desired, state, pinned))
        claims |= {writers[short]: short for short in group if short in writers and writers[short] not in claims}
        common = next(filter(None, (*claims, *present.values())), "")
        hosts.update({short: (host if len(claims) > 1 else "") or common for short, host in present.items()})
        if len(claims) > 1 and (short := next((it for it in present if _has_new_mounts(it, desired, state)), "")):
            reasons = ", but ".join(f"{what} is on {host}" for host, what in claims.items())
            advice = (
                "move the data to one host with `swarm volume move`, or choose the host with "
                "deploy.placement.constraints"
            )
            fact = desired.prefix_place(short, "Mounts", f"the service needs one host: {reasons}; {advice}")
            plan.findings.append(Finding(NO_DATA, short, fact))
    home = next(filter(None, hosts.values()), "") or _choose_default_host(state.nodes, state)
    if hosts and state.manager and not home:
        fact = "no node is active and ready, so there is no host for the stack's data"
        plan.findings.append(Finding(INVALID, state.stack, fact))
    for group in groups:
        unplaced = [short for short in group if hosts.get(short) == ""]
        hosts.update({short: _choose_suitable_host(home, group, desired, state) for short in unplaced})
    hosts |= writers
    plan.findings += [it for group in groups for it in _warn_of_split_group(group, desired, hosts) if state.manager]
    return hosts


def _place_constrained_writers(
    groups: list[list[str]], desired: Desired, state: State, pinned: dict[str, str], plan: Plan
) -> dict[str, str]:
    """Return a host for each service whose constraints would let it start elsewhere, on an empty host path."""
    hosts: dict[str, str] = {}
    for group in groups:
        for short in (it for it in group if _needs_fixed_host(it, desired, state)):
            constraints = desired.services[short]["placement"]["constraints"]
            nodes = platforms.select_service_nodes(state.nodes, short, desired, state)
            nodes = [node for node in nodes if meets_constraints(node, constraints)]
            present = _find_current_host(state.find_service(short), state)
            present = present or read_fixed_host(state.find_last_spec(short))
            owners = [it["Hostname"] for it in state.volumes if it["Name"] in desired.steps[short]["volumes"]]
            required = [host for host, _what in _find_required_hosts(group, desired, state, pinned)]
            wanted = [present, *owners, *required, *(hosts[it] for it in group if it in hosts)]
            suited = set(map(hostname_of, nodes)) - {""}
            if host := next((it for it in wanted if it in suited), "") or _choose_default_host(nodes, state):
                hosts[short] = host
            if present and present != host:
                plan.findings += _ask_to_leave(short, present, desired, state)
    return hosts


def _list_written_paths(short: str, desired: Desired) -> list[str]:
    binds = [it for it in desired.services[short]["mounts"] if it["type"] == "bind" and not it.get("readonly")]
    local = desired.steps[short]["local"]
    return [it["source"] for it in binds if it["source"] in local and not is_system_path(it["source"])]


def _needs_fixed_host(short: str, desired: Desired, state: State) -> bool:
    """Return whether one task writes to a host path, under constraints that name no host.

    A volume that it shares holds it instead, because the others' tasks may choose that volume's host."""
    given, steps = desired.services[short], (desired.whole or desired).steps
    constraints = given["placement"]["constraints"]
    if not constraints or find_named_host(constraints) or given["labels"].get(LABEL) == LOCAL:
        return False
    volumes_of_others = {name for other, step in steps.items() if other != short for name in step["volumes"]}
    if volumes_of_others.intersection(steps[short]["volumes"]) and not read_fixed_host(state.find_spec(short)):
        return False
    is_single = given["mode"] == "replicated" and (given.get("replicas") or 1) == 1
    return is_single and bool(_list_written_paths(short, desired))


def _ask_to_leave(short: str, host: str, desired: Desired, state: State) -> Iterator[Finding]:
    """Yield each path whose data would stay behind on a host of the cluster."""
    before = _list_mount_sources(state.find_last_spec(short))
    for path in _list_written_paths(short, desired) if host in map(hostname_of, state.nodes) else ():
        if path in before:
            text = f"the data of {path} is on {host}, which no longer suits the service's constraints or image"
            yield Finding(NEW_VOLUME, path, desired.prefix_place(short, "Placement", text), "Copy the data first.")


def _list_mount_sources(spec: ServiceSpec | None) -> list[str]:
    return [mount["Source"] for mount in list_mounts(spec) if mount.get("Source", "/") != "/"]


def _has_new_mounts(short: str, desired: Desired, state: State) -> bool:
    return not set(desired.steps[short]["local"]) <= {*_list_mount_sources(state.find_spec(short)), HOST_NETWORK}


def _find_required_hosts(
    group: list[str], desired: Desired, state: State, pinned: dict[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield each host where the group must run, with the data or the service that is there."""
    managed = {volume["Name"] for volume in state.volumes if volume["Hostname"]}
    local = sorted({it for short in group for it in desired.steps[short]["local"]} - managed)
    for short in group:
        if pinned.get(short):
            yield pinned[short], f"the volume of {short}"
        if host := find_named_host(desired.services[short]["placement"]["constraints"]):
            yield host, short
    for name, service in state.services.items():  # also one that has left the files, as after a rename
        used = _find_shared_resources(local, _list_mount_sources(service["Spec"]))
        if used and (host := _find_current_host(service, state)):
            yield host, f"{used[0]} of {name}"
    known = set(map(hostname_of, state.nodes)) - {""}
    in_use = [it for service in state.services.values() for it in _list_mount_sources(service["Spec"])]
    for name, kept in state.departed.items():  # the stack was taken down, perhaps through another manager
        idle = [it for it in local if not _find_shared_resources([it], in_use)]
        used = _find_shared_resources(idle, _list_mount_sources(kept["Spec"]))
        if used and (host := read_fixed_host(kept["Spec"])) in known:
            yield host, f"{used[0]} of {name}"
    for name in local:
        if len(having := [it["Hostname"] for it in state.volume_hosts.get(name, []) if "Volume" in it]) == 1:
            yield having[0], f"volume {name}"


def _warn_of_split_group(group: list[str], desired: Desired, hosts: dict[str, str]) -> Iterator[Finding]:
    """Yield a warning if two services that share a host resource may run on different hosts.

    storage.py warns about the volumes that can be managed."""
    where = {it: hosts.get(it) or find_named_host(desired.services[it]["placement"]["constraints"]) for it in group}
    single = [short for short in group if not desired.services[short]["mode"].startswith("global")]
    for position, short in enumerate(single):
        step = desired.steps[short]
        for other in (it for it in single[:position] if not where[short] or where[it] != where[short]):
            shared = _find_shared_resources(step["local"], desired.steps[other]["local"])
            if both := [it for it in shared if it not in step["volumes"]]:
                text = (
                    f"the service shares {both[0]} with {other} only on the same host; give both services the same "
                    "node.hostname constraint"
                )
                yield Finding(UNSHARED, short, desired.prefix_place(short, "Placement", text))
                break


def _find_current_host(service: Service | None, state: State) -> str:
    if service is None or mode_of(service["Spec"]).startswith("global"):
        return ""
    tasks = [task for task in state.list_tasks(service) if task.get("NodeID")]
    tasks.sort(key=lambda task: (task["Status"]["State"] == "running", task["Version"]["Index"]))
    names = {node["ID"]: hostname_of(node) for node in state.nodes}
    return read_fixed_host(service["Spec"]) or (names.get(tasks[-1]["NodeID"], "") if tasks else "")


def _choose_suitable_host(home: str, group: list[str], desired: Desired, state: State) -> str:
    """Return `home`, unless only other hosts can run the group's images."""
    nodes = state.nodes
    for short in group:
        nodes = platforms.select_service_nodes(nodes, short, desired, state)
    is_suited = any(hostname_of(node) == home for node in nodes)
    return home if is_suited else _choose_default_host(nodes, state) or home


def _choose_default_host(nodes: list[Node], state: State) -> str:
    active = [node for node in nodes if node.get("Spec", {}).get("Availability") == "active"]
    usable = [(node["ID"] != state.manager, hostname_of(node)) for node in active if node_state_of(node) == "ready"]
    return min(usable)[1] if usable else ""
