"""A stack's backups, and a restore with the planner and the checks of `swarm backup restore`. The functions block.

A restore is confirmed by the digest of its plan, as a rollback is (rollback.py).
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.levels import require_release
from swarm_client.deploy.rollout.following import Follower
from swarm_client.operations.stack_restore import StackRestore
from swarm_client.resources import project_backups
from swarm_client.resources.backup_jobs import Jobs
from swarm_client.resources.backup_summaries import BackupList, summarize_project
from swarm_client.rules.findings import Consent
from swarm_client.rules.levels import RELEASE_OBJECTS
from swarm_client.rules.remedies import advise_commands
from swarm_client.rules.words import format_stamp

READ_WITHIN = 60  # seconds for a host to read a repository


@dataclass(frozen=True)
class BackupPage:
    """`steps`: what a running backup does with each volume. `unread`: the volumes that may have further backups."""

    listed: BackupList
    has_data: bool
    steps: dict[str, str]
    unread: list[str]


@dataclass(frozen=True)
class RestorePlan:
    """What the confirmation shows."""

    plan: list[str]
    warnings: list[str]
    digest: str


def list_backups(client: Client, stack: str, refresh: bool) -> BackupPage:
    """Return the backups. With `refresh`, the hosts first read the unread repositories. Raises ClientError."""
    with advise_commands():
        if refresh:
            project_backups.refresh_backups(Jobs(client, READ_WITHIN), stack)
        found = project_backups.read_backups(client, stack)
    volumes = found["Volumes"]
    steps = {volume["Name"]: volume["Step"] for volume in volumes if volume["Step"]}
    return BackupPage(summarize_project(found), bool(volumes), steps, [it["Name"] for it in volumes if it["IsUnread"]])


def restore_backup(client: Client, stack: str, backup_id: str, user: str, digest: str | None) -> RestorePlan:
    """Plan a restore, and submit it if the user has confirmed a `digest`. Raises ClientError."""
    follower = Follower(client, stack, user=user)
    with advise_commands():
        require_release(client, RELEASE_OBJECTS, "a restore")
        restore = StackRestore(follower, backup_id, Consent())
        plan, backup = restore.plan(), restore.backup
        lasting = [line for line in plan if format_stamp(backup["Time"]) not in line]  # its age grows meanwhile
        # Each restore raises the generations, so a confirmation counts once.
        generations = [volume["Generation"] for volume in project_backups.read_backups(client, stack)["Volumes"]]
        present = hashlib.sha256(repr((backup["ID"], backup["IsRestored"], generations, lasting)).encode()).hexdigest()
        if digest == present:
            restore.submit()
        elif digest is not None:
            raise ClientError(f"{stack} has changed since this plan", remedy="close this window, and restore again")
    return RestorePlan(plan, follower.outcome.warnings, present)
