"""A stack that mounts another's volume *borrows* it. Its labels must not make the leader back up or manage that volume.

`find_lender` serves the rules for all clients. The checks for access keys are stricter: they also protect the volumes
of a stack that is down, and of no stack.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import BackupPlan
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import Mount, ServiceSpec
from swarm_agent.model.volume import volume_labels
from swarm_agent.model.volume.kept_folders import is_kept
from swarm_agent.model.volume.volumes import Volume
from swarm_client.rules.folders import is_inside

from .host import Found, is_tmpfs_volume
from .ownership import Checked, Owners, VolumeNames, find_mounts
from .privileges import BY_ADMINISTRATOR, Privilege

LEAVE_OUT = f"list only the stack's own paths in {backup_labels.VOLUMES}, or remove the backup labels"


def find_lender(owners: Owners, stack: str, volume: str) -> str:
    """Return the other stack that owns the volume and still mounts it, or "". A renamed stack has no lender."""
    owner = owners.volume(volume)
    if not stack or not owner or owner == stack:
        return ""
    return owner if any(stack_in(user.labels) == owner for user in owners.find_users(volume)) else ""


def list_covered_mounts(spec: ServiceSpec, plan: BackupPlan) -> list[Mount]:
    """Return the mounts that the service's backup labels ask for."""
    mounts = volume_labels.local_mounts(spec.task_template)
    chosen = [it for it in mounts if not plan.targets or it.target in plan.targets]
    if plan.command:
        return chosen if plan.targets else [it for it in chosen if not is_kept(it)] or chosen
    inside = [it for it in mounts if any(is_inside(it.target, target) for target in plan.targets)]
    return [it for it in mounts if it in chosen or (is_kept(it) and it in inside)]


def check_backups(subject: Checked, _text: str) -> Found:
    """Yield a privilege for each borrowed volume that would be backed up. A stack may back up a volume of no stack if
    it is the only writer, as after an import."""
    plan = backup_labels.plan_of(subject.service.labels)
    mounts = list_covered_mounts(subject.service, plan) if plan is not None else []
    for mount, name, owner in _find_foreign(subject, mounts):
        other_mounts = [it for user in _find_other_users(subject, name) for it in find_mounts(user, name)]
        if owner or mount.read_only or not all(it.read_only for it in other_mounts):
            cause = f"volume {mount.source} is borrowed, and only its owner backs it up; {LEAVE_OUT}"
            yield Privilege(BY_ADMINISTRATOR, f"the backups of {mount.source}", cause, name, owner)


def check_management(subject: Checked, _text: str) -> Found:
    """Yield a privilege for each borrowed volume that would get a record, which binds all its users to one host."""
    spec, owners = subject.service, subject.owners
    mounts = volume_labels.local_mounts(spec.task_template) if volume_labels.is_managed(spec.labels) else []
    for mount, name, owner in _find_foreign(subject, mounts):
        if owners.reader.find(Volume, volume=name) or owners.has_driver(name):
            continue
        users = _find_other_users(subject, name)
        if (owner or users) and not any(volume_labels.is_managed(user.labels) for user in users):
            remedy = f"set the label {volume_labels.LABEL} to {volume_labels.LOCAL}"
            cause = f"volume {mount.source} is borrowed, and only its owner can make it a managed volume; {remedy}"
            yield Privilege(BY_ADMINISTRATOR, f"the management of {mount.source}", cause, name, owner)


def is_own_tmpfs(subject: Checked, mount: Mount) -> bool:
    """Return whether the mount defines a volume of the stack as a tmpfs. A host that lacks a borrowed volume would
    create it with the borrower's options, and its owner would then write to memory there."""
    return is_tmpfs_volume(mount) and not (mount.source and any(_find_foreign(subject, [mount])))


def _find_foreign(subject: Checked, mounts: Iterable[Mount]) -> Iterator[tuple[Mount, str, str]]:
    """Yield the mount, the name and the stack of each volume that is not, and will not be, the subject's stack's."""
    owners = subject.owners
    for mount in mounts:
        for name in sorted(owners.expand_names(VolumeNames.of(mount, subject.name))):
            owner = owners.volume(name)
            if owner is None:
                owner = owners.free_name(name, subject.stack)
            if owner != subject.stack:
                yield mount, name, owner


def _find_other_users(subject: Checked, volume: str) -> list[ServiceSpec]:
    return [user for user in subject.owners.find_users(volume) if stack_in(user.labels) != subject.stack]
