# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Exports a cluster's objects for import into another cluster, with names instead of ids. Only `export` does I/O.

An export holds networks, configs with content, secrets without content (the API never returns it), and services that
refer to them by name. `resolve_ids` inserts the target cluster's ids. Both clusters use the same API, so each spec is
copied whole, without a table of fields. It also has the nodes, and the last task that ran in each slot.
"""

from __future__ import annotations

import copy

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.answers import Json
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import former_nodes
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.patch import read
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.registry_logins import LOGIN_LABEL
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_values import (
    deep_canonical,
    image_name,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.findings import Finding

HIDDEN_LABEL = "com.docker.swarm.predefined"
REFERENCES = (("Secrets", "Secret"), ("Configs", "Config"))
PREDEFINED = ("bridge", "host", "none")
PIN = "node.hostname=="
SECRET_HOLDER = "swarm-export-secrets"
"""The name of a service that only mounts secrets so that they can be saved. It is not exported."""


def export(client):
    """Read the cluster's networks, secrets, configs and services from a manager. Raises ClientError."""
    networks = [
        network
        for network in client.get("/networks", filters={"scope": {"swarm": True}})
        if network.get("Scope") == "swarm"
        and not network.get("Ingress")
        and HIDDEN_LABEL not in (network.get("Labels") or {})
    ]
    names = {network["Id"]: network["Name"] for network in networks}
    # Swarm has ids of its own for these networks, and does not list them.
    names.update(
        {found["Id"]: name for name in PREDEFINED if (found := client.find(f"/networks/{name}", scope="swarm"))}
    )
    services = [item for item in client.get("/services") if item["Spec"]["Name"] != SECRET_HOLDER]
    listed = client.get("/nodes")
    former = {it["ID"] for node in listed for it in former_nodes(listed, node)}
    nodes = [_describe_node(node) for node in listed]
    return {
        "nodes": sorted((node for node in nodes if node["ID"] not in former), key=lambda item: item["Hostname"]),
        "tasks": select_last_tasks(client.get("/tasks"), services, nodes),
        "networks": sorted((_network(network) for network in networks), key=lambda item: item["Name"]),
        "secrets": sorted(map(_describe_secret, client.get("/secrets")), key=lambda item: item["Name"]),
        "configs": sorted((_config(item["Spec"]) for item in client.get("/configs")), key=lambda item: item["Name"]),
        "services": sorted((portable(item["Spec"], names) for item in services), key=lambda item: item["Name"]),
    }


def _describe_node(node: Json) -> Json:
    """Return a node's entry. `Traits` has the other fields that constraints can test, in the API's form."""
    hostname = read(node, "Description.Hostname") or node["ID"]
    engine = {"Labels": read(node, "Description.Engine.Labels")}
    return {
        "ID": node["ID"],
        "Hostname": hostname,
        "Labels": read(node, "Spec.Labels") or {},
        "Availability": read(node, "Spec.Availability"),
        "Traits": {
            "Spec": {"Role": read(node, "Spec.Role")},
            "Status": {"Addr": read(node, "Status.Addr")},
            "Description": {"Hostname": hostname, "Platform": read(node, "Description.Platform"), "Engine": engine},
        },
    }


def _describe_secret(secret: Json) -> Json:
    spec = secret["Spec"]
    kept = {"ID": secret["ID"], "Name": spec["Name"], "Labels": spec.get("Labels") or {}}
    return {**kept, "Templating": spec["Templating"]} if spec.get("Templating") else kept


def select_last_tasks(tasks: list[Json], services: list[Json], nodes: list[Json]) -> list[Json]:
    """Return the task of each slot that runs, or else the last one that had a container."""
    names = {service["ID"]: service["Spec"]["Name"] for service in services}
    hostnames = {node["ID"]: node["Hostname"] for node in nodes}
    last = {}
    for task in sorted(
        tasks, key=lambda it: (it["DesiredState"] == it["Status"]["State"] == "running", it["CreatedAt"])
    ):
        name = names.get(task.get("ServiceID"))
        if name and task["DesiredState"] != "remove" and read(task, "Status.ContainerStatus.ContainerID"):
            slot, hostname = task.get("Slot", 0), hostnames.get(task["NodeID"], task["NodeID"])
            about = {"ID": task["ID"], "Service": name, "Slot": slot, "Hostname": hostname}
            last[name, slot, "" if slot else hostname] = {**about, "State": task["Status"]["State"]}
    return [last[key] for key in sorted(last)]


def list_constraints(spec: Json) -> list[str]:
    """Return the spec's own list of placement constraints, or an empty one."""
    return read(spec, "TaskTemplate.Placement.Constraints") or []


def describe_finding(finding: Finding) -> str:
    """Return a finding that needs consent, with the words that allow it."""
    return f"{finding} (to accept this, add {finding.words} to swarm_adopt_allow)"


def _network(network):
    options = {
        key: value
        for key, value in (network.get("Options") or {}).items()
        if key != "com.docker.network.driver.overlay.vxlanid_list"
    }
    return {
        "Name": network["Name"],
        "Driver": network["Driver"],
        "Labels": network.get("Labels") or {},
        "Attachable": bool(network.get("Attachable")),
        "Internal": bool(network.get("Internal")),
        "EnableIPv6": bool(network.get("EnableIPv6")),
        "Options": options,
        "Subnets": [entry.get("Subnet", "") for entry in read(network, "IPAM.Config") or []],
    }


def _config(spec):
    kept = {"Name": spec["Name"], "Labels": spec.get("Labels") or {}, "Data": spec.get("Data", "")}
    return {**kept, **({"Templating": spec["Templating"]} if spec.get("Templating") else {})}


def portable(spec, networks):
    """Copy a service spec with names instead of ids. `networks` maps network ids to names."""
    spec = copy.deepcopy(spec)
    task = spec.get("TaskTemplate") or {}
    (spec.get("Labels") or {}).pop(LOGIN_LABEL, None)  # credentials are not exported
    for place in (spec, task):
        for entry in place.get("Networks") or []:
            entry["Target"] = networks.get(entry.get("Target"), entry.get("Target"))
    for key, kind in REFERENCES:
        for entry in read(task, f"ContainerSpec.{key}") or []:
            entry.pop(f"{kind}ID", None)
    return spec


def resolve_ids(spec, ids):
    """Insert the target cluster's ids into a portable spec.

    `ids` maps "network", "secret" and "config" to ids by name. Returns the spec and a list of missing objects.
    """
    spec, missing = copy.deepcopy(spec), []
    task = spec.setdefault("TaskTemplate", {})
    # Clients before API 1.25 put networks at the top level. The meaning is the same.
    task["Networks"] = [*(task.get("Networks") or []), *(spec.pop("Networks", None) or [])]
    for entry in task["Networks"]:
        name = entry.get("Target")
        if name not in ids["network"] and name not in PREDEFINED:
            missing.append(f"network {name}")
        entry["Target"] = ids["network"].get(name, name)
    for key, kind in REFERENCES:
        for entry in read(task, f"ContainerSpec.{key}") or []:
            name = entry.get(f"{kind}Name")
            if name not in ids[kind.lower()]:
                missing.append(f"{kind.lower()} {name}")
            entry[f"{kind}ID"] = ids[kind.lower()].get(name, "")
    return spec, missing


def same_service(found, wanted):
    """Whether two specs describe the same service. Ignores empty values, the replica count, ForceUpdate, and
    the constraints that an import adds."""
    found = copy.deepcopy(found)
    constraints = list_constraints(found)
    constraints[:] = [it for it in constraints if it in list_constraints(wanted) or not it.startswith(PIN)]
    return _normalize(found) == _normalize(wanted)


def _normalize(spec):
    spec = copy.deepcopy(spec)
    task = spec.get("TaskTemplate") or {}
    (spec.get("Labels") or {}).pop(LOGIN_LABEL, None)
    task.pop("ForceUpdate", None)
    task.pop("Runtime", None)
    box = task.get("ContainerSpec") or {}
    box["Image"] = image_name(box.get("Image"))
    if box.get("Isolation") == "default":
        box.pop("Isolation")
    # An endpoint spec with the default mode and no ports equals no endpoint spec.
    endpoint = spec.get("EndpointSpec") or {}
    if endpoint.get("Mode") == "vip":
        endpoint.pop("Mode")
    (spec.get("Mode") or {}).get("Replicated", {}).pop("Replicas", None)
    (spec.get("Mode") or {}).get("ReplicatedJob", {}).pop("TotalCompletions", None)
    return deep_canonical(spec)


def select_services(services, names):
    """Select services by name, or all if `names` is None. Returns them and the unknown names."""
    if names is None:
        return services, []
    known = {service["Name"] for service in services}
    return [service for service in services if service["Name"] in names], sorted(set(names) - known)
