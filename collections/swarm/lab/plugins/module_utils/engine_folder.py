"""A folder of engine programs, laid out as in Docker's static archive. It takes the place of the newest engine.

The hosts keep Debian's packages, with their units and buildx. A second layer of the image replaces the programs.
"""

from __future__ import annotations

import hashlib
import os
import re
from dataclasses import dataclass
from pathlib import Path

from .command import LabError, run
from .engine import docker, docker_attempt

VARIABLE = "LAB_ENGINE_FOLDER"
PLACES = {
    "dockerd": "/usr/sbin/dockerd",
    "docker-proxy": "/usr/sbin/docker-proxy",
    "docker": "/usr/bin/docker",
    "docker-init": "/usr/bin/tini-static",
    "containerd": "/usr/bin/containerd",
    "containerd-shim-runc-v2": "/usr/bin/containerd-shim-runc-v2",
    "ctr": "/usr/bin/ctr",
    "runc": "/usr/sbin/runc",
}
"""The programs of the archive, and the file of Debian's packages that each one replaces."""


@dataclass(frozen=True, slots=True)
class EngineFolder:
    """A folder with `dockerd`. Debian's program stands in for each other one that the folder lacks."""

    path: Path

    @property
    def programs(self) -> list[Path]:
        return [self.path / name for name in PLACES if (self.path / name).is_file()]

    def read_version(self) -> str:
        """Ask dockerd for its version, such as 29.7.2."""
        printed = run([str(self.path / "dockerd"), "--version"])
        version = re.search(r"\d+\.\d+\.\d+", printed)
        if version is None:
            raise LabError(f"{self.path}/dockerd names no version: {printed.strip()}")
        return version[0]

    def tag_on(self, base: str) -> str:
        """Return the tag of the image that has these programs on top of the image `base`."""
        stamps = [(str(program), program.stat().st_size, program.stat().st_mtime_ns) for program in self.programs]
        digest = hashlib.sha256(repr((stamps, PLACES)).encode()).hexdigest()[:12]
        return f"{base}-with-{self.read_version()}-{digest}"

    def build_on(self, base: str) -> None:
        """Make that image."""
        container = docker("create", base, "true").strip()
        try:
            for program in self.programs:
                docker("cp", "--follow-link", str(program), f"{container}:{PLACES[program.name]}")
            docker("commit", container, self.tag_on(base), timeout=300)
        finally:
            docker_attempt("rm", container)


def open_folder(path: str) -> EngineFolder | None:
    """Return the folder at this path, or None for an empty path. The folder that holds `docker/` is accepted too."""
    if not path:
        return None
    given = Path(path).resolve()
    for folder in (given, given / "docker"):
        if (folder / "dockerd").is_file():
            return EngineFolder(folder)
    raise LabError(f"{given} has no dockerd: set {VARIABLE} to the unpacked static archive of Docker")


def folder_of_environment() -> EngineFolder | None:
    return open_folder(os.environ.get(VARIABLE, ""))
