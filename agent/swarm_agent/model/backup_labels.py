"""The service labels that ask for backups.

    swarm.backup.repository   cluster, s3:https://HOST/BUCKET[/PATH], sftp://USER@HOST[:PORT]/PATH or /FOLDER
    swarm.backup.password     the name of the secret with restic's password
    swarm.backup.keys         the name of the secret with the keys for S3 or SFTP
    swarm.backup.schedule     a cron expression (UTC); without it, backups run only on demand
    swarm.backup.keep         "7", or "last=3,daily=7,weekly=4"; the default keeps all
    swarm.backup.command      a shell command that runs in the task; its output is stored instead of the files
    swarm.backup.volumes      the mount targets to back up; the default is all managed volumes
    swarm.backup.max_pause    how long the containers may pause
    swarm.backup.before       services of the project; a deployment makes a backup before it changes one of them

The service need not mount the secrets. In a stack, STACK_NAME goes before NAME. Each volume has a restic repository of
its own, REPOSITORY/VOLUME. So volumes never wait for each other's locks.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from .backups import CLUSTER, BackupPlan
from .cron import Schedule
from .extensions import read_duration

PREFIX = "swarm.backup."
REPOSITORY = "swarm.backup.repository"
PASSWORD = "swarm.backup.password"
KEYS = "swarm.backup.keys"
SCHEDULE = "swarm.backup.schedule"
KEEP = "swarm.backup.keep"
COMMAND = "swarm.backup.command"
VOLUMES = "swarm.backup.volumes"
MAX_PAUSE = "swarm.backup.max_pause"
BEFORE = "swarm.backup.before"  # the client that deploys acts on it, so it is no part of the plan

PERIODS = ("last", "hourly", "daily", "weekly", "monthly", "yearly")

_PATH = r"(?:/[\w.@+=-]+)"
_HOST = r"(?:[a-zA-Z0-9][\w.-]*|\[[0-9a-fA-F:]+\])"
_S3 = re.compile(rf"s3:(?:https?://)?{_HOST}(?::\d{{1,5}})?{_PATH}+", re.ASCII)
_FOLDER = re.compile(rf"{_PATH}+", re.ASCII)
SFTP = re.compile(rf"sftp://(?P<user>\w[\w.-]*)@(?P<host>{_HOST})(?::(?P<port>\d{{1,5}}))?/?{_PATH}+", re.ASCII)
"""As in restic, the path is relative to the user's home unless it begins with two slashes."""


def read_repository(text: str) -> str:
    """Raises ValueError."""
    place = text.strip().rstrip("/")
    if place == CLUSTER:
        return place
    if not any(form.fullmatch(place) for form in (_S3, SFTP, _FOLDER)) or ".." in place.split("/"):
        # Not quoted, because a wrong value may hold a password.
        raise ValueError(
            "write s3:https://HOST/BUCKET, sftp://USER@HOST/PATH, an absolute folder or cluster, "
            "without spaces or passwords"
        )
    return place


def _schedule(text: str) -> str:
    Schedule.parse(text)
    return text.strip()


def _keep(text: str) -> dict[str, int]:
    found: dict[str, int] = {}
    for part in text.split(","):
        rule = re.fullmatch(rf"(?:({'|'.join(PERIODS)})=)?([1-9][0-9]{{0,5}})", part.strip())
        if rule is None or (rule[1] or "last") in found:
            raise ValueError(
                f"{text!r} does not say how many backups to keep; write a number above 0, or e.g. daily=7,weekly=4 "
                f"with each of {', '.join(PERIODS)} at most once"
            )
        found[rule[1] or "last"] = int(rule[2])
    return found


def _targets(text: str) -> list[str]:
    targets = [part.strip() for part in text.split(",")]
    if not all(target.startswith("/") for target in targets):
        raise ValueError(f"{text!r} is not a list of paths in the container; write e.g. /data,/uploads")
    return targets


def _pause(text: str) -> int:
    if not (duration := read_duration(text)):
        raise ValueError("a backup of files needs a pause; write e.g. 30s")
    return duration


def _text(text: str) -> str:
    if not text.strip():
        raise ValueError("the value is empty")
    return text.strip()


FIELDS: dict[str, tuple[str, Callable[[str], Any]]] = {
    REPOSITORY: ("repository", read_repository),
    PASSWORD: ("password_secret", _text),
    KEYS: ("keys_secret", _text),
    SCHEDULE: ("schedule", _schedule),
    KEEP: ("keep", _keep),
    COMMAND: ("command", _text),
    VOLUMES: ("targets", _targets),
    MAX_PAUSE: ("max_pause", _pause),
}


def read_plan(labels: Mapping[str, str]) -> BackupPlan | None:
    """The plan in a service's labels, or None if it has no such label. Raises ValueError."""
    values = {}
    for name in (name for name in labels if name.startswith(PREFIX) and name != BEFORE):
        if name not in FIELDS:
            raise ValueError(f"label {name} is not known; use one of {', '.join(sorted(FIELDS))}")
        field, read = FIELDS[name]
        try:
            values[field] = read(labels[name])
        except ValueError as error:
            raise ValueError(f"label {name}: {error}") from None
    if BEFORE in labels and not all(map(str.strip, labels[BEFORE].split(","))):
        raise ValueError(f"label {BEFORE}: name the services that wait for a backup, such as migrate")
    if not values and BEFORE not in labels:
        return None
    plan = BackupPlan(**values)
    _check_together(plan, labels)
    return plan


def _check_together(plan: BackupPlan, labels: Mapping[str, str]) -> None:
    in_folder = plan.repository.startswith("/") or plan.repository == CLUSTER
    for name in (REPOSITORY, PASSWORD) if in_folder else (REPOSITORY, PASSWORD, KEYS):
        if name not in labels:
            raise ValueError(f"backups need the label {name}")
    if in_folder and KEYS in labels:
        raise ValueError(f"label {KEYS} has no effect with a folder or the cluster as the repository")
    if COMMAND in labels and MAX_PAUSE in labels:
        raise ValueError(f"label {MAX_PAUSE} has no effect with {COMMAND}, which pauses nothing")


def plan_of(labels: Mapping[str, str]) -> BackupPlan | None:
    """The plan of a stored service. An older release may have stored malformed labels; they give None."""
    try:
        return read_plan(labels)
    except ValueError:
        return None
