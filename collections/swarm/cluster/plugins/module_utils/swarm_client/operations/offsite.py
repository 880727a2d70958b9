"""Reads and changes the off-site copy, and waits until it is up to date. All functions raise ClientError."""

from __future__ import annotations

from dataclasses import dataclass, field

from ..api import polling
from ..api.answers import Json, parse_answer
from ..api.client import Client
from ..api.errors import ClientError, Kind
from ..api.polling import FOREVER, Tell, ignore, poll, read_patiently
from ..resources.backup_jobs import STATE, Backup
from ..rules.remedies import PROTECTION_PAGE, advise_verb

PATH = "/swarm-agent/v1/offsite"
POLL = 0.3  # seconds
APPEND_ONLY = "The keys may not delete backups, so retention does not apply off-site. Delete old ones with other keys."
_VERDICTS = {
    "protected": "The off-site copy is protected against stolen keys",
    "unprotected": "The off-site copy is not protected against stolen keys",
    "unusable": "The off-site copy cannot work",
}


@dataclass(frozen=True)
class Copy:
    """The off-site copy of one volume, or of the cluster's state."""

    volume: str
    state: str  # ok, waiting (for the first backup), copying, late, failed, paused or uncovered
    busy: bool = False  # a result is still to come
    last: Backup | None = None
    last_time: str = ""  # of the newest backup; after a restore, `last` can be an older one
    problem: str = ""
    reason: str = ""  # why it is uncovered
    step: str = ""
    json: Json = field(default_factory=dict)

    @property
    def title(self) -> str:
        return "cluster state" if self.volume == STATE else self.volume


@dataclass(frozen=True)
class Status:
    """Without a `repository`, the copy is off. The state's copy comes first."""

    repository: str = ""
    paused: bool = False
    password_secret: str = ""  # "": state backups are off
    copies: tuple[Copy, ...] = ()
    append_only: bool = False
    json: Json = field(default_factory=dict)

    @property
    def failing(self) -> list[Copy]:
        return [copy for copy in self.copies if copy.problem]


@dataclass(frozen=True)
class Rights:
    """What the keys can do on the server. The defaults stand for an agent that does not test them."""

    protection: str = "untested"  # or protected, unprotected, unusable
    summary: str = "the test needs agents of release 0.8"

    @property
    def verdict(self) -> str:
        text = (
            f"{_VERDICTS.get(self.protection, 'The permissions of the off-site keys were not tested')}: {self.summary}."
        )
        return text if self.protection == "protected" else f"{text} See {PROTECTION_PAGE}"


@dataclass(frozen=True)
class Change:
    changed: bool
    rights: Rights = Rights()


def read_status(client: Client) -> Status:
    """Return the status. For an agent before 0.7, the error has the kind UNKNOWN_ROUTE."""
    if (found := client.find(PATH)) is None:
        raise ClientError("an off-site copy needs release 0.7", remedy="upgrade the agents", kind=Kind.UNKNOWN_ROUTE)
    return parse_answer(Status, found)


def set_repository(client: Client, repository: str, keys: str, password: str, *, dry_run: bool = False) -> Change:
    """Test the repository and the permissions of its keys, and store both."""
    request = {"Repository": repository, "Keys": keys, "Password": password, "DryRun": dry_run}
    return parse_answer(Change, client.post(PATH, request))


def start_sync(client: Client, *, init: bool = False, resume: bool = False) -> None:
    """Ask for a new state backup, and for a copy and a check of each repository."""
    client.post(f"{PATH}/sync", {"Init": init, "Resume": resume})


def disable_copy(client: Client) -> None:
    """Turn the off-site copy off. Existing backups stay in the repository."""
    client.delete(PATH)


def await_results(client: Client, timeout: float = FOREVER, tell: Tell = ignore) -> Status:
    """Wait until each copy is up to date or `failing`, and return the status.

    The volumes are copied after the cluster's state, so a failure of the state's copy ends the wait."""
    remedy, told, last_busy = f"the copy continues, see {advise_verb('offsite status')}", set[str](), 0.0
    for waited in poll(timeout, POLL):
        status = read_patiently(lambda: read_status(client), remedy)
        if not status.repository:
            raise ClientError("the off-site copy was turned off meanwhile")
        of_state, is_busy = status.copies[0], any(copy.busy for copy in status.copies)
        behind = [copy.title for copy in status.copies if copy.busy or copy.state == "copying"]
        if not behind or (status.failing and not is_busy) or (of_state.problem and not of_state.busy):
            return status
        last_busy = waited if is_busy else last_busy
        if waited - last_busy > polling.PATIENCE:  # no running job would update them
            break
        for line in sorted({f"{copy.title}: {copy.step}" for copy in status.copies if copy.step} - told):
            told.add(line)
            tell(line)
    raise ClientError(f"the off-site copy still lacks {', '.join(behind)} after {waited:.0f} s", remedy=remedy)
