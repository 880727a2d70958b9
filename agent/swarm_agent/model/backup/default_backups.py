"""Default backups: the stored setting, and the JSON of /swarm-agent/v1/default-backups.

GET     DefaultBackupsReport; while they are off, it says what they would cover
POST    DefaultBackupsRequest → DefaultBackupsReport
DELETE  turns them off
"""

from __future__ import annotations

from typing import ClassVar

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored

KEEP_DEFAULT, ZONE_DEFAULT = "daily=7,weekly=4", "UTC"


class DefaultBackups(Stored, frozen=True):
    """It stays when the backups are turned off, because their password does not change."""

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
