"""A job's work on an off-site repository: copy what it lacks, expire, check.

restic copies from a private repository in the job's folder. Its files are hard links to this host's copy, or come from
the other hosts. So the upload holds no lock in the cluster, and the backups can get two more tags on their way:

    source   the repository that had the backup. Only a job with that same source may expire it.
    writer   the cluster that copied it; see `Offsite.writers`.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.model.backup.backup_messages import Access, OffsiteOrder, Part, PartResult
from swarm_agent.model.backup.backups import MAX_LISTED, Snapshot, newest_first
from swarm_agent.model.errors import ClusterError, reason_of

from . import repository, retention, room
from .errors import BackupError
from .host_repositories import HostRepositories
from .local_repository import LocalRepository
from .mirror import Mirror
from .restic import NOT_DELETED, WRONG_KEYS, NoRepository, Restic
from .sync_protocol import on_disk

log = logging.getLogger(__name__)

SOURCE, WRITER = "source", "writer"
BATCH = 1000  # backups that one call of restic copies; their ids must fit on a command line

PROBE_SECONDS = 17.0
"""The API answers within 20 seconds."""
CREATE_SECONDS = 180.0

ADVICE = {
    "wrong password": (
        "if the password has changed, go back to the former one, or add the new one to all copies with restic key add; "
        "move that folder away only if another cluster or an earlier volume of this name created it"
    ),
    "Host key verification failed": "the keys file must hold the server's lines from ssh-keyscan",
    WRONG_KEYS: "the server does not accept the keys; give new ones to swarm offsite set",
    NOT_DELETED: "if the permissions of the keys have changed, run swarm offsite set again",
}

TAKEN_OVER = (
    "another cluster wrote to the repository at {when}Z, as after a restore, "
    "so this cluster has stopped writing to it; if this is "
    "the cluster to keep, turn the off-site copy off in the other, and run swarm offsite resume here"
)

Tagged = Mapping[Snapshot, Mapping[str, str]]


def as_listed(found: Tagged, writers: Sequence[str]) -> list[Snapshot]:
    """Newest first. The backups of an unknown writer get a series of their own, so that no recovery chooses them."""
    listed = []
    for snapshot, tags in found.items():
        is_known = tags.get(WRITER, writers[0]) in writers
        listed.append(snapshot if is_known else replace(snapshot, series="other-cluster"))
    return newest_first(listed)


def foreign_at(found: Tagged, writer: str) -> str:
    return max((it.time for it, tags in found.items() if tags.get(WRITER, writer) != writer), default="")


def taken_over_at(found: Tagged, order: OffsiteOrder) -> str:
    """When a cluster that was restored from this one last wrote here; "" if none has since this one's claim. The
    restored cluster knows all earlier writers, so only the former one stops."""
    unknown = (it.time for it, tags in found.items() if tags.get(WRITER, order.writers[0]) not in order.writers)
    return max((time for time in unknown if time > order.claimed_at), default="")


def missing(local: Sequence[Snapshot], there: Sequence[Snapshot]) -> list[Snapshot]:
    """Newest first, so that a large history does not delay the backup that matters most."""
    present = {it.origin for it in there}
    return newest_first(it for it in local if it.origin not in present)


def expired(found: Tagged, local: Sequence[Snapshot], source: str, part: Part) -> list[Snapshot]:
    """The off-site backups that this source has had, that it has no more, and that the rules do not keep.

    So neither a new repository nor one that has lost files passes its gaps on."""
    kept = {it.origin for it in local}
    own = [it for it, tags in found.items() if tags.get(SOURCE) == source and it.series == part.series]
    [old] = retention.choose_expired([(part, own)])
    return [it for it in old if it.origin not in kept]


@dataclass(frozen=True, slots=True)
class OffsiteJob:
    """`restic` works on the off-site repository."""

    repositories: HostRepositories
    part: Part
    order: OffsiteOrder
    restic: Restic
    work: Path
    step: Callable[[str], None]

    def _result(self, found: Tagged, error: str = "") -> PartResult:
        writers = self.order.writers
        snapshots = as_listed(found, writers)[:MAX_LISTED]
        foreign = foreign_at(found, writers[-1])
        return PartResult(volume_id=self.part.volume_id, error=error, snapshots=snapshots, foreign_at=foreign)

    def _gone(self, error: NoRepository) -> PartResult:
        advice = "restore the repository, or start a new one with swarm offsite sync --init"
        return self._result({}, f"{error}, although it held backups; {advice}")

    async def listing(self) -> PartResult:
        try:
            return self._result(await self.restic.tagged())
        except NoRepository as error:
            return self._result({}) if self.part.job.may_create else self._gone(error)

    async def copy(self) -> PartResult:
        self.step("opening the off-site repository")
        try:
            found = await self.restic.tagged()
        except NoRepository as error:
            if not self.part.job.may_create:
                return self._gone(error)
            await self.restic.init()
            found = {}
        if when := taken_over_at(found, self.order):
            return self._result(found, TAKEN_OVER.format(when=when[:16]))
        try:
            async with room.guarded(self.work):
                local, source = await self._send(found)
                found = await self.restic.tagged()
                if lacking := missing(local, as_listed(found, self.order.writers)):
                    short_id = lacking[0].id[:8]
                    raise BackupError(f"the off-site repository does not list backup {short_id} after its copy")
                if self.order.check:
                    self.step("checking the off-site repository")
                    await self.restic.check()
                if not self.order.append_only and (old := expired(found, local, source, self.part)):
                    self.step("removing old off-site backups")
                    await self.restic.forget([it.id for it in old])
                    found = {it: tags for it, tags in found.items() if it not in old}
        except (ClusterError, OSError) as error:
            with contextlib.suppress(BackupError):  # the newest backup may have arrived
                found = await self.restic.tagged()
            return self._result(found, reason_of(error))
        return self._result(found)

    async def _send(self, found: Tagged) -> tuple[list[Snapshot], str]:
        """Copy what is missing. Returns the source's backups and its tag."""
        private, there = LocalRepository(self.work / "source"), as_listed(found, self.order.writers)
        with repository.opened(self.part.access, self.work) as place:
            staged = Restic(place.beside(private.path))
            if self.part.mirroring is not None:
                source = await self._gather(private)
                local = await staged.snapshots() if source else []
            else:  # state backups in another repository; one restic cannot hold the keys of two servers
                source = hashlib.sha256(place.location.encode()).hexdigest()
                local = await Restic(place).snapshots()
                if wanted := missing(local, there):
                    await staged.init()
                    for batch in _batches(wanted):
                        await staged.copy_from(place.location, batch)
            if missing(local, there):
                self.step("copying the backups")
                tags = {SOURCE: source[:16], WRITER: self.order.writers[-1]}
                for batch in _batches(missing(await staged.snapshots(), there)):
                    await staged.add_tags(batch, tags)
                for batch in _batches(missing(await staged.snapshots(), there)):
                    await self.restic.copy_from(str(private.path), batch)
        return local, source[:16]

    async def _gather(self, private: LocalRepository) -> str:
        """Fill the private repository. Returns its identity; "" if no host has one."""
        identity = self.part.mirroring.identity if self.part.mirroring is not None else ""
        async with self.repositories.held(self.part.name) as own:
            await on_disk(_link, own, private, identity)
        await Mirror(self.repositories, private, self.part, self.step).gather()
        return await on_disk(private.identity)


def _batches(snapshots: Sequence[Snapshot]) -> list[list[str]]:
    """Their ids. The first goes alone."""
    ids = [it.id for it in snapshots]
    return [ids[:1], *(ids[start : start + BATCH] for start in range(1, len(ids), BATCH))] if ids else []


def _link(own: LocalRepository, private: LocalRepository, identity: str) -> None:
    """restic never changes a file, so the links keep this instant."""
    content = own.content()
    if content.identity and content.identity == identity:
        private.prepare(identity, 0)
        for name in content.files:
            (private.path / name).parent.mkdir(exist_ok=True)
            os.link(own.path / name, private.path / name)


_creations: dict[str, asyncio.Task[None]] = {}
"""By repository. A creation outlasts its API call, because restic cannot finish one that was interrupted."""


async def probe(access: Access, *, write: bool) -> list[Snapshot] | None:
    """Open a repository before it becomes the setting. None if it is missing; with `write`, it is created then.

    Raises BackupError."""
    try:
        async with asyncio.timeout(PROBE_SECONDS + 1):
            if earlier := _creations.get(access.repository):
                await asyncio.wait([earlier])
            try:
                with _probed(access) as restic:
                    return list(await restic.tagged(lock=write, seconds=PROBE_SECONDS - 2))
            except NoRepository:
                if write:
                    await asyncio.shield(_creation(access))
                return None
    except TimeoutError:
        raise BackupError(
            f"{access.repository} is not ready after {PROBE_SECONDS:.0f} s, so its server is slow or full; "
            "run the command again in a minute"
        ) from None


def _creation(access: Access) -> asyncio.Task[None]:
    async def create() -> None:
        with _probed(access) as restic:
            await restic.init(seconds=CREATE_SECONDS)

    def ended(task: asyncio.Task[None]) -> None:
        del _creations[access.repository]
        if not task.cancelled() and (error := task.exception()) is not None:
            log.warning("cannot create the off-site repository: %s", error)

    if access.repository not in _creations:
        _creations[access.repository] = asyncio.create_task(create(), name="off-site repository")
        _creations[access.repository].add_done_callback(ended)
    return _creations[access.repository]


@contextlib.contextmanager
def _probed(access: Access) -> Iterator[Restic]:
    advice = ADVICE | {
        "wrong password": "it has the state backups of another cluster; use another path, or restore that cluster",
        WRONG_KEYS: "the server does not accept the keys",
    }
    with tempfile.TemporaryDirectory() as scratch, repository.opened(access, Path(scratch)) as place:
        yield Restic(place, advice)
