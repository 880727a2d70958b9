"""The backups and restores of playbooks and programs, which nobody confirms and which may run any number of times.

Each `swarm backup restore` discards the writes since its backup. This one leaves a project alone whose last restore
was that of the same backup, because its users have written since. All functions raise ClientError.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ..api.client import Client
from ..api.errors import ClientError
from ..api.levels import require_release
from ..api.objects import list_services
from ..deploy.rollout.following import RESTORE, Follower, plan_again_if_overtaken
from ..deploy.state import make_stack_filter
from ..deploy.stopped_specs import without_stop
from ..resources import project_backups, releases
from ..resources.backup_jobs import ID, Jobs
from ..resources.backup_summaries import Backup, BackupList, summarize_backup, summarize_project
from ..rules.findings import Consent
from ..rules.levels import RELEASE_OBJECTS
from .stack_restore import StackRestore

_WARNING = "Warning: "
_FORCE = "set force to restore it again, which discards the writes since then"


@dataclass(frozen=True)
class RestoreOptions:
    """`term`: a backup's id or a time. With `force`, the last restored backup is restored again."""

    term: str
    force: bool = False
    timeout: int = 300
    dry_run: bool = False


@dataclass(frozen=True)
class Restored:
    """What a restore has done, or in a dry run would do. `plan` is empty unless this call has planned it."""

    backup: Backup
    is_changed: bool
    plan: Sequence[str] = ()


def list_backups(follower: Follower) -> BackupList:
    """Return the project's backups. A stack without any data gets a warning, because its name may be wrong."""
    require_release(follower.client, RELEASE_OBJECTS, "a project's backup")
    found = project_backups.refresh_backups(Jobs(follower.client, tell=follower.tell), follower.stack)
    if not (found["Volumes"] or found["Unprotected"]):
        follower.outcome.warnings.append(f"stack {follower.stack} has no data; check its name")
    return summarize_project(found)


def back_up(follower: Follower, dry_run: bool = False) -> Backup | None:
    """Back up the project now, and warn about the data that the backup lacks. A dry run returns None."""
    client, stack, warnings = follower.client, follower.stack, follower.outcome.warnings
    require_release(client, RELEASE_OBJECTS, "a project's backup")
    found = project_backups.read_backups(client, stack)
    warnings += map(project_backups.describe_gap, found["Unprotected"])
    if dry_run:
        if not found["Volumes"]:  # an earlier task may deploy it
            warnings.append(f"the cluster would refuse this now: stack {stack} has no data with backups")
        return None
    created = project_backups.create_backup(Jobs(client, tell=follower.tell), stack)
    warnings += created.warnings
    return summarize_backup(created.backup)


def declare_restore(follower: Follower, options: RestoreOptions, consent: Consent) -> Restored:
    """Restore a backup unless that is done, and wait until the services run."""
    require_release(follower.client, RELEASE_OBJECTS, "a restore")
    return plan_again_if_overtaken(lambda: _restore(follower, options, consent))


def _restore(follower: Follower, options: RestoreOptions, consent: Consent) -> Restored:
    restore = StackRestore(follower, options.term, consent, options.timeout)
    backup = summarize_backup(restore.backup)
    restored = replace(backup, is_restored=True)
    if not options.dry_run and restore.join_running_release():
        return Restored(restored, is_changed=True)
    if not options.force and _is_done(follower.client, follower.stack, backup):
        _refuse_after_failure(follower.client, follower.stack, backup)
        follower.outcome.warnings.append(f"backup {backup.id[:ID]} was restored before, so nothing changes; {_FORCE}")
        return Restored(restored, is_changed=False)
    plan = restore.plan()
    follower.outcome.warnings += [line.removeprefix(_WARNING) for line in plan if line.startswith(_WARNING)]
    if options.dry_run:
        return Restored(backup, True, plan)
    restore.run()
    return Restored(restored, True, plan)


def _is_done(client: Client, stack: str, backup: Backup) -> bool:
    """Ask again, because the restore of another client may have ended during the wait for the stack's turn.

    A restore that has left the services stopped is not done, and nobody has written since."""
    listed = project_backups.read_backups(client, stack)["Backups"]
    if not any(it["ID"] == backup.id and it["IsRestored"] for it in listed):
        return False
    specs = (service["Spec"] for service in list_services(client, filters=make_stack_filter(stack)))
    return all(without_stop(spec) == spec for spec in specs)


def _refuse_after_failure(client: Client, stack: str, backup: Backup) -> None:
    """A retry must not succeed if the services have not started on the restored data."""
    for last in releases.list_releases(client, stack)[-1:]:
        if last["Purpose"] == RESTORE and last["Result"] == releases.FAILED and not last["IsUndone"]:
            cause = f"the volumes have got backup {backup.id[:ID]}, but that restore has failed: {last['Cause']}"
            raise ClientError(cause, remedy=f"repair the services, or {_FORCE}")
