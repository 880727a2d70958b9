"""Adopts a volume's data, and waits for what follows a change: the move, the arrival, the tasks, or the removal."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from ..api.answers import parse_answer
from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.polling import FOREVER, PATIENCE, Tell, ignore, poll, read_patiently, retry_request
from ..api.schema import Backups, VolumeInfo
from ..rules.remedies import advise_verb
from ..rules.words import format_age
from . import volumes
from .backup_jobs import START_WITHIN
from .cluster import set_labels
from .volumes import make_volume_path

POLL = 0.3  # seconds
PROBLEM_FOR = 120.0  # seconds; a new owner reports a problem until the old container has stopped
QUIET_FOR = 5.0  # seconds before the wait for a task shows its reason
REJECTED_FOR = 15.0  # seconds in which a host of an earlier release may try again
STARTING, BLOCKED, FAILED = "starting", "blocked", "failed"


@dataclass(frozen=True)
class Move:
    """`source` and `target` are hostnames. A move that ended without an `error` succeeded."""

    id: str
    source: str = ""
    target: str = ""
    phase: str = ""
    copied: int = 0
    size: int = 0
    expected_stop: float = 0.0
    error: str = ""


@dataclass(frozen=True)
class FailedArrival:
    generation: int = 0
    reason: str = ""


@dataclass(frozen=True)
class Volume:
    """The fields of a managed volume that the waiting functions need. `hostname` is its owner's."""

    name: str
    state: str
    hostname: str = ""
    generation: int = 0
    problem: str = ""
    move: Move | None = None
    last_move: Move | None = None
    failed_arrival: FailedArrival | None = None
    move_warning: str = ""
    backup_warning: str = ""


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
) -> Volume:
    """Make a node's data the volume's data. The leader refuses if the volume no longer has `generation`, so give
    it whenever the user has agreed to a plan."""
    consent = {"Force": force} if generation is None else {"Force": force, "Generation": generation}
    consent |= {"AllowMix": True} if allow_mix else {}
    return parse_answer(
        Volume, client.post(make_volume_path(name, "adopt"), {"Node": node, "Copy": copy, "Empty": empty, **consent})
    )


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


def adopt_copy(client: Client, name: str, node: str, copy: str, generation: int | None = None) -> Volume:
    """Adopt a node's new copy, or with "" its engine's volume. The leader knows it after the node's next report."""
    adopt = partial(adopt_volume, client, name, node, copy=copy, force=True, generation=generation)
    return retry_request(adopt, lambda error: error.status == 404, PATIENCE)


def start_move(client: Client, name: str, node: str) -> Volume:
    """Start a move. Without `node`, the leader chooses the target. A move to the owner changes nothing."""
    return parse_answer(Volume, client.post(make_volume_path(name, "move"), {"Node": node}))


def cancel_move(client: Client, name: str) -> Volume:
    """Abort the running move."""
    return parse_answer(Volume, client.delete(make_volume_path(name, "move")))


def start_removal(client: Client, name: str, *, keep_data: bool) -> None:
    """End a volume's management. Without `keep_data`, its hosts delete it."""
    client.delete(make_volume_path(name), keep_data=1 if keep_data else None)


def _read_route(client: Client, name: str, action: str = "") -> Any:
    """Read a route of the volume during a wait. The answer is empty once the volume is gone."""
    path, remedy = (
        make_volume_path(name, action),
        f"the operation continues in the cluster, see {advise_verb(f'volume inspect {name}')}",
    )
    return read_patiently(lambda: client.find(path), remedy) or {}


def _poll_volume(client: Client, name: str, timeout: float) -> Iterator[tuple[float, Volume | None]]:
    for waited in poll(timeout, POLL):
        found: VolumeInfo = _read_route(client, name)
        yield waited, parse_answer(Volume, found) if found else None


def follow_move(client: Client, name: str, started: Move) -> Iterator[Move]:
    """Yield a move's progress until its commit. Raises ClientError if it fails."""
    for _waited, volume in _poll_volume(client, name, FOREVER):
        if volume is None or volume.move is None or volume.move.id != started.id:
            break
        yield volume.move
    last = volume.last_move if volume is not None else None
    if last is None or last.id != started.id:
        raise ClientError(
            "the move's result is unknown, because the volume has changed again",
            remedy=f"see {advise_verb(f'volume inspect {name}')}",
        )
    if last.error:
        raise ClientError(f"the move failed, and volume {name} stays on {last.source}: {last.error}")


def await_arrival(client: Client, wanted: Volume, timeout: float = FOREVER) -> Volume:
    """Wait until the owner has installed this generation of the volume. Raises ClientError if it cannot."""
    name = wanted.name
    for waited, volume in _poll_volume(client, name, timeout):
        if volume is None:
            raise ClientError(f"volume {name} was removed")
        if volume.state == "ready" and volume.generation == wanted.generation:
            return volume
        if (failure := volume.failed_arrival) is not None and failure.generation >= wanted.generation:
            back = f"; volume {name} goes back to its former data on {volume.hostname}"
            raise ClientError(failure.reason + (back if volume.generation > failure.generation else ""))
        if volume.state in ("ready", "moving"):
            return volume
        if volume.state != "arriving" or (volume.problem and waited > PROBLEM_FOR):
            raise ClientError(volume.problem or f"volume {name} is {volume.state}")
    raise ClientError(f"volume {name} has not arrived on its new owner after {timeout:g} s")


def await_group(client: Client, volume: Volume, timeout: float = FOREVER) -> list[Volume]:
    """Wait for the other volumes of this volume's last move. Returns all volumes of that move."""
    move_id = volume.last_move.id if volume.last_move is not None else None
    listed = [parse_answer(Volume, found) for found in volumes.list_managed_volumes(client)]
    group = [it for it in listed if it.name == volume.name or (it.last_move is not None and it.last_move.id == move_id)]
    return [await_arrival(client, it, timeout) if it.state == "arriving" else it for it in group]


def await_removal(client: Client, name: str, timeout: float) -> None:
    """Wait until the hosts have removed or released the volume. Raises ClientError."""
    for _waited, volume in _poll_volume(client, name, timeout):
        if volume is None or volume.state not in ("removing", "releasing"):
            return
        obstacle = volume.problem or f"it is {volume.state}"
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
            found: Backups = _read_route(client, name, "backups")
            outlooks |= _read_outlooks(found) if "Waits" in found else _guess_outlooks(found, waited)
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


def _guess_outlooks(backups: Backups, waited: float) -> dict[str, str]:
    """Estimate the outlooks for a manager before 0.7, which reports only whether the tasks have their containers."""
    if not (unstarted := backups.get("Unstarted")):
        return {}
    return {unstarted["Reason"]: FAILED if unstarted["Rejected"] and waited > REJECTED_FOR else STARTING}


def _select_reasons(outlooks: Mapping[str, str], *wanted: str) -> list[str]:
    return [reason for reason, outlook in outlooks.items() if outlook in wanted]
