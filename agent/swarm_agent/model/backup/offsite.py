"""The off-site copy: the stored setting, and the JSON of its endpoints. Paths are below /swarm-agent/v1/:

    GET    offsite        OffsiteStatus                     swarmctl offsite status
    POST   offsite        OffsiteRequest → OffsiteChange    swarmctl offsite set
    DELETE offsite                                          swarmctl offsite off
    POST   offsite/sync   SyncRequest                       swarmctl offsite sync, resume

After a POST, a client polls the first path until no copy is `Busy`.
"""

from __future__ import annotations

import enum
from typing import ClassVar

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored

from .backup_labels import read_repository
from .backups import Snapshot

OFFSITE = "offsite"
"""The id of the one `Offsite`."""

NEEDS_PASSWORD = "needs-password"
"""The kind of the refusal if state backups are off and the request has no password for them."""

MAX_ADDRESS = 1000  # characters
MAX_SECRET = 64 << 10  # characters of the keys, and of the password


class Offsite(Stored, frozen=True):
    """It stays when the copy is turned off, so that the cluster still knows its own backups later."""

    KIND: ClassVar[str] = "offsite"

    repository: str = ""  # "": off
    secret: str = ""  # the keys. They are no `Secret`, so that no service can mount them.
    # Each off-site backup has the tag of its writer. The first is the cluster's id, and each restore adds one.
    writers: list[str] = []
    claimed_at: str = ""  # a later backup of another writer means that two clusters use the repository
    paused: bool = False  # after a restore: the former cluster may still run
    round: int = 0  # counts the requests to copy and check everything
    append_only: bool = False  # the keys may not delete backups, so the cluster expires none there.


class OffsiteRequest(Object, frozen=True):
    repository: str = ""
    keys: str = ""
    password: str = ""  # turns state backups on; if they are on, it must be theirs
    dry_run: bool = False

    def __repr__(self) -> str:
        return "OffsiteRequest(…)"


class Protection(enum.StrEnum):
    """Whether the off-site copy outlasts somebody who has the cluster's keys."""

    PROTECTED = "protected"
    UNPROTECTED = "unprotected"
    UNUSABLE = "unusable"  # restic cannot work with these keys
    UNTESTED = "untested"


class KeyRights(Object, frozen=True):
    """What a test of the keys has shown."""

    protection: Protection = always(lambda: Protection.UNTESTED)
    append_only: bool = always(bool)
    summary: str = always(str)  # the reason for `protection`


class OffsiteChange(Object, frozen=True):
    changed: bool = always(bool)
    rights: KeyRights = always(KeyRights)


class SyncRequest(Object, frozen=True):
    init: bool = False  # create repositories again although they have held backups
    resume: bool = False  # this cluster is the one that writes to the repository from now on


class OffsiteHealth(Object, frozen=True):
    """The off-site copy of one volume, or of `_state`.

    `state`: ok, waiting (for the first backup), copying, late, failed, paused, uncovered."""

    volume: str = always(str)
    state: str = always(lambda: "uncovered")
    busy: bool = always(bool)  # a result is still to come
    last: Snapshot | None = None  # the newest backup that survives the loss of all hosts
    last_time: str = ""  # of the newest backup; after a restore, `last` can be an older one
    problem: str = ""  # one sentence if it is late or has failed
    reason: str = ""  # why it is uncovered
    step: str = ""


class OffsiteStatus(Object, frozen=True):
    repository: str = always(str)  # "": off
    paused: bool = always(bool)
    password_secret: str = always(str)  # the name of the secret with the state's password; "": no state backups
    copies: list[OffsiteHealth] = always(list)  # the state's comes first
    append_only: bool = False


def read_address(text: str) -> str:
    """Raises ValueError. The error does not quote the text, which may hold a password."""
    try:
        place = read_repository(text) if len(text) <= MAX_ADDRESS else ""
    except ValueError:
        place = ""
    if not place.startswith(("s3:", "sftp:")):
        raise ValueError(
            "write the off-site repository as s3:https://HOST/BUCKET or sftp://USER@HOST/PATH, "
            "without spaces or passwords"
        )
    return place
