# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds a project's files, variables, name and profiles as `docker compose` does."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import replace

from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import ComposeError, Findings, Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Request, with_env_files

NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDES = tuple(f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml"))


def completed(request: Request, start: str, env_files: Sequence[str], findings: Findings) -> Request:
    """Fill in what a request leaves empty. The search for files goes upward from `start`. Raises ComposeError."""
    given = env_files or filter(None, request.variables.get("COMPOSE_ENV_FILES", "").split(","))
    paths = [Node(os.path.join(start, path), "") for path in given]
    sources = list(request.sources)
    if not sources:  # `.env` may name the files
        near = replace(request, folder=request.folder or start)
        sources = [*_files(with_env_files(near, paths, near.folder, request.variables, Findings()), near.folder)]
    first = next((os.path.dirname(source) for source in sources if isinstance(source, str)), start)
    request = replace(request, sources=sources, folder=request.folder or first)
    variables = with_env_files(request, paths, request.folder, request.variables, findings)
    if not request.name and not re.fullmatch(r"([a-z0-9][a-z0-9_-]*)?", variables.get("COMPOSE_PROJECT_NAME", "")):
        raise ComposeError("COMPOSE_PROJECT_NAME may have only lower-case letters, digits, hyphens and underscores")
    return replace(
        request,
        variables=variables,
        name=request.name or variables.get("COMPOSE_PROJECT_NAME", ""),
        profiles=request.profiles or [word.strip() for word in variables.get("COMPOSE_PROFILES", "").split(",")],
    )


def _files(variables: dict[str, str], start: str) -> list[str]:
    if variables.get("COMPOSE_FILE"):
        names = variables["COMPOSE_FILE"].split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
        return [os.path.normpath(os.path.join(start, name)) for name in names]
    folder = start
    while not (found := _first(folder, NAMES)):
        if folder == os.path.dirname(folder):
            raise ComposeError(f"there is no compose.yaml or docker-compose.yml in {start} or above it")
        folder = os.path.dirname(folder)
    return [*found, *_first(folder, OVERRIDES)]


def _first(folder: str, names: Sequence[str]) -> list[str]:
    return [path for path in (os.path.join(folder, name) for name in names) if os.path.isfile(path)][:1]
