"""Reads what uses the hosts' disks, frees a host's reserve, and deletes set-aside copies. All raise ClientError."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.schema import HostDisks, JudgedCopy

DISKS, COPIES = "/swarm-agent/v1/disks", "/swarm-agent/v1/set-aside"
PATIENCE = 1900  # seconds; a manager gives a host half an hour to walk or delete its files
MOVED, REPLACED, LAST_COPY = "moved", "replaced", "last-copy"


class PrunePlan(NamedTuple):
    """The chosen set-aside copies: those to delete, and those that must stay."""

    delete: list[JudgedCopy]
    keep: list[JudgedCopy]


def read_usage(client: Client, node: str | None = None) -> list[HostDisks]:
    """Return the disks of one host, or of all."""
    return list(_call_api(client, "GET", DISKS, node))


def release_reserve(client: Client, node: str, *, dry_run: bool = False) -> int:
    """Free the part of a host's reserve that is for repairs, and return its bytes."""
    return int(_call_api(client, "POST", f"{DISKS}/release", node, dry_run=dry_run)["Freed"])


def plan_prune(
    client: Client, node: str | None, volume: str | None, ids: Sequence[str] | None, *, last_copy: bool
) -> PrunePlan:
    """Choose the set-aside copies of a host, of a volume, or with these ids. None selects all."""
    if volume == "" or (ids is not None and not (ids and all(ids))):
        raise ClientError("the volume's name or a copy's id is empty")
    is_named = volume is not None or ids is not None
    if last_copy and not is_named:
        raise ClientError("to delete a last copy, name its volume or its id")
    may_go = {MOVED: True, REPLACED: is_named, LAST_COPY: last_copy}  # replaced data has writes that no backup has
    plan = PrunePlan([], [])
    copies: list[JudgedCopy] = _call_api(client, "GET", COPIES, node)
    for copy in copies:
        if volume in (None, copy["Volume"]) and (ids is None or copy["ID"] in ids):
            (plan.delete if may_go.get(copy["Standing"]) else plan.keep).append(copy)
    return plan


def delete_copy(client: Client, copy: JudgedCopy) -> None:
    """Delete a copy of a plan. The manager refuses one that has become the last copy since."""
    _call_api(client, "DELETE", join_path(COPIES, copy["ID"]), copy["NodeID"], last_copy=copy["Standing"] == LAST_COPY)


def _call_api(client: Client, method: str, path: str, node: str | None, **query: object) -> Any:
    if node == "":
        raise ClientError("the host's name is empty")
    return client.with_timeout(max(client.timeout, PATIENCE)).call(method, path, {"node": node, **query})
