"""The plans of default backups: the labels that a service lacks come from the cluster's setting. Pure."""

from __future__ import annotations

import zlib
from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import CLUSTER, BackupPlan, BackupState
from swarm_agent.model.backup.default_backups import ZONE_DEFAULT, DefaultBackups
from swarm_agent.model.objects import Secret
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader
from swarm_client.rules.keep_rules import is_lowered

FIRST_HOUR, NIGHT_MINUTES = 1, 4 * 60


def find_setting(view: Reader) -> DefaultBackups | None:
    """Return the setting while default backups are on."""
    setting = view.get(DefaultBackups, DefaultBackups.ID)
    return setting if setting is not None and setting.is_on else None


def make_schedule(setting: DefaultBackups, name: str) -> str:
    """Return a minute of the night that depends only on the name, so other volumes never move it."""
    hours, minute = divmod(zlib.crc32(name.encode()) % NIGHT_MINUTES, 60)
    zone = "" if setting.zone == ZONE_DEFAULT else f"CRON_TZ={setting.zone} "
    return f"{zone}{minute} {FIRST_HOUR + hours} * * *"


def complete_labels(setting: DefaultBackups, labels: Mapping[str, str], name: str) -> dict[str, str]:
    """Return the labels of a service without a repository, with the defaults. `name` chooses the time."""
    defaults = {
        backup_labels.REPOSITORY: CLUSTER,
        backup_labels.PASSWORD: setting.password_secret,
        backup_labels.SCHEDULE: make_schedule(setting, name),
        backup_labels.KEEP: setting.keep,
    }
    return defaults | dict(labels)


def find_state(view: Reader, name: str) -> BackupState | None:
    """Return the state of a volume that has backups in the repository `cluster`."""
    states = (view.get(BackupState, volume.id) for volume in view.find(Volume, volume=name))
    return next((it for it in states if it and it.plan.repository == CLUSTER and (it.last or it.snapshots)), None)


def continue_plan(view: Reader, plan: BackupPlan, name: str, *, has_own_keep: bool) -> BackupPlan:
    """Return the plan for one volume. Backups that labels have made keep their password, which alone opens their
    repository, and their longer retention, which nobody has asked to lower."""
    plan = replace(plan, has_default_keep=not has_own_keep)
    if (state := find_state(view, name)) is None:
        return plan
    working = state.former_password or state.plan.password_secret
    if view.by_name(Secret, working) is not None:
        plan = replace(plan, password_secret=working)
    if not has_own_keep and not state.plan.has_default_keep and is_lowered(state.plan.keep, plan.keep):
        plan = replace(plan, keep=state.plan.keep, has_default_keep=False)
    return plan


def check_password(view: Reader, spec: ServiceSpec, plan: BackupPlan, name: str) -> None:
    """Raise ValueError if a service's own labels would lock a volume out of its default backups."""
    setting, state = view.get(DefaultBackups, DefaultBackups.ID), find_state(view, name)
    if setting is None or state is None or state.plan.password_secret != setting.password_secret:
        return
    own, default = (view.by_name(Secret, it) for it in (plan.password_secret, setting.password_secret))
    if plan.repository == CLUSTER and own and default and own.spec.data != default.spec.data:
        raise ValueError(
            f"volume {name} has default backups in the repository {CLUSTER}, which another password cannot open; "
            f"give {spec.name} neither {backup_labels.REPOSITORY} nor {backup_labels.PASSWORD}, or another repository"
        )
