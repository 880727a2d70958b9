"""Gets a state backup out of its repository when no cluster runs. Blocking.

Workers may keep the repository, but must not see its password. So they pack it, and the restoring host opens it.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import tempfile
import time
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from swarm_agent.model.backup.backup_labels import read_repository
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.backup.backups import CLUSTER, STATE, Snapshot, newest_first
from swarm_agent.volumes.store import VolumeStore
from swarm_client.rules import backup_choice

from . import repository, room
from .errors import BackupError
from .local_repository import HOME, LocalRepository
from .restic import DUMP, WRONG_KEYS, Restic

_ADVICE = {
    "wrong password": "the password file must hold the password of the state backups",
    "Host key verification failed": "the keys file must hold the server's lines from ssh-keyscan",
    WRONG_KEYS: "the server does not accept these keys",
}
"""Without a cluster, the password and the keys come from files and not from secrets."""


def pack(data_root: Path, file: Path) -> bool:
    """Write this host's copy as a ZIP file. Returns whether it has one."""
    repo = LocalRepository(VolumeStore(data_root).home / HOME / STATE)
    if not (content := repo.content()).identity:
        return False
    file.touch(mode=0o600)
    with zipfile.ZipFile(file, "w", strict_timestamps=False) as packed:
        for name in content.files:
            packed.write(repo.path / name, name)
    return True


class FetchedState(NamedTuple):
    """`newest` is that of the same cluster. `errors` say why sources could not be read."""

    snapshot: Snapshot
    newest: Snapshot
    errors: list[str]


def fetch(sources: Sequence[str], password: bytes, keys: bytes, wanted: str, file: Path) -> FetchedState:
    """Write the newest backup that fits `wanted`, an id's beginning or a time. Raises BackupError, OSError."""
    found: dict[Snapshot, list[Restic]] = {}
    errors = []
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        for source in sources:
            try:
                scratch = Path(tempfile.mkdtemp(dir=work))
                access = Access(_location(source, scratch), password, keys)
                restic = Restic(stack.enter_context(repository.opened(access, scratch)), _ADVICE)
                for snapshot in asyncio.run(restic.snapshots()):
                    found.setdefault(snapshot, []).append(restic)
            except (BackupError, ValueError, zipfile.BadZipFile) as error:
                errors.append(f"{source}: {error}" if Path(source).is_file() else str(error))
        chosen = _newest(_select_wanted(list(found), wanted, errors), wanted, errors)
        for restic in found[chosen]:
            try:
                asyncio.run(restic.restore(chosen.id, target := Path(tempfile.mkdtemp(dir=work))))
            except BackupError as error:
                errors.append(str(error))
            else:
                file.touch(mode=0o600)
                shutil.copyfile(target / DUMP, file)
                return FetchedState(chosen, newest_first(it for it in found if it.series == chosen.series)[0], errors)
    raise BackupError("; ".join(errors))


def _location(source: str, scratch: Path) -> str:
    if not Path(source).is_file():
        if (place := read_repository(source)) == CLUSTER:
            raise BackupError("the hosts keep that repository; use restore.yml, or the files of swarmctl state pack")
        return f"{place}/{STATE}"
    with zipfile.ZipFile(source) as packed:
        room.require(scratch, sum(it.file_size for it in packed.infolist()))
        packed.extractall(scratch / STATE)  # zipfile makes no links, and keeps all names below the folder
    return str(scratch / STATE)


def _select_wanted(found: list[Snapshot], wanted: str, errors: list[str]) -> list[Snapshot]:
    try:
        if (until := backup_choice.read_time(wanted, time.time())) is None:
            return [it for it in found if it.id.startswith(backup_choice.read_id(wanted))]
        _newest(found, "", errors)  # a time must not choose among clusters
        return backup_choice.select_backups_until(found, until)
    except ValueError as error:
        raise BackupError("; ".join([str(error), *errors])) from None


def _newest(found: list[Snapshot], wanted: str, errors: list[str]) -> Snapshot:
    by_cluster = {it.series: it for it in sorted(found, key=lambda it: it.order)}
    if not by_cluster:
        raise BackupError("; ".join([f"found no state backup {wanted}".strip(), *errors]))
    if len(by_cluster) > 1:
        newest = ", ".join(f"{it.id[:8]} of {it.time[:19]}Z (cluster {it.series})" for it in by_cluster.values())
        raise BackupError(f"there are backups of several clusters; name one with --backup or swarm_backup_id: {newest}")
    return by_cluster.popitem()[1]
