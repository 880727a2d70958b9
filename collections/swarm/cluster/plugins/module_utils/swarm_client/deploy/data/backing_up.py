"""Makes the backups of a plan, and enters them in the history."""

from __future__ import annotations

from collections.abc import Callable

from ...api.client import Client
from ...api.errors import ClientError
from ...api.failover import write_once
from ...api.polling import poll
from ...api.schema import Backups, DeploymentBackup, Snapshot
from ...resources import volumes
from ...resources.backup_jobs import Jobs, Started
from ...resources.history import Recorder
from ..changes import BackUp

POLL = 0.3  # seconds


class BackupMaker:
    """Appends each backup to `made`, as the history has it. `timeout` limits the wait for its start; the cluster
    limits a backup that runs."""

    def __init__(self, client: Client, recorder: Recorder, timeout: float, made: list[DeploymentBackup]) -> None:
        self._client, self._recorder, self._timeout, self._made = client, recorder, timeout, made

    def make_backups(self, change: BackUp, tell: Callable[[str], None]) -> None:
        """Back up the change's volumes. `tell` gets the progress. Raises ClientError."""
        before, saved = ", ".join(change.before), set[str]()
        for name in change.volumes:
            if name in saved:  # the volumes of one task share a job
                continue
            try:
                started = self._start_backup_once(name, change, tell)
                for member in started.volumes:  # from now on, no later backup expires it
                    self._recorder.note_backup(member, started.job, before)
                for member in started.volumes:
                    snapshot = self._await_backup(member, started.job, tell)
                    self._recorder.note_backup(member, started.job, before)
                    self._made.append({"Volume": member, "Before": before, "Snapshot": snapshot})
            except ClientError as error:
                way_out = f"remove the label swarm.backup.before of {change.short}"
                raise ClientError(
                    f"the backup of volume {name} failed, so the deployment stops before {before}: {error.reason}\n"
                    f"Fix the cause and deploy again. To continue without a backup, "
                    f"{way_out if change.is_labelled else 'add --no-backup, or no_backup in Ansible'}."
                ) from None
            saved.update(started.volumes)

    def _start_backup_once(self, name: str, change: BackUp, tell: Callable[[str], None]) -> Started:
        """Start the backup. If the manager is lost before it answers, a backup that has begun since then counts."""
        earlier = self._list_jobs(name)

        def find_started() -> Started | None:
            for job in self._list_jobs(name) - earlier:
                return Started(job, tuple(member for member in change.volumes if job in self._list_jobs(member)))
            return None

        started: Started = write_once(lambda: self._start_backup(name, change.repository, tell), find_started)
        return started

    def _read_backups(self, name: str) -> Backups:
        return self._client.find(volumes.make_volume_path(name, "backups")) or Backups()

    def _list_jobs(self, name: str) -> set[str]:
        """Return the ids of a volume's running and recent backup jobs."""
        found = self._read_backups(name)
        ended = {outcome["Job"] for outcome in found.get("Outcomes", ()) if outcome["Action"] == "backup"}
        running = found.get("Job") or {}
        return ended | {running["ID"]} if running.get("Action") == "backup" else ended

    def _start_backup(self, name: str, repository: str, tell: Callable[[str], None]) -> Started:
        """Start the backup once the leader has seen the service's volume and its new `repository`, if it has one."""
        wanted = f"{repository.strip().rstrip('/')}/{name}"
        obstacle = "the cluster has not applied its backup labels"
        for _waited in poll(self._timeout, POLL):
            if not repository or self._read_backups(name).get("Repository") == wanted:
                jobs = Jobs(self._client, self._timeout, lambda line: tell(f"backup of {name}: {line}"))
                return jobs.start(name, "backups", {})
            tell(f"waiting to back up {name}: {obstacle}")
        raise ClientError(f"the backup has not started after {self._timeout} s: {obstacle}")

    def _await_backup(self, name: str, job: str, tell: Callable[[str], None]) -> Snapshot:
        tell(f"backing up {name}")
        outcome = Jobs(self._client, tell=lambda line: tell(f"backing up {line}")).await_outcome(name, job)
        if outcome.error or outcome.snapshot is None:
            raise ClientError(outcome.error or "its job has saved no backup")
        return outcome.snapshot.json
