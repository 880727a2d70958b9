"""Runs restic, version 0.14 or later, on one repository.

A snapshot has one entry at its top: the folder `data` with a volume's files, or the file `dump`. Its tags hold what
the cluster must know about it, so the repository alone is enough to list and restore backups.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import json
import re
import shutil
import signal
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from swarm_agent.model.backups import Snapshot
from swarm_agent.model.times import parse_rfc3339, rfc3339

from .errors import BackupError
from .repository import Repository

DATA, DUMP = "data", "dump"

OPEN_SECONDS = 120.0
"""The time for reading a repository's list. Newer versions would retry an unreachable server for 15 minutes."""

STOP_SECONDS = 10.0  # for restic to remove its lock
INCOMPLETE = 3  # exit code: it wrote a snapshot but could not read some files
MAX_ERROR = 4096  # bytes of its error output that are kept

_MISSING = re.compile(
    r"unable to open config file.*(does not exist|no such file)|repository does not exist", re.IGNORECASE
)
_ADVICE = {
    "read-only file system": "add the folder to swarm_backup_folders in the inventory, and run site.yml",
    "wrong password": "the secret in swarm.backup.password must hold the password that created the repository",
    "Host key verification failed": "the secret in swarm.backup.keys must hold the server's lines from ssh-keyscan",
}


class NoRepository(BackupError):
    """The server answers, but it has no repository at this place."""


class Restic:
    """Each method raises BackupError."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository

    async def init(self) -> None:
        await self._run("init")

    async def snapshots(self) -> list[Snapshot]:
        """The cluster's backups, newest first. Raises NoRepository."""
        listed = json.loads(await self._run("snapshots", "--no-lock", "--json", seconds=OPEN_SECONDS)) or []
        found = [snapshot for snapshot in map(_snapshot, listed) if snapshot is not None]
        return sorted(found, key=lambda snapshot: snapshot.time, reverse=True)

    async def backup(self, folder: Path, name: str, snapshot: Snapshot) -> None:
        """Store `data` or `dump` of the folder, with the time and tags of `snapshot`. `name` is the volume's."""
        await self._run("unlock")  # only the locks of processes that are gone
        time = f"{datetime.datetime.fromisoformat(snapshot.time):%Y-%m-%d %H:%M:%S}"
        tags = f"series={snapshot.series},generation={snapshot.generation},job={snapshot.job},size={snapshot.size}"
        entry = DUMP if snapshot.dump else DATA
        options = ["--quiet", "--force", f"--host={name}", "--time", time, "--tag", f"kind={entry},{tags}"]
        try:
            await self._run("backup", *options, entry, cwd=folder)
        except _Incomplete:
            partial = [found.id for found in await self.snapshots() if found.job == snapshot.job]
            await self._run("forget", *partial)
            raise

    async def expire(self, series: str, keep: Mapping[str, int]) -> None:
        """Delete the backups of this series that no rule keeps."""
        rules = [f"--keep-{period}={count}" for period, count in keep.items()]
        await self._run("forget", "--quiet", "--prune", "--tag", f"series={series}", "--group-by", "", *rules)

    async def restore(self, snapshot_id: str, target: Path) -> None:
        """Write the snapshot's entry into `target`, and read it again to verify it."""
        sparse = ["--sparse"] if b"--sparse" in await self._run("restore", "--help") else []
        # No lock: a lost host may have left an exclusive one, which would hold up its recovery for half an hour.
        await self._run("restore", "--quiet", "--no-lock", "--verify", *sparse, "--target", str(target), snapshot_id)

    async def _run(self, verb: str, *arguments: str, cwd: Path | None = None, seconds: float | None = None) -> bytes:
        process = await self._start([verb, *self._repository.options, *arguments], cwd)
        assert process.stdout is not None and process.stderr is not None
        errors = bytearray()
        try:
            async with asyncio.timeout(seconds):
                output, _, code = await asyncio.gather(
                    process.stdout.read(), _keep_end(process.stderr, errors), process.wait()
                )
        except TimeoutError:
            errors += f"\nno answer within {seconds:.0f} s".encode()
            raise self._failure(verb, 1, errors) from None
        finally:
            await _stop(process)
        if code != 0:
            raise self._failure(verb, code, errors)
        return output

    async def _start(self, arguments: list[str], cwd: Path | None) -> asyncio.subprocess.Process:
        for program in ("setpriv", "restic", *(["ssh"] if self._repository.location.startswith("sftp:") else [])):
            if shutil.which(program) is None:
                raise BackupError(f"{program} is not installed on this host; run site.yml")
        # systemd ends only the agent's own process. With setpriv, the kernel then ends restic.
        return await asyncio.create_subprocess_exec(
            "setpriv", "--pdeathsig", "INT", "restic", *arguments,
            cwd=cwd, env=self._repository.environment,
            stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip

    def _failure(self, verb: str, code: int, errors: bytearray) -> BackupError:
        text, location = errors.decode(errors="replace"), self._repository.location
        if _MISSING.search(text):
            return NoRepository(f"there is no repository at {location}")
        for secret in self._repository.hidden:
            text = text.replace(secret, "…")
        message = f"restic {verb} failed for {location}: {_summary(text) or f'exit code {code}'}"
        message += "".join(f"; {advice}" for sign, advice in _ADVICE.items() if sign in text)
        return _Incomplete(message) if (verb, code) == ("backup", INCOMPLETE) else BackupError(message)


class _Incomplete(BackupError):
    """restic wrote a snapshot that lacks some files."""


def _summary(errors: str) -> str:
    """The last few lines that say something. With --json, newer versions print their last error as JSON."""
    lines = []
    for line in errors.partition("Is there a repository")[0].splitlines():
        lines.append(line.rpartition('"message":"')[2].removesuffix('"}').replace("\\n", " ").strip())
    return "; ".join([line.removeprefix("Fatal: ")[:200] for line in dict.fromkeys(lines) if line][-3:])


def _snapshot(listed: Mapping[str, Any]) -> Snapshot | None:
    """None for a snapshot that the cluster did not write."""
    tags = dict(tag.partition("=")[::2] for tag in listed.get("tags") or ())
    try:
        return Snapshot(
            id=listed["id"],
            time=rfc3339(parse_rfc3339(listed["time"])),
            dump={DATA: False, DUMP: True}[tags["kind"]],
            size=int(tags["size"]),
            series=tags["series"],
            generation=int(tags["generation"]),
            job=tags["job"],
        )
    except (KeyError, ValueError):
        return None


async def _keep_end(stream: asyncio.StreamReader, kept: bytearray) -> None:
    while piece := await stream.read(MAX_ERROR):
        kept += piece
        del kept[:-MAX_ERROR]


async def _stop(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            process.send_signal(signal.SIGINT)
            try:
                async with asyncio.timeout(STOP_SECONDS):
                    await process.wait()
            except TimeoutError:
                process.kill()
                await process.wait()
