"""Chooses backups so that volumes which are saved together come back together. Pure.

A *set* is the backups of one job: a task's volumes at one instant. Those volumes are *partners*. Each is stored and
copied on its own, so the newest set may be incomplete. Partners with data of different instants are a *mix*.

The other volumes of the project are *mates*. One of them may be restored alone, but lost ones come back together.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from swarm_agent.access.borrowing import find_lender
from swarm_agent.access.ownership import Owners
from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.predicates import is_live
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backups import BackupState, JobAction, Snapshot
from swarm_agent.model.objects import Task
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import findings

ListBackups = Callable[[BackupState, Volume], Sequence[Snapshot]]


class SetChoice(NamedTuple):
    """The backup that a volume gets by default."""

    snapshot: Snapshot | None
    mix: str = ""  # why its partners cannot get data of the same instant
    note: str = ""  # why it is not the newest backup


def list_partners(view: Reader, volume: Volume) -> list[tuple[BackupState, Volume]]:
    """Return the other volumes that are backed up with this one, by the labels or else by its last backup job."""
    if (use := plans.uses(view).get(volume.name)) is not None:
        others = [records.by_name(view, name) for name in use.together if name != volume.name]
    else:
        others = [view.get(Volume, it.id) for it in view.all(BackupState) if volume.id in it.saved_with]
    own = [other for other in filter(None, others) if not _are_of_two_stacks(view, volume, other)]
    return [(state, other) for other in own if (state := view.get(BackupState, other.id))]


def _are_of_two_stacks(view: Reader, one: Volume, other: Volume) -> bool:
    """Return whether two running stacks own these volumes. Release 0.7 saved a borrowed volume with its borrower's."""
    owners = Owners(view)
    lender = find_lender(owners, owners.volume(one.name) or "", other.name)
    return bool(lender and find_lender(owners, lender, one.name))


def choose_backup(
    view: Reader, volume: Volume, list_backups: ListBackups, settled: Mapping[str, str] | None = None
) -> SetChoice:
    """Return the volume's backup of the newest complete set, or else its newest one.

    `settled` names the partners that keep their data, each with the result of `find_restored_job`. A partner without
    any backup of its files is left out, because that loss needs the user's consent anyway."""
    state, settled = view.get(BackupState, volume.id), settled or {}
    own = findings.rank_own_backups(state, volume, list_backups(state, volume)) if state is not None else []
    if not own or own[0].dump:
        return SetChoice(own[0] if own else None)
    newest, offers = own[0], {volume.name: [it.job for it in own]}
    for other_state, other in list_partners(view, volume):
        ranked = findings.rank_own_backups(other_state, other, list_backups(other_state, other))
        if settled.get(other.name) or any(not it.dump for it in ranked):
            offers[other.name] = [settled[other.name]] if other.name in settled else [it.job for it in ranked]
    job = _find_common_job(list(offers.values()))
    chosen = next((it for it in own if it.job == job), None)
    if chosen is None or chosen.order > newest.order:  # the latter would undo a restore of this volume
        names = ", ".join(name for name, jobs in offers.items() if jobs[0] != newest.job)
        return SetChoice(newest, mix=describe_mix(volume.name, newest, names))
    if chosen is newest:
        return SetChoice(newest)
    names = ", ".join(name for name, jobs in offers.items() if newest.job not in jobs)
    note = (
        f"its newer backup {newest.id[:8]} of {newest.time[:19]}Z is skipped: "
        f"{names} cannot be restored to the same instant"
    )
    return SetChoice(chosen, note=note)


def list_mates(view: Reader, volume: Volume) -> list[tuple[BackupState, Volume]]:
    """Return the other managed volumes with backups of the volume's project, without its partners."""
    uses = plans.uses(view)
    use = uses.get(volume.name)
    names = [
        name for name, it in uses.items() if use and use.stack and it.stack == use.stack and name not in use.together
    ]
    mates = filter(None, (records.by_name(view, name) for name in sorted(names)))
    return [(state, mate) for mate in mates if (state := view.get(BackupState, mate.id))]


def list_lost_mates(view: Reader, volume: Volume) -> list[tuple[BackupState, Volume]]:
    return [(state, mate) for state, mate in list_mates(view, volume) if records.data_is_lost(view, mate)]


def describe_staying_mates(view: Reader, volume: Volume) -> list[str]:
    """Return a warning about the rest of the project, if that keeps its present data."""
    state = view.get(BackupState, volume.id) or BackupState()
    followed = state.recover_from if state.recover_generation == volume.generation else ""
    mates = [(theirs, it) for theirs, it in list_mates(view, volume) if not records.data_is_lost(view, it)]
    names = ", ".join(it.name for theirs, it in mates if not followed or theirs.restored_from != followed)
    advice = "`swarm backup restore` takes the whole project to one instant"
    return [f"the project's other volumes keep their present data: {names}; {advice}"] if names else []


def choose_for_recovery(
    view: Reader, volume: Volume, list_backups: ListBackups, settled: Mapping[str, str] | None = None
) -> SetChoice:
    """Like `choose_backup`, but prefer a backup of the instant that the project's other lost volumes get too."""
    others = (*list_mates(view, volume), *list_partners(view, volume))
    lost = [(state, other) for state, other in others if records.data_is_lost(view, other)]
    return _choose_with(view, volume, list_backups, find_settled(view, volume) if settled is None else settled, lost)


def choose_after_total_loss(view: Reader, volume: Volume, list_backups: ListBackups) -> SetChoice:
    """Return what a recovery will choose once all hosts of this state are lost."""
    return _choose_with(view, volume, list_backups, {}, [*list_mates(view, volume), *list_partners(view, volume)])


def _choose_with(
    view: Reader,
    volume: Volume,
    list_backups: ListBackups,
    settled: Mapping[str, str],
    lost: Sequence[tuple[BackupState, Volume]],
) -> SetChoice:
    choice, state = choose_backup(view, volume, list_backups, settled), view.get(BackupState, volume.id)
    if state is None or choice.snapshot is None or choice.snapshot.dump or choice.mix:
        return choice
    own = findings.rank_own_backups(state, volume, list_backups(state, volume))
    offers = [[it.job for it in own]]
    for theirs, other in lost:
        ranked = findings.rank_own_backups(theirs, other, list_backups(theirs, other))
        if any(it.members and not it.dump for it in ranked):
            offers.append([it.job for it in ranked])
    is_decided = state.recover_from and state.recover_generation == volume.generation
    job = state.recover_from if is_decided else _find_common_job(offers)
    chosen = next((it for it in own if it.job == job), None)
    if chosen is None or chosen.order >= choice.snapshot.order or any(settled.values()):
        return choice
    newer = f"its newer backup {choice.snapshot.id[:8]} of {choice.snapshot.time[:19]}Z"
    return SetChoice(chosen, note=f"{newer} is skipped: the project's other lost volumes cannot get that instant")


def _find_common_job(offers: Sequence[Sequence[str]]) -> str:
    """Return the job that all volumes prefer among the common ones; "" if they differ, as after a restore of one."""
    common = set(offers[0]).intersection(*offers)
    preferred = {next((job for job in jobs if job in common), "") for jobs in offers}
    return preferred.pop() if len(preferred) == 1 else ""


def describe_mix(name: str, snapshot: Snapshot, partners: str) -> str:
    """Return the message about partners that would have data of different times."""
    backup = f"backup {snapshot.id[:8]} of {snapshot.time[:19]}Z"
    return f"{name} would get {backup}, but {partners}, which is backed up with it, would have data of another time"


def find_restored_job(view: Reader, state: BackupState, partner: Volume, volume: Volume) -> str:
    """Return the job of the backup that the partner was restored from; "" if a task of `volume` has used it since."""
    job, last = state.job, state.last
    if job is not None and job.action is JobAction.RESTORE and job.snapshot is not None and not job.to:
        return job.snapshot.job
    if last is None or last.generation != partner.generation:
        return ""
    is_renumbered = any(it.job == last.job and it.generation < last.generation for it in state.snapshots)
    claims = (claim for task in view.find(Task, volume=volume.name) if task.container_id for claim in task.claims)
    is_used = any((claim.id, claim.generation) == (partner.id, partner.generation) for claim in claims)
    return last.job if (state.restored_from == last.job or is_renumbered) and not is_used else ""


def describe_present_mix(view: Reader, state: BackupState, volume: Volume) -> str:
    """Return a sentence if the volume was restored without its partners, and has had no backup since."""
    if not (job := find_restored_job(view, state, volume, volume)):
        return ""
    apart = []
    for theirs, partner in list_partners(view, volume):
        if theirs.last and not theirs.last.dump and find_restored_job(view, theirs, partner, volume) != job:
            apart.append(partner.name)
    names = ", ".join(apart)
    return names and f"{volume.name} was restored, but {names}, which is backed up with it, has data of another time"


def find_settled(view: Reader, volume: Volume) -> dict[str, str]:
    """Return the partners that have data or are getting it, each with the result of `find_restored_job`."""
    return {
        partner.name: find_restored_job(view, state, partner, volume)
        for state, partner in list_partners(view, volume)
        if not records.data_is_lost(view, partner) or (state.job is not None and state.job.recovery)
    }


def list_active_services(view: Reader, name: str, partners: Sequence[str]) -> list[str]:
    """Return the services that use the volume with one of these partners, and that are not scaled to 0."""
    active = []
    for service in records.services_of(view, name):
        replicated = service.spec.mode.replicated
        has_tasks = any(map(is_live, view.find(Task, service_id=service.id)))
        is_stopped = replicated is not None and replicated.replicas == 0 and not has_tasks
        if not is_stopped and not records.names_of(view, service).isdisjoint(partners):
            active.append(service.spec.name)
    return active
