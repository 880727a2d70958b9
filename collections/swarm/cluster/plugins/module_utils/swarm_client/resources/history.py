"""Reads and extends the history that the cluster keeps of a stack's deployments."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from ..api.client import Client
from ..api.errors import ClientError
from ..api.failover import write_once
from ..api.schema import DeploymentBackup, Ending, KeptService
from .origins import Entry, Origin, make_beginning, parse_entry

PATH = "/swarm-agent/v1/deployments"
UNFINISHED = ("running", "interrupted", "failed")
FORWARD, DOWN, MIXED = "forward", "down", "mixed"
"""What a failure may leave: a newer version, because going back was worse, or a site that has not passed its check.
A deployment of some services may leave others of an unfinished release."""


def read_history(client: Client, stack: str) -> list[Entry]:
    """Return a stack's deployments, oldest first."""
    return [parse_entry(it) for it in client.get(PATH, stack=stack)]


def find_last_success(entries: Sequence[Entry]) -> Entry:
    """Return the last deployment, rollback or removal that has ended well; empty if there is none."""
    return next((it for it in reversed(entries) if it.result not in UNFINISHED), Entry())


def list_since_success(entries: Sequence[Entry]) -> list[Entry]:
    """Return the entries that have failed or not ended since the last success."""
    last = find_last_success(entries).number
    return [entry for entry in entries if entry.number > last]


def is_whole(entries: Sequence[Entry]) -> bool:
    """Return whether the last entry is known to have left no mix of two releases. The removal of some services
    does not repair one."""
    entries = [it for it in entries if not (it.result == "removed" and it.is_partial)]
    return entries[-1].whole if list_since_success(entries) else find_last_success(entries).aftermath != MIXED


def find_forward(entries: Sequence[Entry]) -> Entry | None:
    """Return the entry that has found that the last kept deployment does not work any more."""
    good = max((it.number for it in entries if it.kept and it.aftermath != MIXED), default=0)
    return next((it for it in reversed(entries) if it.number > good and it.aftermath == FORWARD), None)


def read_deployed_services(client: Client, entry: Entry) -> dict[str, KeptService]:
    """Return the services of a kept deployment, by name."""
    services: list[KeptService] = client.get(f"{PATH}/{entry.id}/services")
    return {it["Spec"]["Name"]: it for it in services}


def delete_history(client: Client, stack: str) -> None:
    """Delete the logs, and the history with the old secrets and configs in it."""
    client.delete(PATH, stack=stack)


def read_kept_image_ids(client: Client, stack: str) -> set[str]:
    """Return the images that a rollback may need."""
    entries = read_history(client, stack)
    return {image.partition("@")[2] for entry in entries for image in entry.images} - {""}


class Recorder:
    """Records one deployment. `origin` has the initial fields of its entry. An error only adds a warning."""

    def __init__(
        self, client: Client, stack: str, origin: Origin, warnings: list[str], earlier: Sequence[Entry]
    ) -> None:
        self._client, self._stack, self._origin, self._warnings = client, stack, origin, warnings
        self._entry: Entry | None = None
        self.allowed: dict[str, str] = {}  # the waived findings; a plan after the builds may add some
        self._earlier = {entry.id for entry in earlier}
        self.is_whole = False  # an end at this moment would leave no mix of two releases
        self.aftermath = ""
        self.failed_images: list[str] = []

    @property
    def entry_id(self) -> str:
        """The id of the entry; "" while there is none."""
        return self._entry.id if self._entry else ""

    def begin(self) -> None:
        """Create the history entry if it is missing. Call this before each change; a run without changes gets none."""
        if self._entry is None:
            self._entry = Entry()
            request = make_beginning(self._stack, self._origin, self.allowed)
            with self._warn_on_error():
                self._entry = _write_twice(
                    lambda: parse_entry(self._client.post(PATH, request)), lambda: self._find_own_entry("running")
                )

    def _find_own_entry(self, result: str) -> Entry | None:
        """Return this deployment's entry if it has this result. Under the lock, only the agent adds another entry,
        for a stack without a history, and that has no user."""
        new = [it for it in read_history(self._client, self._stack) if it.id not in self._earlier]
        return next((entry for entry in new[-1:] if entry.user and entry.result == result), None)

    def resume(self, entries: list[Entry]) -> None:
        """Begin an entry if the last deployment failed or was interrupted, even if this run changes nothing."""
        if entries and not entries[-1].kept:
            self.begin()

    def note_backup(self, volume: str, job: str, before: str) -> None:
        """Record a running or finished backup in the history entry."""
        try:
            if self._entry and self._entry.id:
                path = f"{PATH}/{self._entry.id}/backups"
                write_once(lambda: self._client.post(path, DeploymentBackup(Volume=volume, Job=job, Before=before)))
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
            if self._entry and self._entry.id:
                with self._warn_on_error():
                    path = f"{PATH}/{self._entry.id}/end"
                    ending = Ending(Result=result, Allowed=self.allowed, Whole=self.is_whole)
                    if self.aftermath:
                        ending["Aftermath"] = self.aftermath
                    if self.failed_images:
                        ending["FailedImages"] = self.failed_images
                    _write_twice(lambda: self._client.post(path, ending), lambda: self._find_own_entry(result))

    @contextlib.contextmanager
    def _warn_on_error(self) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            self._warnings.append(
                f"this deployment's result is not recorded, so no rollback can restore it: {error.reason}"
            )


def _write_twice(write: Callable[[], Any], find_effect: Callable[[], Any]) -> Any:
    """Give a write a second chance. Without its entry, a deployment has no site check and cannot be restored."""
    try:
        return write_once(write, find_effect)
    except ClientError:
        return find_effect() or write_once(write, find_effect)


def name_success(waited: bool) -> str:
    """Return the result of a deployment without an error."""
    return "succeeded" if waited else "submitted"
