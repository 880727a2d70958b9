"""Runs the Compose project again after a failed move. A deployment can continue from between any two steps.

Some services may have served clients before another one failed. Their writes to Compose's own volumes are in place.
New files in a copy are added to its original. A copy with other changes stays, and the user is told.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from ...api.client import Client
from ...api.errors import ClientError
from ...api.reading import Access
from ...resources import survey, volume_changes, volumes
from ...resources.service import Services
from ..deployed import plan_down, read_deployed
from ..desired import Desired, Options
from ..rollout.following import REMOVE, Follower, Order
from .host import ComposeHost
from .lock import Lock
from .mounts import DataPlan
from .record import Record, RecordStore


def undo_move(
    client: Client, desired: Desired, options: Options, host: ComposeHost, data: DataPlan, lock: Lock
) -> list[str]:
    """Undo the move, and return the lines that say how that has ended."""
    records, lines = RecordStore(client, desired.name), []
    try:
        lock.confirm()
        if (record := records.read()) is None:
            return ["The Compose project was not stopped."]
        if record.is_copied:
            _require_data_at_home(client, data, record)
            _remove_stack(client, desired.name, options, lock)
            kept = dict(_return_files(desired, host, data))
            lines += ["The stack was removed. What it wrote to named volumes stays, also a migration.", *kept.values()]
            record = replace(record, is_copied=False, disposable=[it for it in record.disposable if it not in kept])
            lock.confirm()
            records.write(record)
        host.restart_project(record)
    except ClientError as error:
        advice = "Run the command again, or go back as docs/how-to/from-compose.md shows."
        return [*lines, f"The Compose project does NOT run again: {error.reason}. {advice}"]
    try:
        _give_up_volumes(client, record, options.timeout)
        records.delete()
    except ClientError as error:
        lines.append(f"Some volumes of the move are left: {error.reason}.")
    return [*lines, "The Compose project runs as before."]


def _require_data_at_home(client: Client, data: DataPlan, record: Record) -> None:
    for volume in volumes.list_managed_volumes(client):
        if volume["Name"] in {*data.copies, *data.in_place} and (volume["NodeID"] != record.node or volume.get("Move")):
            raise ClientError(f"volume {volume['Name']} has moved to another host")


def _remove_stack(client: Client, stack: str, options: Options, lock: Lock) -> None:
    follower = Follower(client, stack)
    follower.await_turn(options.timeout)
    lock.confirm()
    state = read_deployed(Access(client, False, options.timeout), stack)
    follower.carry_out(Order(REMOVE, state, plan_down(state, []), {"Timeout": options.timeout}), Services(client))
    survey.await_release(client, stack)


def _return_files(desired: Desired, host: ComposeHost, data: DataPlan) -> Iterator[tuple[str, str]]:
    """Add the stack's new files to the originals. Yield each volume that may have more, with a line for the user."""
    listings = {it["volume"]: it["listing"] for it in desired.folders}
    for volume, source in data.copies.items():
        advice = f"They stay in the volume; get them with `swarm volume export {volume} FOLDER`."
        try:
            if host.call_original("return", volume, source, listings.get(volume, {}))["Changed"]:
                yield volume, f"{source} LACKS the changes that the stack has made in volume {volume}. {advice}"
        except ClientError as error:
            yield volume, f"{source} may lack the stack's changes in volume {volume}: {error.reason}. {advice}"


def _give_up_volumes(client: Client, record: Record, timeout: float) -> None:
    """Delete the copies, which are outdated from now on, and release Compose's own volumes."""
    managed = {it["Name"] for it in volumes.list_managed_volumes(client)}
    names = sorted(managed & {*record.disposable, *record.adopted})
    for name in names:
        client.delete(volumes.make_volume_path(name), keep_data=1 if name in record.adopted else None)
    for name in names:
        volume_changes.await_removal(client, name, timeout)
