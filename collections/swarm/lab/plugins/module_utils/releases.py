"""The engine versions for lab hosts, and the Debian release that provides each.

A host runs the Debian release that packages its engine. The newest engine is packaged only for a future release. In
that case the engine's packages come from the future release, and everything else comes from the stable release.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Release:
    """Where an engine comes from.

    suite: the hosts' Debian release.
    packages: the packages that the engine needs in addition to the common list.
    newer: a later Debian release, from which apt can install only the engine's packages.
    installed: whether that newer engine is preinstalled. If not, its packages are in OFFERED for an offline upgrade.
    """

    suite: str
    packages: tuple[str, ...] = ()
    newer: str = ""
    installed: bool = False


ENGINES = {
    "20.10": Release("bookworm", newer="forky"),
    "26.1": Release("trixie", ("docker-cli", "docker-buildx"), newer="forky"),
    "28.5": Release("trixie", ("docker-cli", "docker-buildx"), newer="forky", installed=True),
}
OLDEST, *_, NEWEST = ENGINES
SUITES = {release.suite: engine for engine, release in ENGINES.items() if not release.installed}
"""The engine that each Debian release packages."""
BARE = "bare"
"""Takes the place of an engine's version for hosts that have none. They run Debian sid, and can install its engine."""
ARM = "arm64"
"""Takes that place for the emulated arm64 host, which has the engine of its Debian release."""
RELEASES = {**ENGINES, BARE: Release("sid"), ARM: Release("trixie", ("docker-cli", "docker-buildx"))}
OFFERED = "/usr/share/lab/packages"
"""Folder on hosts with an old engine. It holds an apt repository with the packages of the newest engine."""
