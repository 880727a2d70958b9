"""Gives the docker CLI of a test's user the plugin buildx, without installing anything on this machine."""

from __future__ import annotations

from pathlib import Path

from tests.support import programs

RELEASE = "forky"  # Compose 5 refuses the buildx of Debian 13, and that of conda-forge


def fetch_buildx() -> Path:
    return programs.unpack_debian(["docker-buildx"], RELEASE) / "usr/libexec/docker/cli-plugins/docker-buildx"


def configure_buildx(config: Path) -> dict[str, str]:
    """Put the plugin into a folder of the CLI's configuration, and return the variables that select both."""
    plugin = config / "cli-plugins/docker-buildx"
    if not plugin.exists():
        plugin.parent.mkdir(parents=True, exist_ok=True)
        plugin.symlink_to(fetch_buildx())
    return {"DOCKER_CONFIG": str(config), "DOCKER_BUILDKIT": "1"}  # CLI 20.10 needs the second


def hide_buildx(config: Path) -> dict[str, str]:
    """Return the variables of a user without the plugin. A broken one hides any that this machine has."""
    (config / "cli-plugins").mkdir(parents=True)
    (config / "cli-plugins/docker-buildx").touch()
    return {"DOCKER_CONFIG": str(config), "DOCKER_BUILDKIT": ""}
