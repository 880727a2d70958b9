"""Reads and summarizes the cluster's nodes, services and tasks, and changes its labels."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.parts import labels_of
from ..api.reading import ATTEMPTS
from ..rules.remedies import Action
from .patch import read


def node_summary(node):
    """Summarize a node in the format that modules return."""
    manager = node.get("ManagerStatus") or {}
    return {
        "id": node["ID"],
        "hostname": read(node, "Description.Hostname") or "",
        "address": read(node, "Status.Addr") or "",
        "role": read(node, "Spec.Role") or "worker",
        "availability": read(node, "Spec.Availability") or "active",
        "state": read(node, "Status.State") or "unknown",
        "leader": bool(manager.get("Leader")),
        "reachability": manager.get("Reachability", ""),
        "labels": read(node, "Spec.Labels") or {},
        "engine": read(node, "Description.Engine.EngineVersion") or "",
        "message": read(node, "Status.Message") or "",
        "agent": read(node, "Description.Agent.Version") or "",
        "feature_level": read(node, "Description.Agent.FeatureLevel") or 0,
        "reboot": (read(node, "Description.Engine.Labels") or {}).get("swarm.agent.reboot", ""),
    }


def manager_addrs(swarm: dict) -> list[str]:
    """The managers' addresses as the host last heard them. `swarm` is the Swarm section of /info."""
    return sorted(peer["Addr"] for peer in swarm.get("RemoteManagers") or [])


def find_node(nodes, name):
    """Return the node with this id or hostname, or None.

    A rebuilt host leaves behind a down node with the same hostname, so a node that is not down takes precedence. Raises
    ClientError if the name is still ambiguous.
    """
    for node in nodes:
        if node["ID"] == name:
            return node
    named = [node for node in nodes if read(node, "Description.Hostname") == name]
    living = [node for node in named if read(node, "Status.State") != "down"]
    if len(living) == 1 or len(named) == 1:
        return (living or named)[0]
    if named:
        listed = ", ".join(f"{node['ID']} ({read(node, 'Status.State')})" for node in named)
        raise ClientError(f"{len(named)} nodes have the hostname {name}: {listed}. Specify the node by its id.")
    return None


def _is_down(node: dict) -> bool:
    return read(node, "Status.State") == "down"


def former_nodes(nodes: list[dict], node: dict) -> list[dict]:
    """The nodes that are down and have the hostname of this one, which is not."""
    name = read(node, "Description.Hostname")
    return [
        it for it in nodes if name and _is_down(it) and not _is_down(node) and read(it, "Description.Hostname") == name
    ]


def node_to_remove(nodes: list[dict], name: str) -> dict | None:
    """Like `find_node`, but a removal never chooses between the nodes of a reinstalled host. Raises ClientError."""
    found = find_node(nodes, name)
    if found and found["ID"] != name and (former := former_nodes(nodes, found)):
        lost = " and ".join(it["ID"] for it in former)
        raise ClientError(
            f"{name} is the hostname of {found['ID']}, which runs, and of {lost}, which is down. Give the id."
        )
    return found


def namesake_warnings(summaries: list[dict]) -> list[str]:
    """A sentence for each node that is down while another one runs under its hostname or at its address."""
    living = [node for node in summaries if node["state"] != "down"]
    found = []
    for node in (it for it in summaries if it["state"] == "down"):
        if any(it[key] == node[key] != "" for it in living for key in ("hostname", "address")):
            vote = " It counts as a manager that has failed." if node["role"] == "manager" else ""
            found.append(
                f"{node['hostname']} has joined as a new node, and its former node {node['id']} is still listed.{vote} "
                f"Recover its volumes and remove it with {Action.REPLACE_HOST(node['hostname'])}"
            )
    return found


def named_node(nodes, name, hosts):
    """Resolve an inventory name, hostname or node id to a node.

    `nodes` come from the API. `hosts` maps each inventory name to the host's addresses and, if it reported one, its
    node_id. Returns the node's id and hostname, and the inventory name; each is empty if there is no match.
    `former` has the ids of other nodes that are down and that the name also stands for. Raises ClientError if the name
    is ambiguous.
    """
    if name in hosts:
        told, addresses = hosts[name].get("node_id"), hosts[name].get("addresses") or []
        placed = [node for node in nodes if read(node, "Status.Addr") in addresses]
        found = next((node for node in nodes if told and node["ID"] == told), None)
        # A host that has another id is not the node that runs under its name.
        found = found or find_node([node for node in nodes if _is_down(node) or not told], name)
        if found is None and not told and len(placed) == 1:
            found = placed[0]
        host, others = name, [*placed, *(node for node in nodes if read(node, "Description.Hostname") == name)]
    else:
        found, others = find_node(nodes, name), []
        host = next((host for host, about in hosts.items() if found and about.get("node_id") == found["ID"]), "")
    if found is None:
        return {"id": "", "hostname": "", "host": host, "former": []}
    is_certain = found["ID"] == name or _is_down(found)
    former = [] if is_certain else {it["ID"] for it in (*former_nodes(nodes, found), *others) if _is_down(it)}
    return {"id": found["ID"], "hostname": node_summary(found)["hostname"], "host": host, "former": sorted(former)}


def service_summary(service):
    """Summarize a service in the format that modules return."""
    spec = service["Spec"]
    mode = next(iter(spec.get("Mode") or {"Replicated": {}}))
    status = service.get("ServiceStatus") or {}
    ports = [
        f"{port.get('PublishedPort', 0)}->{port.get('TargetPort', 0)}/{port.get('Protocol', 'tcp')}"
        for port in read(service, "Endpoint.Ports") or []
    ]
    return {
        "id": service["ID"],
        "name": spec.get("Name", ""),
        "mode": {"ReplicatedJob": "replicated-job", "GlobalJob": "global-job"}.get(mode, mode.lower()),
        "running": status.get("RunningTasks", 0),
        "desired": status.get("DesiredTasks", 0),
        "image": read(spec, "TaskTemplate.ContainerSpec.Image") or "",
        "ports": ports,
    }


def task_summary(task, services, nodes):
    """Summarize a task in the format that modules return. `services` and `nodes` map ids to names."""
    service = services.get(task.get("ServiceID"), task.get("ServiceID") or "")
    node = nodes.get(task.get("NodeID"), task.get("NodeID") or "")
    status = task.get("Status") or {}
    return {
        "id": task["ID"],
        "name": f"{service}.{task.get('Slot') or task.get('NodeID') or task['ID']}",
        "service": service,
        "node": node,
        "image": read(task, "Spec.ContainerSpec.Image") or "",
        "state": status.get("State", ""),
        "desired": task.get("DesiredState", ""),
        "error": status.get("Err", ""),
        "message": status.get("Message", ""),
    }


def read_membership(client: Client) -> dict[str, Any]:
    """Return the Swarm section of /info: what the host knows of itself and of its cluster."""
    return client.get("/info").get("Swarm") or {}


def read_hostnames(client: Client) -> dict[str, str]:
    """Return the nodes' hostnames by id."""
    return {node["ID"]: read(node, "Description.Hostname") or "" for node in client.get("/nodes")}


def count_running_tasks(client: Client, services: list[dict[str, Any]]) -> list[int]:
    """Return how many tasks of each service run. The API's number includes those of a host that is down."""
    down = {node["ID"]: True for node in client.get("/nodes") if _is_down(node)}
    tasks = client.get("/tasks", filters={"node": down}) if down else []
    lost = Counter(task.get("ServiceID") for task in tasks if task["Status"]["State"] == "running")
    return [max(it.get("ServiceStatus", {}).get("RunningTasks", 0) - lost[it.get("ID")], 0) for it in services]


def update_spec(client: Client, path: str, change: Callable[[dict[str, Any]], dict[str, Any]]) -> bool:
    """Change the spec of the cluster, a node or a service, and retry after a conflict. Returns whether it differed."""
    for attempts_left in reversed(range(ATTEMPTS)):
        found = client.get(path)
        if (wanted := change(found["Spec"])) == found["Spec"]:
            break
        try:
            client.post(f"{path}/update", wanted, version=found["Version"]["Index"])
        except ApiError as error:
            if not error.conflict or not attempts_left:
                raise
        else:
            return True
    return False


def read_labels(client: Client) -> dict[str, str]:
    """Return the labels of the cluster, which hold its settings."""
    return labels_of(client.get("/swarm"))


def set_labels(client: Client, values: Mapping[str, str], path: str = "/swarm") -> None:
    """Set labels of the cluster or a node, and remove those whose value is empty. Other labels stay."""

    def change(spec: dict[str, Any]) -> dict[str, Any]:
        others = {name: text for name, text in (spec.get("Labels") or {}).items() if name not in values}
        return {**spec, "Labels": others | {name: text for name, text in values.items() if text}}

    update_spec(client, path, change)
