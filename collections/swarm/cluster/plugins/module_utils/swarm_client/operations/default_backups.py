"""Turns default backups on and off. `swarm backup` and swarm_default_backups both call it. All raise ClientError."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from ..api.client import Client
from ..api.errors import ClientError
from ..api.schema import DefaultBackupsReport, DefaultBackupsRequest
from ..resources.saved_passwords import STATE, VOLUMES
from ..rules.remedies import Action
from ..rules.words import format_count, format_size
from . import usage

PATH = "/swarm-agent/v1/default-backups"


def read_status(client: Client) -> DefaultBackupsReport:
    report: DefaultBackupsReport = client.get(PATH)
    return report


def list_lacking(report: DefaultBackupsReport) -> list[str]:
    """Return the kinds of passwords that the cluster needs, to back up its volumes and its state."""
    return [*([] if report["PasswordSecret"] else [VOLUMES]), *([STATE] if report.get("LacksStateBackups") else [])]


def turn_on(
    client: Client,
    password: str,
    keep: str,
    zone: str,
    *,
    state_password: str = "",
    generated: Mapping[str, str] | None = None,
    first_zone: str = "",
    dry_run: bool = False,
) -> DefaultBackupsReport:
    """An empty value stays as it is. `generated` has the passwords that the user did not choose, by their kind.

    `first_zone` is the default of `zone` in a new cluster."""
    generated = generated or {}
    request = DefaultBackupsRequest(
        Password=password or generated.get(VOLUMES, ""),
        Keep=keep,
        Zone=zone,
        FirstZone=first_zone,
        StatePassword=state_password or generated.get(STATE, ""),
        StatePasswordIsGenerated=not state_password,
        DryRun=dry_run,
    )
    report: DefaultBackupsReport = client.post(PATH, request)
    if state_password and not dry_run and report.get("LacksStateBackups", True):
        raise ClientError("the managers are too old to take the state's password", remedy=f"run {Action.UPGRADE()}")
    return report


def is_turned_off(report: DefaultBackupsReport) -> bool:
    """Return whether the cluster has stored the decision against default backups."""
    return not report["IsOn"] and not report.get("IsUndecided")


def turn_off(client: Client) -> None:
    client.delete(PATH)


def describe_space(client: Client, report: DefaultBackupsReport) -> tuple[list[str], list[str]]:
    """Return lines about the disk space that the backups need, and a warning for each host that may lack it."""
    covered, sizes = [it for it in report["Volumes"] if it["Schedule"]], defaultdict(list)
    for volume in (it for it in covered if it["Size"] >= 0):
        sizes[volume["Hostname"]].append(volume["Size"])
    if not covered:
        return [], []
    measured = usage.read_usage(client, [usage.HOSTS])
    total, copies = sum(map(sum, sizes.values())), min(len(measured["Hosts"]), 2)
    lines = [
        f"The first backups need up to {format_size(total * copies)} of disk space"
        f"{', because two hosts keep each' if copies > 1 else ''}. Later ones add only what has changed."
    ]
    if unmeasured := sum(it["Size"] < 0 for it in covered):
        lines.append(f"That leaves out {format_count(unmeasured, 'volume')} of unknown size.")
    warnings = []
    for host, own in sorted(sizes.items()):
        free = min((it["Limit"] - (it["Used"] or 0) for it in measured["Disks"] if it["Host"] == host), default=None)
        needs = (
            f"{host} needs up to {format_size(sum(own))} for its volumes, and {format_size(max(own))} during a backup"
        )
        lines.append(f"  {needs}; its free space is {'unknown' if free is None else format_size(free)}")
        if free is not None and free < sum(own) + max(own):
            warnings.append(f"backups may fail: {needs}, but has {format_size(free)} free")
    return lines, warnings
