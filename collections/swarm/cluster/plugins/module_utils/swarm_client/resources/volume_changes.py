"""Adopts a volume's data, and waits for what follows a change: the move, the arrival, the tasks, or the removal."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Any, cast

from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.polling import FOREVER, PATIENCE, Tell, ignore, poll, read_patiently, retry_request
from ..api.schema import Backups, MoveInfo, VolumeInfo
from ..rules.remedies import advise_verb
from ..rules.words import format_age
from . import volumes
from .backup_jobs import START_WITHIN
from .cluster import set_labels
from .volumes import make_volume_path

POLL = 0.3  # seconds
PROBLEM_FOR = 120.0  # seconds; a new owner reports a problem until the old container has stopped
QUIET_FOR = 5.0  # seconds before the wait for a task shows its reason
STARTING, BLOCKED, FAILED = "starting", "blocked", "failed"


def adopt_volume(
    client: Client,
    name: str,
    node: str,
    *,
    copy: str = "",
    empty: bool = False,
    force: bool = False,
    generation: int | None = None,
    allow_mix: bool = False,
) -> VolumeInfo:
    """Make a node's data the volume's data. The leader refuses if the volume no longer has `generation`, so give
    it whenever the user has agreed to a plan."""
    consent = {"Force": force} if generation is None else {"Force": force, "Generation": generation}
    consent |= {"AllowMix": True} if allow_mix else {}
    request = {"Node": node, "Copy": copy, "Empty": empty, **consent}
    return cast(VolumeInfo, client.post(make_volume_path(name, "adopt"), request))


def remove_node(client: Client, node_id: str, *, abandon: bool, force: bool = False) -> None:
    """Remove a node. The consent to `abandon` its volumes holds for this removal only."""
    path = f"/nodes/{node_id}"
    if abandon:
        set_labels(client, {volumes.LABEL: volumes.ABANDON}, path)
    try:
        client.delete(path, force=1 if force else None)
    except ApiError:
        if abandon:
            set_labels(client, {volumes.LABEL: ""}, path)
        raise


def adopt_copy(client: Client, name: str, node: str, copy: str, generation: int | None = None) -> VolumeInfo:
    """Adopt a node's new copy, or with "" its engine's volume. The leader knows it after the node's next report."""
    adopt = partial(adopt_volume, client, name, node, copy=copy, force=True, generation=generation)
    return retry_request(adopt, lambda error: error.status == 404, PATIENCE)


def start_move(client: Client, name: str, node: str) -> VolumeInfo:
    """Start a move. Without `node`, the leader chooses the target. A move to the owner changes nothing."""
    return cast(VolumeInfo, client.post(make_volume_path(name, "move"), {"Node": node}))


def cancel_move(client: Client, name: str) -> VolumeInfo:
    """Abort the running move."""
    return cast(VolumeInfo, client.delete(make_volume_path(name, "move")))


def start_removal(client: Client, name: str, *, keep_data: bool) -> None:
    """End a volume's management. Without `keep_data`, its hosts delete it."""
    client.delete(make_volume_path(name), keep_data=1 if keep_data else None)


def _read_route(client: Client, name: str, action: str = "") -> Any:
    """Read a route of the volume during a wait. The answer is empty once the volume is gone."""
    path = make_volume_path(name, action)
    remedy = f"the operation continues in the cluster, see {advise_verb(f'volume inspect {name}')}"
    return read_patiently(lambda: client.find(path), remedy) or {}


def _poll_volume(client: Client, name: str, timeout: float) -> Iterator[tuple[float, VolumeInfo]]:
    for waited in poll(timeout, POLL):
        yield waited, _read_route(client, name)


def follow_move(client: Client, name: str, started: MoveInfo) -> Iterator[MoveInfo]:
    """Yield a move's progress until its commit. Raises ClientError if it fails."""
    for _waited, volume in _poll_volume(client, name, FOREVER):
        if volume.get("Move", {}).get("ID") != started["ID"]:
            break
        yield volume["Move"]
    last = volume.get("LastMove", {})
    if last.get("ID") != started["ID"]:
        remedy = f"see {advise_verb(f'volume inspect {name}')}"
        raise ClientError("the move's result is unknown, because the volume has changed again", remedy=remedy)
    if error := last.get("Error"):
        raise ClientError(f"the move failed, and volume {name} stays on {last['Source']}: {error}")


def await_arrival(client: Client, wanted: VolumeInfo, timeout: float = FOREVER) -> VolumeInfo:
    """Wait until the owner has installed this generation of the volume. Raises ClientError if it cannot."""
    name = wanted["Name"]
    for waited, volume in _poll_volume(client, name, timeout):
        if not volume:
            raise ClientError(f"volume {name} was removed")
        state, problem = volume["State"], volume.get("Problem")
        if state == "ready" and volume["Generation"] == wanted["Generation"]:
            return volume
        if (failure := volume.get("FailedArrival")) and failure["Generation"] >= wanted["Generation"]:
            back = f"; volume {name} goes back to its former data on {volume['Hostname']}"
            raise ClientError(failure["Reason"] + (back if volume["Generation"] > failure["Generation"] else ""))
        if state in ("ready", "moving"):
            return volume
        if state != "arriving" or (problem and waited > PROBLEM_FOR):
            raise ClientError(problem or f"volume {name} is {state}")
    raise ClientError(f"volume {name} has not arrived on its new owner after {timeout:g} s")


def await_group(client: Client, volume: VolumeInfo, timeout: float = FOREVER) -> list[VolumeInfo]:
    """Wait for the other volumes of this volume's last move. Returns all volumes of that move."""
    move_id, listed = volume.get("LastMove", {}).get("ID"), volumes.list_managed_volumes(client)
    group = [
        it for it in listed if it["Name"] == volume["Name"] or ("LastMove" in it and it["LastMove"]["ID"] == move_id)
    ]
    return [await_arrival(client, it, timeout) if it["State"] == "arriving" else it for it in group]


def await_removal(client: Client, name: str, timeout: float) -> None:
    """Wait until the hosts have removed or released the volume. Raises ClientError."""
    for _waited, volume in _poll_volume(client, name, timeout):
        if volume.get("State") not in ("removing", "releasing"):
            return
        obstacle = volume.get("Problem") or f"it is {volume['State']}"
    raise ClientError(f"volume {name} is not removed after {timeout:g} s: {obstacle}; the hosts keep trying")


def require_tasks(
    client: Client, names: Collection[str], done: str, timeout: float | None = None, tell: Tell = ignore
) -> list[str]:
    """Wait until the tasks of these volumes run. Returns the reasons of those that wait for a user's next command.
    Raises ClientError as soon as one fails; `done` says in that error what the operation has achieved."""
    timeout, told = START_WITHIN if timeout is None else timeout, set[str]()
    for waited in poll(timeout, POLL):
        outlooks: dict[str, str] = {}
        for name in names:
            outlooks |= _read_outlooks(_read_route(client, name, "backups"))
        if failed := _select_reasons(outlooks, FAILED):
            raise ClientError(f"{done}, but {'; '.join(failed)}")
        if not (starting := _select_reasons(outlooks, STARTING)):
            if told and not outlooks:
                tell("the tasks run")
            return list(outlooks)
        for reason in starting:
            if waited > QUIET_FOR and reason not in told:
                told.add(reason)
                tell(f"waiting: {reason}")
    raise ClientError(f"{done}, but after {format_age(timeout)} {'; '.join(starting)}")


def await_tasks(client: Client, names: Collection[str], timeout: float) -> tuple[list[str], list[str]]:
    """Wait until these volumes are in place and none of their tasks is starting, also if others fail. Returns the
    reasons of the tasks that have failed or are late, and those of the tasks that wait for a user."""
    for _waited in poll(timeout, POLL):
        outlooks = {}
        listed = volumes.list_managed_volumes(client) if names else []
        for volume in (it for it in listed if it["Name"] in names):
            if volume["State"] in volumes.PASSING and not volume.get("Problem"):
                outlooks[volumes.describe_volume_state(volume)] = STARTING
            else:
                outlooks |= _read_outlooks(_read_route(client, volume["Name"], "backups"))
        if STARTING not in outlooks.values():
            break
    return _select_reasons(outlooks, FAILED, STARTING), _select_reasons(outlooks, BLOCKED)


def _read_outlooks(backups: Backups) -> dict[str, str]:
    """Map each reason why a task does not run to its outlook."""
    return {wait["Reason"]: wait["Outlook"] for wait in backups.get("Waits", ())}


def _select_reasons(outlooks: Mapping[str, str], *wanted: str) -> list[str]:
    return [reason for reason, outlook in outlooks.items() if outlook in wanted]
