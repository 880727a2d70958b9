"""Plans and runs the restore of a volume, also together with the volumes that are saved with it (its partners)."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ClientError
from ..api.polling import ignore
from ..api.schema import Backups
from ..resources import backup_lists, volumes
from ..resources.backup_jobs import JobFailed, Jobs, RestorePlan, Started


def plan_restore(jobs: Jobs, name: str, request: Json) -> RestorePlan:
    """Return what the restore would do. Raises ClientError if a service would run on data of different times."""
    is_alone = request.get("To") or request.get("AllowMix")
    partners = () if is_alone else volumes.read_backups(jobs.client, name).get("Partners", ())
    _refresh_partners(jobs, partners, request)
    plan = jobs.plan_restore(name, {**request, "Snapshot": _resolve_term(jobs, name, partners, request["Snapshot"])})
    if plan.mix:
        raise ClientError(plan.mix)
    return plan


def _resolve_term(jobs: Jobs, name: str, partners: Sequence[str], term: str) -> str:
    """Return the id that the user's term means. A time means the last complete set up to it, if one exists."""
    if partners and backup_lists.read_time(term):
        own = backup_lists.read_list(jobs.client, name)
        theirs = [backup_lists.read_list(jobs.client, partner).by_job for partner in partners]
        complete = tuple(it for it in own.backups if all(it.json["Job"] in saved for saved in theirs if saved))
        latest = own.choose_backup(term, ignore)
        if latest not in complete:
            with contextlib.suppress(ClientError):  # without a complete set, the leader names the mix
                chosen = replace(own, snapshots=complete, elsewhere=()).choose_backup(term, ignore)
                jobs.tell(
                    f"Warning: {latest} is skipped: a volume that is backed up with {name} has no backup of that time"
                )
                return chosen.id
    return backup_lists.resolve_time(jobs, name, term)


def _refresh_partners(jobs: Jobs, partners: Sequence[str], request: Json) -> None:
    for partner in partners:
        try:
            jobs.refresh_backups(partner, request.get("Node", ""))
        except JobFailed as error:
            if request.get("Together") and not request.get("Snapshot"):
                raise
            jobs.tell(f"Warning: {error.text}")


def run_restore(jobs: Jobs, name: str, request: Json, plan: RestorePlan) -> Started:
    """Carry out a plan that the user has agreed to, and wait until all its volumes have their data."""
    generations = {partner.volumes[0]: partner.generation for partner in plan.partners}
    started = jobs.run(name, "restore", {**request, "PartnerGenerations": generations})
    for partner in started.partners:
        if error := jobs.await_outcome(partner.volumes[0], partner.job).error:
            raise JobFailed(error, partner.volumes[0])
    return started


def refuse_mix(client: Client, names: Sequence[str]) -> None:
    """Raise ClientError if one of these volumes was restored without those that are saved with it."""
    for name in names:
        backups: Backups | None = client.find(volumes.make_volume_path(name, "backups"))
        if backups and (mix := backups.get("Mix")):
            remedy = "restore all of these volumes to the same time, or run `swarm start --allow-mix`"
            raise ClientError(f"{mix}, so nothing was started", remedy=remedy)
