"""The problems of the off-site copy."""

from __future__ import annotations

from swarm_agent.manager.backups import offsite, offsite_health
from swarm_agent.model.backup.backups import STATE
from swarm_agent.model.backup.offsite import OFFSITE
from swarm_agent.store.view import Reader

from .schema import Problem


def problems(view: Reader, now: int) -> list[Problem]:
    """One at most, because a repository that fails does so for all volumes."""
    status = offsite_health.build_status(view, now)
    troubled = [it for it in status.copies if it.problem]
    if status.paused:
        text, reason = "it is paused", offsite.PAUSED
    elif troubled:
        names = ["the cluster's state" if it.volume == STATE else it.volume for it in troubled]
        text = "it has failed" if any(it.state == "failed" for it in troubled) else "it is late"
        others = f"; {len(names) - 1} more in swarm offsite status" if names[1:] else ""
        reason = f"{names[0]}: {troubled[0].problem}{others}"
    else:
        return []
    return [Problem(kind="cluster", id=OFFSITE, name="off-site copy", text=text, reason=reason, severity="warning")]
