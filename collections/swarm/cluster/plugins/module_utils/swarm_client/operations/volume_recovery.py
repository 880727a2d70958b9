"""Recovers one volume whose data is lost. The leader searches for the backups and chooses among them."""

from __future__ import annotations

import calendar
import time
from typing import Any

from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.polling import TimedOut, until
from ..resources import volumes

LOST = ("unavailable", "missing")
"""The states of a volume that needs a recovery."""
PAGE = "docs/how-to/disasters.md"
Json = dict[str, Any]


class VolumeRecovery:
    """`volume` is as the API returns it. Without `node`, the leader chooses the new owner. Raises ClientError."""

    def __init__(self, client: Client, volume: Json, node: str, timeout: float) -> None:
        self._client, self._node, self._timeout = client, node, timeout
        self._name, self._lost, self._lost_id = volume["Name"], volume["Hostname"], volume["NodeID"]
        self._path = f"{volumes.PATH}/{self._name}"

    def await_earlier(self) -> None:
        """Wait for the restore that an interrupted run has left."""
        job = self._client.get(f"{self._path}/backups").get("Job") or {}
        if job.get("Action") == "restore":
            self._outcome(job["ID"])

    def plan(self, empty: bool) -> Json:
        """Search for the backups. Returns the leader's plan, with the `Action` that carries it out."""
        entry = self._entry()
        if entry["Configured"]:
            error = self._run("backups/refresh", {"Node": entry["NodeID"]})
            entry = self._entry()
            if error and not entry.get("Intact"):
                raise ClientError(f"volume {self._name} cannot be recovered: {error}")
        if entry.get("Intact"):
            return {**entry, "Action": "adopt"}
        if entry.get("Problem"):
            raise ClientError(f"volume {self._name} cannot be recovered: {entry['Problem']}; see {PAGE}")
        snapshot = entry.get("Snapshot")
        if snapshot and not snapshot["Dump"]:
            return {**entry, "Action": "restore"}
        if empty:
            return {**entry, "Action": "empty"}
        reasons = [entry.get("Lack") or "it has no backup of its files", *entry.get("Warnings", ())]
        then = ", and you load the dump" if snapshot else ""
        raise ClientError(
            f"volume {self._name} cannot be recovered: {'; '.join(reasons)}. "
            f"As a last resort, with empty: true it starts without data{then}. See {PAGE}"
        )

    def summary(self, entry: Json) -> Json:
        """A plan in the format that the module returns."""
        snapshot = entry.get("Snapshot")
        return {
            "action": entry["Action"],
            "lost": self._lost,
            "node": entry["Hostname"],
            "node_id": entry["NodeID"],
            "backup": _backup(snapshot, entry.get("Place", "")) if snapshot else {},
            "dump_volume": f"{self._name}-dump-{snapshot['ID'][:8]}" if snapshot and snapshot["Dump"] else "",
            "missing_images": entry.get("MissingImages", []),
        }

    def carry_out(self, entry: Json) -> None:
        """Returns when the cluster has given the volume its new owner."""
        owner = {"Node": entry["NodeID"]}
        if entry["Action"] == "restore":
            self._restore({**owner, "Snapshot": entry["Snapshot"]["ID"], "ReplaceGeneration": entry["Generation"]})
            return
        dump_volume = self.summary(entry)["dump_volume"]
        if dump_volume and all(it["Name"] != dump_volume for it in volumes.managed_volumes(self._client)):
            self._restore({**owner, "Snapshot": entry["Snapshot"]["ID"], "To": dump_volume})
        self._entry()  # the owner has not come back meanwhile
        is_empty = entry["Action"] == "empty"
        consent = {"Empty": is_empty, "Force": is_empty, "Generation": entry["Generation"]}
        self._client.post(f"{self._path}/adopt", {**owner, **consent})

    def _entry(self) -> Json:
        for entry in self._client.get(f"/swarm-agent/v1/recovery/{self._lost_id}", node=self._node):
            if entry["Volume"] == self._name:
                return dict(entry)
        raise ClientError(f"volume {self._name} has changed meanwhile; run the task again")

    def _restore(self, request: Json) -> None:
        if error := self._run("restore", request):
            raise ClientError(f"volume {self._name} was not recovered: {error}; see {PAGE}")

    def _run(self, action: str, request: Json) -> str:
        """Start a job as soon as the volume has no other one. Returns its error."""

        def start() -> tuple[bool, str]:
            try:
                return True, self._client.post(f"{self._path}/{action}", request)["Job"]
            except ApiError as error:
                if "is busy with" not in error.reason:
                    raise
                return False, error.reason

        return self._outcome(self._until(start))

    def _outcome(self, job: str) -> str:
        def ask() -> tuple[bool, str]:
            found = self._client.get(f"{self._path}/backups")
            for outcome in found["Outcomes"]:
                if outcome["Job"] == job:
                    return True, outcome.get("Error", "")
            running = found.get("Job") or {}
            if running.get("ID") != job:
                return True, "the job's result is not known any more"
            return False, running.get("Step", "its job has not begun")

        return self._until(ask)

    def _until(self, ask: Any) -> str:
        try:
            return str(until(ask, self._timeout))
        except TimedOut as error:
            late = f"volume {self._name} is not recovered after {self._timeout} s"
            raise ClientError(f"{late}; the cluster goes on, last seen: {error.last}") from None


def _backup(snapshot: Json, place: str) -> Json:
    made = calendar.timegm(time.strptime(snapshot["Time"][:19], "%Y-%m-%dT%H:%M:%S"))
    return {
        "id": snapshot["ID"],
        "time": snapshot["Time"],
        "age": max(0, int(time.time()) - made),
        "dump": snapshot["Dump"],
        "size": snapshot["Size"],
        "place": place,
    }


def described(name: str, summary: Json) -> str:
    """The recovery as a module's action."""
    host, backup = summary["node"], summary["backup"]
    if summary["action"] == "adopt":
        return f"adopted volume {name} on {host}, which has its data"
    if summary["action"] == "restore":
        return f"recovered volume {name} on {host} from backup {backup['id'][:8]} of {backup['time'][:19]}Z"
    beside = f"; load the file dump of volume {summary['dump_volume']}" if backup else ""
    return f"started volume {name} EMPTY on {host}{beside}"
