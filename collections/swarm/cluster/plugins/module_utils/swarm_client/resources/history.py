"""Reads and extends the history that the cluster keeps of a stack's deployments. Below feature level 4 it has none."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ClientError
from ..api.failover import write_once
from . import volumes

PATH = "/swarm-agent/v1/deployments"
LEVEL = 4
_RECORDED = ("User", "Commit", "Restores", "Source", "Lineage", "Inputs")


def read_history(client: Client, stack: str, level: int) -> list[Json]:
    """Return a stack's deployments, oldest first."""
    return list(client.get(PATH, stack=stack)) if level >= LEVEL else []


def read_deployed_services(client: Client, entry: Json) -> dict[str, Json]:
    """Return the services of a kept deployment, by name."""
    return {it["Spec"]["Name"]: it for it in client.get(f"{PATH}/{entry['ID']}/services")}


def delete_history(client: Client, stack: str) -> None:
    """Delete the logs, and the history with the old secrets and configs in it."""
    client.delete(PATH, stack=stack)


def read_kept_image_ids(client: Client, stack: str) -> set[str]:
    """Return the images that a rollback may need."""
    entries = read_history(client, stack, volumes.read_feature_level(client))
    return {image.partition("@")[2] for entry in entries for image in entry["Images"]} - {""}


class Recorder:
    """Records one deployment. `origin` has the initial fields of its entry. An error only adds a warning."""

    def __init__(
        self, client: Client, stack: str, origin: Json, warnings: list[str], earlier: Sequence[Json] = ()
    ) -> None:
        self._client, self._stack, self._origin, self._warnings = client, stack, origin, warnings
        self._entry: Json | None = None
        self.allowed: dict[str, str] = {}  # the waived findings; a plan after the builds may add some
        self._earlier = {entry["ID"] for entry in earlier}

    def begin(self) -> None:
        """Create the history entry if it is missing. Call this before each change; a run without changes gets none."""
        if self._entry is None:
            self._entry = {}
            with self._warn_on_error():
                if volumes.read_feature_level(self._client) >= LEVEL:
                    known = {key: self._origin[key] for key in _RECORDED if self._origin.get(key)}
                    self._entry = write_once(
                        lambda: self._client.post(PATH, {**known, "Stack": self._stack, "Allowed": self.allowed}),
                        lambda: self._find_own_entry("running"),
                    )

    def _find_own_entry(self, result: str) -> Json | None:
        """Return this deployment's entry if it has this result. Under the lock, only the agent adds another entry,
        for a stack without a history, and that has no user."""
        new = [entry for entry in self._client.get(PATH, stack=self._stack) if entry["ID"] not in self._earlier]
        return next((entry for entry in new[-1:] if entry["User"] and entry["Result"] == result), None)

    def resume(self, entries: list[Json]) -> None:
        """Begin an entry if the last deployment failed or was interrupted, even if this run changes nothing."""
        if entries and not entries[-1]["Kept"]:
            self.begin()

    def note_backup(self, volume: str, job: str, before: str) -> None:
        """Record a running or finished backup in the history entry."""
        try:
            if self._entry:
                path = f"{PATH}/{self._entry['ID']}/backups"
                write_once(lambda: self._client.post(path, {"Volume": volume, "Job": job, "Before": before}))
        except ClientError as error:
            self._warnings.append(f"the history may lack the backup of {volume}, which can then expire: {error.reason}")

    @contextlib.contextmanager
    def record_result(self, success: str) -> Iterator[None]:
        """Record how the block ends."""
        result = "interrupted"
        try:
            yield
            result = success
        except (ClientError, ValueError):
            result = "failed"
            raise
        finally:
            if self._entry:
                with self._warn_on_error():
                    path = f"{PATH}/{self._entry['ID']}/end"
                    ending = {"Result": result, "Allowed": self.allowed}
                    write_once(lambda: self._client.post(path, ending), lambda: self._find_own_entry(result))

    @contextlib.contextmanager
    def _warn_on_error(self) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            self._warnings.append(
                f"this deployment's result is not recorded, so no rollback can restore it: {error.reason}"
            )


def name_success(waited: bool) -> str:
    """Return the result of a deployment without an error."""
    return "succeeded" if waited else "submitted"
