"""Default backups: the stored setting, and the JSON of /swarm-agent/v1/default-backups.

GET     DefaultBackupsReport; while they are off, it says what they would cover
POST    DefaultBackupsRequest → DefaultBackupsReport
DELETE  turns them off, and stores that decision
"""

from __future__ import annotations

from typing import ClassVar

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored

KEEP_DEFAULT, ZONE_DEFAULT = "daily=7,weekly=4", "UTC"
GENERATED_STATE_SECRET = "swarm-generated-state-password"  # see api/state_password.py


class DefaultBackups(Stored, frozen=True):
    """The owner's decision. It stays when the backups are turned off, because their password does not change."""

    KIND: ClassVar[str] = "default backups"
    ID: ClassVar[str] = "default"

    is_on: bool = False
    password_secret: str = ""
    keep: str = KEEP_DEFAULT
    zone: str = ZONE_DEFAULT  # of the night


class DefaultBackupsRequest(Object, frozen=True):
    """What is empty stays as it is."""

    password: str = ""
    keep: str = ""
    zone: str = ""
    dry_run: bool = False
    first_zone: str = ""  # the client's; a new cluster takes it if it knows the name, and `zone` is empty
    state_password: str = ""  # turns state backups on
    state_password_is_generated: bool = False

    def __repr__(self) -> str:
        return "DefaultBackupsRequest(…)"


class DefaultVolume(Object, frozen=True):
    """A managed volume without backups of its own. `schedule` is "" if it gets none, and `note` then says why."""

    name: str = always(str)
    hostname: str = always(str)
    size: int = always(int)  # -1: not measured yet
    schedule: str = always(str)
    note: str = always(str)


class DefaultBackupsReport(Object, frozen=True):
    is_on: bool = always(bool)
    password_secret: str = always(str)
    keep: str = always(str)
    zone: str = always(str)
    volumes: list[DefaultVolume] = always(list)
    changed: bool = always(bool)  # by this request
    is_undecided: bool = False  # nobody has turned them on or off
    is_new_cluster: bool = False  # it is undecided, and gets backups unless the user declines
    lacks_state_backups: bool = always(bool)  # 0.10 omits it
