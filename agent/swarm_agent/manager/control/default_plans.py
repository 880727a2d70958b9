"""The plans of default backups: the labels that a service lacks come from the cluster's setting. Pure."""

from __future__ import annotations

import re
import zlib
from collections.abc import Mapping
from functools import cached_property

from msgspec.structs import replace

from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import CLUSTER, BackupPlan, BackupState, identify_folder
from swarm_agent.model.backup.default_backups import ZONE_DEFAULT, DefaultBackups
from swarm_agent.model.objects import Secret, Service
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader
from swarm_client.rules.keep_rules import is_lowered

FIRST_HOUR, NIGHT_MINUTES = 1, 4 * 60
_DAILY = re.compile(r"(CRON_TZ=\S+\s+)?(\d+\s+\d+(\s+\*){3}|@daily|@midnight)")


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


class Defaults:
    """The default plans for one state of the store. `setting` is None while default backups are off."""

    def __init__(self, view: Reader, setting: DefaultBackups | None) -> None:
        self._view, self._setting = view, setting

    @cached_property
    def _daily_schedules(self) -> dict[str, str]:
        """A daily schedule that the labels of each stack have."""
        found: dict[str, str] = {}
        for service in sorted(self._view.all(Service), key=lambda it: it.spec.name):
            schedule = service.spec.labels.get(backup_labels.SCHEDULE, "").strip()
            if _DAILY.fullmatch(schedule):
                found.setdefault(stack_in(service.spec.labels), schedule)
        return found

    def _choose_schedule(self, setting: DefaultBackups, service: Service, slot: int) -> str:
        """All volumes of a stack get the same time, so that one backup saves them all."""
        if stack := stack_in(service.spec.labels):
            return self._daily_schedules.get(stack) or make_schedule(setting, stack)
        return make_schedule(setting, f"{service.spec.name}.{slot}")

    def make_plan(self, service: Service, labels: Mapping[str, str], slot: int = 1) -> BackupPlan | None:
        """Return the default plan of a service with these labels; None if they ask for none."""
        if self._setting is None or backup_labels.names_repository(labels) or backup_labels.declines_default(labels):
            return None
        timed = {backup_labels.SCHEDULE: self._choose_schedule(self._setting, service, slot)} | dict(labels)
        return backup_labels.plan_of(complete_labels(self._setting, timed, ""))

    def add_schedule(self, plan: BackupPlan, service: Service) -> BackupPlan:
        """Return the plan of a service with its own repository. That label alone does not end its nightly backups."""
        labels = service.spec.labels
        if self._setting is None or backup_labels.SCHEDULE in labels or backup_labels.declines_default(labels):
            return plan
        return replace(plan, schedule=self._choose_schedule(self._setting, service, 1))


def find_state(view: Reader, name: str) -> BackupState | None:
    """Return the state of a volume that has backups in the repository `cluster`."""
    ids = [volume.id for volume in view.find(Volume, volume=name)] or [identify_folder(name)]
    states = (view.get(BackupState, id_) for id_ in ids)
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
