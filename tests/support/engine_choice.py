"""The engine of a test's hosts and private engines, as the variables of docs/design/lab.md choose it."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.engine_folder import folder_of_environment
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE, NEWEST, RELEASES

from tests.support import programs


@dataclass(frozen=True)
class EngineChoice:
    """`engine` is a key of the lab's releases, and `store` the image store."""

    engine: str
    store: str

    @property
    def has_both_stores(self):
        return self.engine in (NEWEST, BARE)

    @property
    def folder(self):
        """The folder whose programs replace those of the newest engine, or None."""
        return folder_of_environment() if self.engine == NEWEST else None

    @property
    def version(self):
        """The engine's first two numbers, such as (29, 7)."""
        text = self.folder.read_version() if self.folder else self.engine
        return tuple(int(number) for number in text.split(".")[:2])

    @property
    def firewall(self):
        """The firewall backend of the hosts' engines."""
        return os.environ.get("LAB_FIREWALL", "iptables") if self.folder else "iptables"

    def fetch_programs(self) -> list[Path]:
        """Return the folders with this engine's programs, for the start of PATH.

        The runc of a later Debian release needs a newer C library, so this machine's runc stands in for it.
        """
        release = RELEASES[self.engine]
        unpacked = programs.unpack_debian(
            ["docker.io", "containerd"], release.newer if release.installed else release.suite
        )
        packaged = [unpacked / "usr/sbin", unpacked / "usr/bin"]
        return [self.folder.path, *packaged] if self.folder else packaged


def choose_engine(engine="", store=""):
    """Return the choice for a test that asks for this engine and store. Empty texts leave them to the variables."""
    engine = engine or os.environ.get("LAB_ENGINE") or NEWEST
    wanted = EngineChoice(engine, os.environ.get("LAB_STORE") or store or "containerd")
    return wanted if wanted.has_both_stores else EngineChoice(engine, "classic")
