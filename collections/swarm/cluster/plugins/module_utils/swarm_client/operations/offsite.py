"""Reads and changes the off-site copy, and waits until it is up to date. All functions raise ClientError."""

from __future__ import annotations

from ..api import polling
from ..api.client import Client
from ..api.errors import ClientError
from ..api.polling import FOREVER, Tell, ignore, poll, read_patiently
from ..api.schema import KeyRights, OffsiteChange, OffsiteHealth, OffsiteStatus
from ..resources.backup_jobs import STATE
from ..rules.remedies import PROTECTION_PAGE, advise_verb

PATH = "/swarm-agent/v1/offsite"
POLL = 0.3  # seconds
APPEND_ONLY = "The keys may not delete backups, so retention does not apply off-site. Delete old ones with other keys."
_VERDICTS = {
    "protected": "The off-site copy is protected against stolen keys",
    "unprotected": "The off-site copy is not protected against stolen keys",
    "unusable": "The off-site copy cannot work",
}
OFF: OffsiteStatus = {"Repository": "", "Paused": False, "Copies": []}


def name_copy(copy: OffsiteHealth) -> str:
    """Return what a copy is of: a volume, or the cluster's state."""
    return "cluster state" if copy["Volume"] == STATE else copy["Volume"]


def list_failing(status: OffsiteStatus) -> list[OffsiteHealth]:
    return [copy for copy in status["Copies"] if copy.get("Problem")]


def describe_rights(rights: KeyRights) -> str:
    """Return what the keys can do on the server."""
    verdict = _VERDICTS.get(rights["Protection"], "The permissions of the off-site keys were not tested")
    text = f"{verdict}: {rights['Summary']}."
    return text if rights["Protection"] == "protected" else f"{text} See {PROTECTION_PAGE}"


def read_status(client: Client) -> OffsiteStatus:
    """Return the status, with the state's copy first."""
    status: OffsiteStatus = client.get(PATH)
    return status


def set_repository(
    client: Client, repository: str, keys: str, password: str, *, dry_run: bool = False
) -> OffsiteChange:
    """Test the repository and the permissions of its keys, and store both."""
    request = {"Repository": repository, "Keys": keys, "Password": password, "DryRun": dry_run}
    change: OffsiteChange = client.post(PATH, request)
    return change


def start_sync(client: Client, *, init: bool = False, resume: bool = False) -> None:
    """Ask for a new state backup, and for a copy and a check of each repository."""
    client.post(f"{PATH}/sync", {"Init": init, "Resume": resume})


def disable_copy(client: Client) -> None:
    """Turn the off-site copy off. Existing backups stay in the repository."""
    client.delete(PATH)


def await_results(client: Client, timeout: float = FOREVER, tell: Tell = ignore) -> OffsiteStatus:
    """Wait until each copy is up to date or has a problem, and return the status.

    The volumes are copied after the cluster's state, so a failure of the state's copy ends the wait."""
    remedy, told, last_busy = f"the copy continues, see {advise_verb('offsite status')}", set[str](), 0.0
    for waited in poll(timeout, POLL):
        status = read_patiently(lambda: read_status(client), remedy)
        if not status["Repository"]:
            raise ClientError("the off-site copy was turned off meanwhile")
        of_state, is_busy = status["Copies"][0], any(copy["Busy"] for copy in status["Copies"])
        behind = [name_copy(copy) for copy in status["Copies"] if copy["Busy"] or copy["State"] == "copying"]
        if not behind or (list_failing(status) and not is_busy) or (of_state.get("Problem") and not of_state["Busy"]):
            return status
        last_busy = waited if is_busy else last_busy
        if waited - last_busy > polling.PATIENCE:  # no running job would update them
            break
        steps = {f"{name_copy(copy)}: {copy['Step']}" for copy in status["Copies"] if copy.get("Step")}
        for line in sorted(steps - told):
            told.add(line)
            tell(line)
    raise ClientError(f"the off-site copy still lacks {', '.join(behind)} after {waited:.0f} s", remedy=remedy)
