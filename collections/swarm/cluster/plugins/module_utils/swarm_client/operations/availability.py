"""The guards and waits around a change of a node's availability. swarm_node and `swarm host drain` both use them."""

from __future__ import annotations

from ..api.client import Client
from ..api.errors import ClientError
from ..api.objects import list_services, list_tasks
from ..api.parts import hostname_of, node_state_of
from ..api.reading import Access
from ..api.schema import Node, Service, Task, VolumeInfo
from ..deploy.data.folder_reading import describe_drain_losses
from ..deploy.data.storage import read_fixed_host
from ..resources import volumes
from ..resources.kills import KillWatch
from ..rules.remedies import Action

RUNNING = ("assigned", "accepted", "preparing", "ready", "starting", "running")


def list_restarting_volumes(client: Client, node: Node, wanted: str) -> list[str]:
    """Return the names of the volumes whose tasks start if the node becomes `active` or is set to `drain`."""
    if wanted == (node["Spec"].get("Availability") or "active") == "active":
        return []
    return [volume["Name"] for volume in volumes.list_owned_volumes(client, node["ID"])]


def check_drain(client: Client, node: Node, drop_writes: bool, warnings: list[str]) -> None:
    """Add to `warnings` what a drain leaves behind. Raises ClientError if it would drop files without consent."""
    moving = [volume for volume in volumes.list_owned_volumes(client, node["ID"]) if volume["Services"]]
    warnings += [volume["MoveWarning"] for volume in moving if volume.get("MoveWarning")]
    warnings += list_pinned_guests(moving, list_services(client)) if moving else []
    warnings += volumes.list_drain_warnings(client, node["ID"])
    if node["Spec"].get("Availability") == "drain" or node["Status"]["State"] != "ready":
        return
    losses = describe_drain_losses(client, node["ID"])
    if losses and not drop_writes:
        advice = f"To drain without them, {Action.DROP_WRITES()}."
        raise ClientError("\n".join([*losses, advice]))
    warnings += losses


def list_pinned_guests(moving: list[VolumeInfo], services: list[Service]) -> list[str]:
    """Return a warning for each service that has a fixed host, while other users of its volume can move."""
    hosts = {service["Spec"]["Name"]: read_fixed_host(service["Spec"]) for service in services}
    return [
        f"{name} is pinned to {hosts[name]}, so it cannot follow volume {volume['Name']}. Deploy its stack again "
        f"after the move, or remove its constraint."
        for volume in moving
        if not all(map(hosts.get, volume["Services"]))
        for name in filter(hosts.get, volume["Services"])
    ]


def await_drain(access: Access, node: Node, name: str) -> list[str]:
    """Wait until the node's tasks have ended and its volumes have moved. Returns a warning for each volume that stays,
    and for each service whose task was killed. Raises ClientError."""
    client, kills = access.client, KillWatch(access.client)

    def check_drained() -> tuple[bool, list[str]]:
        tasks = list_tasks(client, filters={"node": {node["ID"]: True}})
        services = {item["ID"]: item["Spec"]["Name"] for item in list_services(client)}
        left, owned = _list_running_tasks(tasks, services), volumes.list_owned_volumes(client, node["ID"])
        return not left and not any(map(volumes.is_leaving, owned)), [*left, *map(volumes.describe_volume_state, owned)]

    if node_state_of(node) != "down":
        access.wait_until(check_drained, f"{name} is not drained")
    warnings = kills.list_warnings(host=hostname_of(node) or node["ID"][:12])
    staying = volumes.list_owned_volumes(client, node["ID"])
    return warnings + [f"data stays on {it['Hostname']}: {volumes.describe_volume_state(it)}" for it in staying]


def _list_running_tasks(tasks: list[Task], services: dict[str, str]) -> list[str]:
    left = [(task.get("ServiceID", ""), task) for task in tasks if task["Status"]["State"] in RUNNING]
    return [
        f"{services.get(owner, owner or 'container')}.{task.get('Slot', task['ID'])} {task['Status']['State']}"
        for owner, task in left
    ]
