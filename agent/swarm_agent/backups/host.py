"""This host's backup jobs: runs those that the leader orders, ends the others, and reports their progress."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from swarm_agent.model.backup.backup_messages import BackupOrders, BackupReport, JobOrder, JobProgress, PartResult
from swarm_agent.model.backup.backups import STATE, JobAction
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.system.background import end, is_set_within
from swarm_agent.system.engine import EngineHttp
from swarm_agent.volumes import programs

from . import dump, host_folders, pause
from .errors import BackupError
from .host_repositories import HostRepositories
from .job import JobRun
from .job_parts import SaveState, Shared, Volumes
from .meeting import Alone, Meeting
from .restic_memory import WAITING, ResticPriority, set_priority
from .working_copies import WorkingCopies

log = logging.getLogger(__name__)

RETRY = 5.0  # seconds until the folders are looked at again after an error
LOOK_EVERY = 60.0  # seconds within which the leader hears of a repository that somebody has deleted
ROOM_EVERY = 2.0  # seconds within which working copies give way on a disk that fills
MAX_DEATHS = 3  # of the agent during one job, which may be their cause


class HostBackups:
    """Nothing runs before the first orders, and a cluster without backups sends none."""

    def __init__(
        self,
        engine: EngineHttp,
        volumes: Volumes,
        publish: Callable[[BackupReport], None],
        certificate: Callable[[], NodeCertificate],
        port: int,
        save_state: SaveState,
    ) -> None:
        self.repositories = HostRepositories(volumes.root, certificate, port, self._tell)
        self._shared = Shared(engine, volumes, self.repositories, save_state, WorkingCopies(volumes.root))
        self._publish = publish
        self._orders: dict[str, JobOrder] = {}
        self._runs: dict[str, asyncio.Task[None]] = {}  # ended ones stay, so that they do not run again
        self._progress: dict[str, JobProgress] = {}
        self._meetings: dict[str, Meeting] = {}
        self._installing: set[str] = set()  # the jobs whose run puts a restored folder in place
        self._volume_ids: list[str] = []
        self._wake = asyncio.Event()
        self._loop: asyncio.Task[None] | None = None

    def order(self, message: BackupOrders) -> None:
        self._orders = {order.id: order for order in message.orders}
        self._volume_ids = message.volume_ids
        for id_, meeting in self._meetings.items():
            meeting.hear(self._orders[id_].joint_pause if id_ in self._orders else None)
        self.repositories.admit(message.grants)
        self._wake.set()
        if self._loop is None:
            self._loop = asyncio.create_task(self._follow_orders(), name="backup orders")

    async def stop(self) -> None:
        """End all jobs. Their containers run again when this returns."""
        await end(self._loop)
        self.repositories.admit(())
        for run in self._runs.values():
            _cancel_once(run)
        await asyncio.gather(*self._runs.values(), return_exceptions=True)
        self._shared.working_copies.close()

    async def _follow_orders(self) -> None:
        while True:
            self._wake.clear()
            try:
                await self._reconcile()
                await self._rest()
            except (ClusterError, OSError) as error:
                log.warning("cannot clean up after backup jobs: %s", reason_of(error))
                await is_set_within(self._wake, RETRY)

    async def _rest(self) -> None:
        copies = self._shared.working_copies
        period = ROOM_EVERY if copies.has_idle else LOOK_EVERY
        for _look in range(round(LOOK_EVERY / period)):
            if await is_set_within(self._wake, period) or (copies.has_idle and not await copies.has_room(0)):
                return

    async def _reconcile(self) -> None:
        for id_, run in list(self._runs.items()):
            is_superseded = id_ in self._orders and _is_committed(self._orders[id_]) and id_ not in self._installing
            if run.cancelled() or (run.done() and (id_ not in self._orders or is_superseded)):
                del self._runs[id_]
                self._installing.discard(id_)
                self._progress.pop(id_, None)
                self._tell()
            elif id_ not in self._orders:
                _cancel_once(run)  # not awaited: a program on a dead mount may never end
        for order in self._orders.values():
            if order.parts and order.id not in self._runs:
                self._installing |= {order.id} if _is_committed(order) else set()
                self._runs[order.id] = asyncio.create_task(self._run(order), name=f"backup job {order.id}")
                self._runs[order.id].add_done_callback(lambda _: self._wake.set())
        home = await self._home()
        for folder in list(home.iterdir()) if home.is_dir() else ():
            if folder.name not in self._orders and folder.name not in self._runs:
                await self._undo(folder)
                await programs.delete(folder)
        await self._shared.working_copies.sweep(self._volume_ids)
        await self.repositories.look()

    async def _undo(self, folder: Path) -> None:
        """End what a dead agent's job has left in the containers."""
        await pause.resume(self._shared.engine, folder)
        await dump.end_command(folder)

    async def _home(self) -> Path:
        return await self._shared.volumes.root() / "backups"

    async def _run(self, order: JobOrder) -> None:
        progress, part = JobProgress(id=order.id), order.parts[0]

        def note(**news: Any) -> None:
            nonlocal progress
            progress = replace(progress, **news)
            self._report(progress)

        def tell_waiting(is_waiting: bool) -> None:
            self._report(replace(progress, step=WAITING) if is_waiting else progress)

        is_joint = part.job.action is JobAction.BACKUP and bool(part.job.partner_jobs)
        meeting = Meeting(lambda ticket, gate: note(ticket=ticket, gate=gate)) if is_joint else Alone()
        meeting.hear(self._orders.get(order.id, order).joint_pause)
        self._meetings[order.id] = meeting
        set_priority(_choose_priority(order), tell_waiting)
        try:
            folder = await self._home() / order.id
            await self._undo(folder)
            with _count_start(folder):
                if part.job.committed and part.folder is not None:
                    async with self._shared.copying:  # two folders may overlap
                        await host_folders.install(
                            self._shared.engine, part.folder, folder, part.job.started_at, lambda it: note(step=it)
                        )
                    results = [PartResult(volume_id=part.volume_id)]
                else:
                    results = await JobRun(self._shared, order, folder, lambda text: note(step=text), meeting).run()
        except Exception as error:
            if not isinstance(error, ClusterError | OSError):
                log.exception("backup job %s failed", order.id)
            results = [PartResult(volume_id=it.volume_id, error=reason_of(error)) for it in order.parts]
        finally:
            del self._meetings[order.id]
        results = [replace(result, is_installed=part.job.committed) for result in results]
        self._report(JobProgress(id=order.id, results=results))

    def _report(self, progress: JobProgress) -> None:
        if self._progress.get(progress.id) != progress:
            self._progress[progress.id] = progress
            self._tell()

    def _tell(self) -> None:
        self._publish(BackupReport(jobs=list(self._progress.values()), repositories=self.repositories.found))


def _is_committed(order: JobOrder) -> bool:
    return any(part.job.committed for part in order.parts)


def _choose_priority(order: JobOrder) -> ResticPriority:
    """Return the job's priority. The state's off-site copy is small, and must not wait for that of a large volume."""
    part = order.parts[0]
    if part.job.action is JobAction.OFFSITE:
        return ResticPriority.BACKUP if part.volume_id == STATE else ResticPriority.UPLOAD
    return ResticPriority.BACKUP if part.job.action is JobAction.BACKUP else ResticPriority.URGENT


@contextlib.contextmanager
def _count_start(folder: Path) -> Iterator[None]:
    """Count the agents that die inside the block, with one byte each. Raises BackupError after too many."""
    starts = folder / "starts"
    if starts.exists() and starts.stat().st_size >= MAX_DEATHS:
        raise BackupError(
            f"the agent has died {MAX_DEATHS} times during this job, so the job was given up; "
            "see `journalctl -u swarm-agent` on that host, and check its memory"
        )
    with contextlib.suppress(OSError):  # the job has better words for a full disk
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with starts.open("ab") as file:
            file.write(b".")
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            starts.unlink()


def _cancel_once(run: asyncio.Task[None]) -> None:
    """A second cancellation would interrupt its clean-up."""
    if not run.cancelling():
        run.cancel()
