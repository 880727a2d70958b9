"""Looks for the backups of a volume whose data is lost, in every place that could have one.

The stored list is not trusted: a restored state is older than the backups, and hosts may have other names by now. So
one listing job asks each place in turn, and a recovery chooses only among their answers. Clients see one job.
"""

from __future__ import annotations

import random
from collections.abc import Iterator

from msgspec.structs import replace

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_api import Started
from swarm_agent.model.backup.backup_messages import PartResult
from swarm_agent.model.backup.backups import (
    CLUSTER,
    BackupSearch,
    BackupState,
    Job,
    JobAction,
    JobOutcome,
    SearchPlace,
    Snapshot,
    newest_first,
)
from swarm_agent.model.errors import Conflict
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import findings, jobs, offsite, sets

MAX_OF_FOLDER = 20
"""Backups in a folder's answer among which a complete set is looked for. Every host answers for a shared folder."""


def is_running(state: BackupState) -> bool:
    return state.search is not None and state.search.is_running


def start_search(tx: Tx, volume: Volume, reader: Node, rng: random.Random) -> Started:
    """Begin a search, or join the one that runs. `reader` reads what any host can read. Raises Conflict."""
    state = jobs.require_state(tx, volume)
    search = state.search
    if search is None or not search.is_running:
        last = state.last.job if state.last is not None else ""
        places = list(_list_places(tx, state, reader))
        search = BackupSearch(id=new_id(rng), generation=volume.generation, last=last, places=places, is_running=True)
        tx.update(replace(state, search=search))
        advance_search(tx, volume, rng)
    return Started(job=search.id, volumes=[volume.name], hostname=records.hostname(tx, reader.id))


def _list_places(view: Reader, state: BackupState, reader: Node) -> Iterator[SearchPlace]:
    """Yield the places to search, the nearest first, because the first of two equal backups is restored."""
    others = sorted((it for it in view.all(Node) if it.id != reader.id and not node_is_lost(it)), key=lambda it: it.id)
    plans = [state.plan, *(it.plan for it in state.former)]
    for plan in plans:
        for node in (reader, *others) if plan.repository.startswith("/") else (reader,):
            yield SearchPlace(repository=plan.repository, node_id=node.id, hostname=records.hostname(view, node.id))
    if offsite.get_setting(view) is not None and any(plan.repository == CLUSTER for plan in plans):
        yield SearchPlace(repository=CLUSTER, offsite=True)


def advance_search(tx: Tx, volume: Volume, rng: random.Random) -> None:
    """Ask the next place unless one is being asked. After the last one, end the search. Raises HasJob."""
    while (state := tx.get(BackupState, volume.id)) is not None and state.search and state.search.is_running:
        search = state.search
        if search.job and state.job is not None and state.job.id == search.job:
            return
        place = search.next_place
        if search.generation != volume.generation:
            tx.update(_end_search(state, search, tx.now, "the volume was replaced meanwhile"))
        elif place is None:
            tx.update(_end_search(state, search, tx.now, findings.explain_incomplete_search(state, volume, search)))
        elif search.job:  # it ended without a list
            error = next((it.error for it in state.outcomes if it.job == search.job), "")
            tx.update(replace(state, search=search.answered(replace(place, error=error or "it gave no answer"))))
        else:
            try:
                job = _ask_place(tx, state, volume, place, rng)
            except jobs.HasJob:
                raise
            except Conflict as error:
                tx.update(replace(state, search=search.answered(replace(place, error=str(error)))))
            else:
                tx.update(replace(jobs.require_state(tx, volume), search=replace(search, job=job)))


def _ask_place(tx: Tx, state: BackupState, volume: Volume, place: SearchPlace, rng: random.Random) -> str:
    """Start the listing of one place. Returns its job's id. Raises Conflict."""
    former = "" if place.repository == state.plan.repository else place.repository
    if place.offsite:
        return jobs.start_offsite_listing(tx, volume, rng, former).job
    if jobs.is_lost(tx, place.node_id):
        raise Conflict(f"{place.hostname} is down")
    job = Job(
        id=new_id(rng),
        action=JobAction.LIST,
        node_id=place.node_id,
        started_at=tx.now,
        may_create=_may_be_absent(state, place),
        repository=former,
    )
    jobs.begin_job(tx, volume, job)
    return job.id


def _may_be_absent(state: BackupState, place: SearchPlace) -> bool:
    """Return whether this place may lack a repository.

    If a server or shared folder held backups, a missing repository is an error, such as a failed mount."""
    last = state.last
    if last is None or last.is_from_elsewhere or place.repository != state.plan.repository:
        return True
    return place.repository == CLUSTER or (place.repository.startswith("/") and last.hostname != "")


def is_asking(state: BackupState, job: Job) -> bool:
    return state.search is not None and state.search.job == job.id


def record_answer(
    view: Reader, state: BackupState, volume: Volume, job: Job, listed: list[Snapshot], result: PartResult
) -> BackupState:
    """Return the state with the list of the place that this job has asked.

    The result's texts must have been checked."""
    search = state.search
    if search is None or not is_asking(state, job) or (place := search.next_place) is None:
        return state
    disk = (place.hostname if result.on_host else "") if place.is_folder else None
    found = findings.select_backups_to_store(state, volume, listed)
    if sets.list_partners(view, volume) or any(it.members for it in listed):
        found = newest_first({*found, *(listed[:MAX_OF_FOLDER] if place.is_folder else listed)})
    found = [replace(it, hostname=disk, offsite=place.offsite, repository=job.repository) for it in found]
    search = search.answered(replace(place, snapshots=found, error=result.copy_error))
    # The repository was recreated after the state was saved, so the host has skipped the other copies.
    is_another = state.plan.repository == place.repository == CLUSTER and state.identity not in ("", result.identity)
    is_first = sum(it.repository == CLUSTER and not it.offsite for it in search.places) == 1
    if listed and is_another and is_first and not place.offsite:
        search = replace(search, places=[*search.places, place])
    return replace(state, search=search)


def _end_search(state: BackupState, search: BackupSearch, now: str, error: str) -> BackupState:
    outcome = JobOutcome(job=search.id, action=JobAction.LIST, ended_at=now, error=error)
    outcomes = [outcome, *state.outcomes][: jobs.OUTCOMES]
    return replace(state, search=replace(search, job="", is_running=False), outcomes=outcomes)


def describe_job(state: BackupState) -> Job | None:
    """Return the volume's job as clients see it: a search is one listing, from its first place to its last."""
    search = state.search
    if search is None or not search.is_running:
        return state.job
    step = f"asking {place.text}" if (place := search.next_place) else ""
    node_id = state.job.node_id if state.job is not None else ""
    return Job(id=search.id, action=JobAction.LIST, node_id=node_id, started_at=state.updated_at, step=step)
