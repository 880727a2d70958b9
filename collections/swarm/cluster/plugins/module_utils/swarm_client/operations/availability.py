"""The guards and waits around a change of a node's availability. swarm_node and `swarm host drain` both use them."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from ..api.client import Client
from ..api.errors import ClientError
from ..api.levels import read_feature_level
from ..api.objects import list_services, list_tasks
from ..api.parts import hostname_of, node_state_of, runs_as_job
from ..api.polling import Tell, ignore
from ..api.reading import Access
from ..api.schema import Absence, DataWarning, LossFinding, Node, Task
from ..deploy.data.folder_reading import describe_drain_losses
from ..deploy.data.storage import read_fixed_host
from ..resources import volumes
from ..resources.cluster import node_summary
from ..resources.kills import KillWatch
from ..resources.own_data import refresh_own_data
from ..rules import levels
from ..rules.remedies import Action
from ..rules.words import join_names
from .absence import find_lost_folders, format_cost, has_begun

COSTS = ("data", "service")
RUNNING = ("assigned", "accepted", "preparing", "ready", "starting", "running")


def list_restarting_volumes(client: Client, node: Node, wanted: str) -> list[str]:
    """Return the names of the volumes whose tasks start if the node becomes `active` or is set to `drain`."""
    if wanted == (node["Spec"].get("Availability") or "active") == "active":
        return []
    return [volume["Name"] for volume in volumes.list_owned_volumes(client, node["ID"])]


def check_drain(
    client: Client, node: Node, drop_writes: bool, accepted: Collection[str], warnings: list[str]
) -> list[str]:
    """Add to `warnings` what a drain leaves behind, and return the services that it stops with consent.

    Raises ClientError if it would stop a service, or lose data or files, without consent."""
    moving = [volume for volume in volumes.list_owned_volumes(client, node["ID"]) if volume["Services"]]
    warnings += [volume["MoveWarning"] for volume in moving if volume.get("MoveWarning")]
    left: list[DataWarning] = client.get("/swarm-agent/v1/volume-warnings", node=node["ID"])
    warnings += [it["Text"] for it in left if it.get("Backups")]
    stopped = _list_stopped_services(client) if "service" in accepted else []  # a second run finds them so
    is_ready, is_rebooting = node["Status"]["State"] == "ready", has_begun(node_summary(node))
    if node["Spec"].get("Availability") == "drain" or not (is_ready or is_rebooting):  # its tasks have left
        return stopped
    costs = [*_find_data_at_rest(client, refresh_own_data(client, node)), *_predict_costs(client, node, left)]
    costs += find_lost_folders(client, node["ID"]) if is_ready else []
    losses = describe_drain_losses(client, node["ID"]) if is_ready else []
    refusal = _explain_costs(hostname_of(node) or node["ID"], costs, accepted)
    if losses and not drop_writes:
        refusal += [*losses, f"To drain without them, {Action.DROP_WRITES()}."]
    if refusal:
        raise ClientError("\n".join(refusal))
    warnings += [cost["Text"] for cost in costs] + losses
    return sorted({*stopped, *(cost["Name"] for cost in costs if cost["Kind"] == "service")})


def _find_data_at_rest(client: Client, stopped: list[tuple[Task, list[str]]]) -> Iterator[LossFinding]:
    """Yield the data in stopped containers, whose services would later start on another host."""
    specs = {service["ID"]: service["Spec"] for service in list_services(client)} if stopped else {}
    for task, paths in stopped:
        if task.get("Slot") and (spec := specs.get(task["ServiceID"])) and not read_fixed_host(spec):
            name, remedy = spec["Name"], "start it, save the data with `swarm cp`, and mount a volume for it"
            text = f"{name} would start on another host without {join_names(paths)}, which only its container has"
            yield {"Kind": "data", "Name": name, "Severity": "bad", "Text": text, "Remedy": remedy}


def _list_stopped_services(client: Client) -> list[str]:
    statuses = {it["Spec"]["Name"]: it.get("ServiceStatus") or {} for it in list_services(client, status=True)}
    return [name for name, status in statuses.items() if status.get("DesiredTasks") and not status.get("RunningTasks")]


def _predict_costs(client: Client, node: Node, left: list[DataWarning]) -> Iterator[LossFinding]:
    """Yield what the leader's scheduler predicts. `swarm upgrade --drain` meets leaders that cannot predict a drain, so
    the pinned services and the unmanaged volumes count there."""
    if read_feature_level(client) >= levels.SAFE_DEFAULTS:
        answer: Absence = client.get(f"/swarm-agent/v1/absences/{node['ID']}", drain=1)
        yield from answer["Findings"]
        return
    tasks = list_tasks(client, filters={"node": {node["ID"]: True}})
    running = {task.get("ServiceID") for task in tasks if task["Status"]["State"] == "running"}
    specs = [it["Spec"] for it in list_services(client) if it["ID"] in running and not runs_as_job(it["Spec"])]
    pinned = [spec["Name"] for spec in specs if read_fixed_host(spec)]
    for name in pinned:
        text = f"{name} stops, because it can run only on {hostname_of(node)}"
        yield {"Kind": "service", "Name": name, "Severity": "bad", "Text": text, "Remedy": ""}
    for warning in left:
        if not (warning.get("Backups") or warning.get("Folder") or warning["Service"] in pinned):
            yield {"Kind": "data", "Name": warning["Service"], "Severity": "bad", "Text": warning["Text"], "Remedy": ""}


def _explain_costs(host: str, costs: list[LossFinding], accepted: Collection[str]) -> list[str]:
    """Return the lines of a refusal; none if the user has accepted all costs."""
    refused = [cost for cost in costs if cost["Severity"] == "bad" and cost["Kind"] not in accepted]
    if not refused:
        return []
    kinds = ",".join(sorted({*accepted, *(cost["Kind"] for cost in refused)}))
    heading = f"A drain of {host} has effects that you have not accepted:"
    return [heading, *map(format_cost, refused), f"To accept that, {Action.ACCEPT_DRAIN(kinds)}."]


def await_drain(access: Access, node: Node, name: str, note: Tell = ignore) -> list[str]:
    """Wait until the node's tasks have ended and its volumes have moved. Returns a warning for each volume that stays,
    and for each service whose task was killed. `note` gets what is left, again and again. Raises ClientError."""
    client, kills = access.client, KillWatch(access.client)

    def check_drained() -> tuple[bool, list[str]]:
        tasks = list_tasks(client, filters={"node": {node["ID"]: True}})
        services = {item["ID"]: item["Spec"]["Name"] for item in list_services(client)}
        left, owned = _list_running_tasks(tasks, services), volumes.list_owned_volumes(client, node["ID"])
        note(join_names([f"volume {volume['Name']}" for volume in owned if volumes.is_leaving(volume)] or left))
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
