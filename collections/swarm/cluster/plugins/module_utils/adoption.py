# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Exports a cluster's objects for import into another cluster, with names instead of ids. Only `export` does I/O.

An export holds networks, configs with content, secrets without content (the API never returns it), and services that
refer to them by name. `resolve_ids` inserts the target cluster's ids. Both clusters use the same API, so each spec is
copied whole, without a table of fields.
"""

from __future__ import annotations

import copy

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.patch import read
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.registry_logins import LOGIN_LABEL
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_values import (
    deep_canonical,
    image_name,
)

HIDDEN_LABEL = "com.docker.swarm.predefined"
REFERENCES = (("Secrets", "Secret"), ("Configs", "Config"))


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
    return {
        "networks": sorted((_network(network) for network in networks), key=lambda item: item["Name"]),
        "secrets": sorted(
            (
                {"Name": item["Spec"]["Name"], "Labels": item["Spec"].get("Labels") or {}}
                for item in client.get("/secrets")
            ),
            key=lambda item: item["Name"],
        ),
        "configs": sorted((_config(item["Spec"]) for item in client.get("/configs")), key=lambda item: item["Name"]),
        "services": sorted(
            (portable(item["Spec"], names) for item in client.get("/services")), key=lambda item: item["Name"]
        ),
    }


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
        if name not in ids["network"]:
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
    """Whether two specs describe the same service. Ignores empty values, the replica count and ForceUpdate."""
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
    return deep_canonical(spec)


def select_services(services, names):
    """Select services by name, or all if `names` is None. Returns them and the unknown names."""
    if names is None:
        return services, []
    known = {service["Name"] for service in services}
    return [service for service in services if service["Name"] in names], sorted(set(names) - known)
