"""Checks a cluster's health: nodes are ready, managers are reachable, services run all their tasks. No I/O."""

from __future__ import annotations

from .cluster import former_nodes, node_summary, service_summary
from .patch import read


def problems(nodes, services, names=None, ignore_services=(), managers=True):
    """Return one sentence per problem, or an empty list if the cluster is healthy.

    `names` (hostnames or ids) selects the nodes that must be ready; the default is all nodes. With `managers`, all
    managers are checked too. An update in progress counts as a problem. Jobs are ignored.
    """
    found = []
    former = {it["ID"] for node in nodes for it in former_nodes(nodes, node)}  # their hostnames mean other nodes now
    for node in map(node_summary, nodes):
        called = node["hostname"] or node["id"]
        own_names = {node["id"]} if node["id"] in former else {node["hostname"], node["id"]}
        if node["state"] != "ready" and (names is None or own_names & set(names)):
            found.append(f"node {called} is {node['state']}")
        if managers and node["role"] == "manager" and node["reachability"] != "reachable":
            found.append(f"manager {called} is {node['reachability'] or 'not yet a manager'}")
    if names is not None:
        known = {text for node in map(node_summary, nodes) for text in (node["hostname"], node["id"])}
        found += [f"there is no node {name}" for name in names if name not in known]
    if not any(node_summary(node)["leader"] for node in nodes):
        found.append("there is no leader")
    for service in services:
        brief = service_summary(service)
        if brief["name"] in ignore_services or brief["mode"].endswith("-job"):
            continue
        state = read(service, "UpdateStatus.State") or ""
        if brief["running"] < brief["desired"]:
            found.append(f"service {brief['name']} has {brief['running']} of {brief['desired']} tasks running")
        elif state in ("updating", "rollback_started"):
            found.append(f"service {brief['name']} is being updated ({state})")
    return found


def short_by_drains(nodes, services, volumes):
    """Return the names of the services that run, and lack only slots whose volumes cannot leave a drained node."""
    drained = {node["ID"] for node in nodes if read(node, "Spec.Availability") == "drain"}
    staying = [volume for volume in volumes if volume["NodeID"] in drained and volume.get("Problem")]
    names = []
    for brief in map(service_summary, services):
        owners = {volume["NodeID"] for volume in staying if brief["name"] in volume["Services"]}
        if brief["running"] and 0 < brief["desired"] - brief["running"] <= len(owners):
            names.append(brief["name"])
    return names
