"""Brings the off-site copy to the state that the module swarm_offsite asks for."""

from __future__ import annotations

import time
from typing import Any

from ..api.client import Client
from ..api.errors import ApiError, ClientError, Unreachable

PATH = "/swarm-agent/v1/offsite"
POLL = 0.5  # seconds
OFF: dict[str, Any] = {"Repository": "", "Paused": False, "Copies": []}


def problems_of(status: dict[str, Any]) -> list[str]:
    return [f"{copy['Volume']}: {copy['Problem']}" for copy in status["Copies"] if copy.get("Problem")]


def warnings_of(status: dict[str, Any]) -> list[str]:
    found = [f"The off-site copy is not in step: {problem}" for problem in problems_of(status)]
    for copy in status["Copies"]:
        if copy["State"] in ("uncovered", "waiting"):
            reason = copy.get("Reason", "it has no backup yet")
            found.append(f"The off-site copy does not cover {copy['Volume']}: {reason}")
    if status["Paused"]:
        found.append("The off-site copy is paused. If the former cluster is gone for good: `swarmctl offsite resume`")
    return found


class OffsiteSetting:
    """`changed` holds after a failure too."""

    def __init__(self, client: Client, *, check_mode: bool) -> None:
        self._client, self._check_mode = client, check_mode
        self.changed = False

    def apply(self, params: dict[str, Any]) -> dict[str, Any]:
        """Returns the status afterwards. Raises ClientError."""
        is_wanted, status = params["state"] == "present", self._first_status()
        if status is None:
            if is_wanted and not self._check_mode:
                raise ClientError("an off-site copy needs release 0.7; upgrade the agents")
            self.changed = is_wanted
            return OFF
        if not is_wanted:
            self.changed = bool(status["Repository"])
            if self.changed and not self._check_mode:
                self._client.delete(PATH)
            return OFF
        request = {"Repository": params["repository"], "Keys": params["keys"], "Password": params["password"] or ""}
        self.changed = self._client.post(PATH, {**request, "DryRun": self._check_mode})["Changed"]
        if params["resume"] and (status["Paused"] or problems_of(status)):
            self.changed = True
            if not self._check_mode:
                self._client.post(f"{PATH}/sync", {"Resume": True})
        if self._check_mode or not (self.changed or params["resume"]):
            return status
        return self._in_step(params["wait_timeout"])

    def _first_status(self) -> dict[str, Any] | None:
        """None if the agents are too old, or in check mode before the cluster exists."""
        try:
            return dict(self._client.get(PATH))
        except (ApiError, Unreachable) as error:
            if (self._check_mode and error.no_cluster) or (isinstance(error, ApiError) and error.status == 404):
                return None
            raise

    def _in_step(self, timeout: int) -> dict[str, Any]:
        """The volumes wait for the state, so its failure ends the wait."""
        deadline = time.monotonic() + timeout
        while True:
            status: dict[str, Any] = self._client.get(PATH)
            if not status["Repository"]:
                raise ClientError("the off-site copy was turned off meanwhile")
            of_state = status["Copies"][0]
            is_busy = any(copy["Busy"] for copy in status["Copies"])
            if problems_of(status) and (not is_busy or (of_state.get("Problem") and not of_state["Busy"])):
                raise ClientError(f"the off-site copy is not in step: {'; '.join(problems_of(status))}")
            behind = [copy["Volume"] for copy in status["Copies"] if copy["Busy"] or copy["State"] == "copying"]
            if not behind:
                return status
            if time.monotonic() > deadline:
                raise ClientError(f"the off-site copy still lacks {', '.join(behind)} after {timeout} s; it goes on")
            time.sleep(POLL)
