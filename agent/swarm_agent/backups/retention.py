"""Decides which backups expire. Pure.

The rules of `swarm.backup.keep` are those of `restic forget`. restic itself would take the latest time for the newest
backup. After a clock was ahead, it would keep that one and delete each new one. Here the numbers give the order.

A backup stays if any of these keeps it, so one more reason never costs a backup:

- the rules, applied to the scheduled backups alone, so that no other backup displaces one;
- the rules, applied to scheduled and manual backups together, because a user's own cron job makes manual ones;
- the grace period of recent manual and automatic backups;
- the rules, applied to the backups of the whole project alone, so that all its volumes keep the same ones.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterable, Mapping, Sequence

from swarm_agent.model.backup.backup_messages import Part
from swarm_agent.model.backup.backups import MAX_LISTED, STATE, BackupCause, Snapshot, newest_first
from swarm_agent.model.times import seconds_between
from swarm_client.rules.keep_rules import GRACE_DAYS, MAX_AUTOMATIC, MAX_MANUAL

_FORMATS = {"hourly": "%Y-%m-%d %H", "daily": "%Y-%m-%d", "weekly": "%G-%V", "monthly": "%Y-%m", "yearly": "%Y"}
_UNSCHEDULED = (BackupCause.MANUAL, BackupCause.AUTOMATIC)


def choose_expired(repositories: Sequence[tuple[Part, Sequence[Snapshot]]]) -> list[list[Snapshot]]:
    """Return the backups that a job deletes from each of its repositories.

    Backups that were saved together expire together, and an incomplete set displaces no complete one."""
    own = [(part, [it for it in listed if it.series == part.series]) for part, listed in repositories]
    complete = set.intersection(*({it.job for it in backups} for _, backups in own))
    kept: set[str] = set()
    for part, backups in own:
        kept |= _find_kept_jobs(part, backups)
        kept |= _find_kept_jobs(part, [it for it in backups if it.job in complete])
    return [newest_first(it for it in backups if it.job not in kept) for _, backups in own]


def choose_expired_early(repositories: Sequence[tuple[Part, Sequence[Snapshot]]]) -> list[list[Snapshot]]:
    """Return the backups that a job may delete before it has stored a new one.

    The newest backup may be a late one of a lost host, so the newest of the latest generation stays too."""
    own = [[it for it in listed if it.series == part.series] for part, listed in repositories]
    latest = {max(backups, key=lambda it: (it.generation, it.order)).job for backups in own if backups}
    return [[it for it in old if it.job not in latest] for old in choose_expired(repositories)] if own else []


def _find_kept_jobs(part: Part, backups: Sequence[Snapshot]) -> set[str]:
    if not part.plan.keep and part.name != STATE:  # its keys may not delete; the state has too many automatic backups
        return {it.job for it in backups}
    has_schedule, has_grace = bool(part.plan.schedule), not part.job.expire_now
    if has_schedule and part.job.before and len(backups) < MAX_LISTED // 2:  # a release waits for this job
        return {it.job for it in backups}
    old = expired(backups, part.plan.keep, part.spared, has_schedule=has_schedule, has_grace=has_grace)
    if has_schedule and has_grace and part.job.cause in _UNSCHEDULED:  # the others wait for the next scheduled backup
        old = [it for it in old if it.cause in _UNSCHEDULED]
    return {it.job for it in set(backups).difference(old)}.union(part.held, [part.job.hold])


def expired(
    series: Iterable[Snapshot],
    keep: Mapping[str, int],
    spared: Collection[str] = (),
    *,
    has_schedule: bool = True,
    has_grace: bool = True,
) -> list[Snapshot]:
    """Return the backups of one series that nothing keeps. Those of the `spared` jobs stay, and take no place."""
    backups = newest_first(it for it in series if it.job not in spared)
    if not backups:
        return []
    causes = {it.cause for it in backups}
    is_on_demand = not has_schedule and BackupCause.SCHEDULED not in causes and causes != {BackupCause.UNKNOWN}
    presumed = BackupCause.MANUAL if is_on_demand else BackupCause.SCHEDULED  # for the backups of earlier releases

    def select(*wanted: BackupCause) -> list[Snapshot]:
        return [it for it in backups if (it.cause or presumed) in wanted]

    kept = {backups[0]}
    kept.update(_apply_rules(select(BackupCause.SCHEDULED), keep))
    kept.update(_apply_rules(select(BackupCause.SCHEDULED, BackupCause.MANUAL), keep))
    of_project = [it for it in backups if it.members]
    kept.update(_apply_rules(of_project, keep))
    kept.update(_apply_rules([it for it in of_project if it.cause is not BackupCause.MANUAL], keep))
    if has_grace:
        manual = _select_recent(select(BackupCause.MANUAL), backups[0].time)
        first_of_day = {_period(it, "daily"): it for it in manual}
        automatic = select(BackupCause.AUTOMATIC)[:MAX_AUTOMATIC]
        kept.update(manual[:MAX_MANUAL], first_of_day.values())
        kept.update(_select_recent(automatic, backups[0].time) if keep else automatic)
    return [it for it in backups if it not in kept]


def _select_recent(backups: Sequence[Snapshot], now: str) -> list[Snapshot]:
    return [it for it in backups if seconds_between(it.time, now) < GRACE_DAYS * 86400]


def _apply_rules(backups: list[Snapshot], keep: Mapping[str, int]) -> list[Snapshot]:
    """Return the backups that the rules keep. `backups` begins with the newest."""
    if not keep:
        return backups
    kept: list[Snapshot] = []
    for rule, count in keep.items():
        newest_of_period: dict[str, Snapshot] = {}
        for backup in backups:
            newest_of_period.setdefault(_period(backup, rule), backup)
        # A rule with a place left keeps the oldest backup too, as restic does from 0.17 on.
        kept += [*newest_of_period.values(), *backups[-1:]][:count]
    return kept


def _period(backup: Snapshot, rule: str) -> str:
    return backup.id if rule == "last" else format(datetime.datetime.fromisoformat(backup.time), _FORMATS[rule])
