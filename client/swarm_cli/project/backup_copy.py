"""The copy of a service that `swarm exec --backup` runs its command in. It lasts as long as its request."""

from __future__ import annotations

import json
import threading

import msgspec

from swarm_agent.model.specs import TaskSpec
from swarm_agent.model.volume.volume_labels import local_mounts, name_of
from swarm_client.api.answers import Json
from swarm_client.api.errors import ClientError
from swarm_client.api.polling import Tell
from swarm_client.api.schema import Backups, Service
from swarm_client.operations import backup_reads
from swarm_client.resources import backup_lists
from swarm_client.resources.backup_jobs import Backup, Jobs
from swarm_client.resources.volumes import make_volume_path


def choose_backups(jobs: Jobs, service: Service, slot: int, term: str) -> dict[str, Backup]:
    """Return the backups of one replica's volumes, by name. Raises ClientError."""
    backup_lists.read_time(term)
    spec = service["Spec"]
    mounts = local_mounts(msgspec.convert(spec["TaskTemplate"], TaskSpec))
    names = sorted({name_of(mount, spec["Name"], slot) for mount in mounts} - {""})
    found: dict[str, Backups | None] = {name: jobs.client.find(make_volume_path(name, "backups")) for name in names}
    saved = [name for name, backups in found.items() if backups and backups.get("Repository")]
    if not saved:
        raise ClientError(
            f"replica {slot} of {spec['Name']} has no volume with backups", remedy="see `swarm volume ls`"
        )
    chosen = backup_lists.choose_together([backup_lists.refresh_list(jobs, name) for name in saved], term, jobs.tell)
    for name, backup in chosen.items():
        jobs.tell(f"{name}: {backup}")
    is_refused = any(backup.dump for backup in chosen.values())
    for name in () if is_refused else sorted(set(names) - set(chosen)):
        jobs.tell(f"Warning: {name} has no backup from that time, so the copy gets an empty volume")
    return chosen


class BackupCopy:
    """Starts the copy, and is the witness (attach.py) of the command. Raises ClientError."""

    def __init__(self, socket: str, service_id: str, request: Json, tell: Tell) -> None:
        path = f"/swarm-agent/v1/services/{service_id}/backup-exec"
        self._reading = backup_reads.Reading(socket, path, request, tell)
        self._data = self._reading.receive_data()
        self.exec_id: str = json.loads(next(self._data))["ID"]
        self._reason = ""
        self._watcher = threading.Thread(target=self._await_end, daemon=True)
        self._watcher.start()

    def _await_end(self) -> None:
        try:
            list(self._data)
        except ClientError as error:
            self._reason = error.text

    def confirm(self) -> None:
        """Raise ClientError if the copy has gone, or the way to it has broken."""
        self._watcher.join(0.05)
        if not self._watcher.is_alive():
            raise ClientError(
                "the temporary copy of the service has stopped, so the command's output may be incomplete: "
                f"{self._reason}"
            )

    def close(self) -> None:
        self._reading.close()
