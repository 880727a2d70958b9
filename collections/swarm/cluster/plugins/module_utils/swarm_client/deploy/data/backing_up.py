"""Makes the backups of a plan, and enters them in the history."""

from __future__ import annotations

import time
from collections.abc import Callable

from ...api.client import Client
from ...api.errors import ApiError, ClientError
from ...resources import volumes
from ...resources.history import Recorder
from ..changes import BackUp
from ..desired import Json

POLL = 0.3  # seconds
_PASSING = ("busy", "starting")  # the kinds of refusals that end by themselves


class BackupMaker:
    """Appends each backup to `made`, as the history has it. `timeout` limits the wait for its start; the cluster
    limits a backup that runs."""

    def __init__(self, client: Client, recorder: Recorder, timeout: float, made: list[Json]) -> None:
        self._client, self._recorder, self._timeout, self._made = client, recorder, timeout, made

    def make(self, change: BackUp, tell: Callable[[str], None]) -> None:
        """`tell` gets what happens now. Raises ClientError."""
        before, saved = ", ".join(change.before), set[str]()
        for name in change.volumes:
            if name in saved:  # the volumes of one task share a job
                continue
            try:
                started = self._start(name, change.repository, tell)
                for member in started["Volumes"]:  # from now on, no later backup expires it
                    self._recorder.note_backup(member, started["Job"], before)
                for member in started["Volumes"]:
                    snapshot = self._wait(member, started["Job"], tell)
                    self._recorder.note_backup(member, started["Job"], before)
                    self._made.append({"Volume": member, "Before": before, "Snapshot": snapshot})
            except ClientError as error:
                raise ClientError(
                    f"the backup of volume {name} failed, so the deployment stops before {before}: {error.reason}\n"
                    f"Mend that and deploy again. To go on without a backup, remove the label swarm.backup.before "
                    f"of {change.short}."
                ) from None
            saved.update(started["Volumes"])

    def _start(self, name: str, repository: str, tell: Callable[[str], None]) -> Json:
        path, deadline = f"{volumes.PATH}/{name}/backups", time.monotonic() + self._timeout
        wanted = f"{repository.strip().rstrip('/')}/{name}"
        while True:
            try:
                if not repository or self._client.get(path)["Repository"] == wanted:
                    return dict(self._client.post(path, {}))
                obstacle = "the cluster has not applied its backup labels"
            except ApiError as error:
                is_coming = error.status == 404 and repository  # the leader has yet to see the service's volume
                if not (error.kind in _PASSING or error.transient or is_coming):
                    raise
                obstacle = error.reason
            if time.monotonic() > deadline:
                raise ClientError(f"it has not begun after {self._timeout} s: {obstacle}")
            tell(f"waiting to back up {name}: {obstacle}")
            time.sleep(POLL)

    def _wait(self, name: str, job: str, tell: Callable[[str], None]) -> Json:
        while True:
            found = self._client.get(f"{volumes.PATH}/{name}/backups")
            for outcome in (it for it in found["Outcomes"] if it["Job"] == job):
                if outcome.get("Error"):
                    raise ClientError(outcome["Error"])
                return dict(outcome["Snapshot"])
            running = found.get("Job") or {}
            if running.get("ID") != job:
                raise ClientError("the cluster no longer knows its result")
            tell(": ".join(filter(None, (f"backing up {name}", running.get("Step")))))
            time.sleep(POLL)
