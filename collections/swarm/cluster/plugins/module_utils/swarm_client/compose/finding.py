"""Finds a project's files, variables, name and profiles as `docker compose` does."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from ..resources.stack_variables import Variables
from .nodes import ComposeError, Findings, Node
from .project import outline
from .request import CLUSTER, DOT_ENV, SHELL, Layers, Request

NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDES = tuple(f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml"))
Recall = Callable[[str], Variables]
"""Returns the variables that the cluster keeps for a stack."""


def completed(
    request: Request, start: str, env_files: Sequence[str], findings: Findings, recall: Recall | None = None
) -> Request:
    """Fill in what a request leaves empty. The search for files goes upward from `start`. Raises ComposeError.

    The files, the name and the profiles are chosen before `recall` is asked, so no stored variable has a say."""
    shell = request.variables
    if not env_files and shell.get("COMPOSE_ENV_FILES", ".env").strip(",") == "":
        raise ComposeError("COMPOSE_ENV_FILES is empty; name the files in it, or unset it")
    given = env_files or filter(None, shell.get("COMPOSE_ENV_FILES", "").split(","))
    paths = [Node(os.path.normpath(os.path.join(start, path)), "") for path in given]
    reads_env = shell.get("COMPOSE_DISABLE_ENV_FILE", "").lower() not in ("1", "t", "true")
    sources, folders = list(request.sources), []
    if not sources:  # The nearest `.env` may name the files. Its values count before those of the project's.
        near = replace(request, folder=request.folder or start)
        folders = [near.folder] if reads_env else []
        variables = near.with_layers(_layers(near, shell, paths, folders, {}, Findings()), {}).variables
        sources = [*(_named_files(variables, start) or _found_files(near.folder))]
    first = next((os.path.dirname(source) for source in sources if isinstance(source, str)), start)
    request = replace(request, sources=sources, folder=request.folder or first, is_searched=not request.sources)
    folders = list(dict.fromkeys([*folders, request.folder])) if reads_env else []
    request = _with_settings(request.with_layers(_layers(request, shell, paths, folders, {}, Findings()), {}))
    name = outline(request)[0] if recall else ""
    stored = recall(name) if recall and name else {}
    return request.with_layers(_layers(request, shell, paths, folders, stored, findings), stored)


def with_stored(request: Request, stored: Variables) -> Request:
    """For a stack file, which has no `.env`."""
    return request.with_layers(_layers(request, request.variables, [], [], stored, Findings()), stored)


def _layers(
    request: Request,
    shell: Mapping[str, str],
    paths: Sequence[Node],
    folders: Sequence[str],
    stored: Variables,
    findings: Findings,
) -> Layers:
    """The cluster ranks below the env files that the user has named, and above the `.env` of the folders."""
    cluster = {name: it.value for name, it in stored.items()}
    if paths:
        files = ", ".join(request.shown(path.value) for path in paths)
        return {SHELL: shell, files: request.variables_in(paths, shell, findings, below=cluster), CLUSTER: cluster}
    local: dict[str, str] = {}
    for folder in folders:
        local = request.variables_in(request.env_files([], folder), {**local, **cluster, **shell}, findings) | local
    return {SHELL: shell, CLUSTER: cluster, DOT_ENV: local}


def _with_settings(request: Request) -> Request:
    variables = request.variables
    if not request.name and variables.get("COMPOSE_PROJECT_NAME") == "":
        raise ComposeError("COMPOSE_PROJECT_NAME is empty; name the stack in it, or unset it")
    if not request.name and not re.fullmatch(r"([a-z0-9][a-z0-9_-]*)?", variables.get("COMPOSE_PROJECT_NAME", "")):
        raise ComposeError("COMPOSE_PROJECT_NAME may have only lower-case letters, digits, hyphens and underscores")
    return replace(
        request,
        name=request.name or variables.get("COMPOSE_PROJECT_NAME", ""),
        profiles=request.profiles or [word.strip() for word in variables.get("COMPOSE_PROFILES", "").split(",")],
    )


def working_folder() -> str:
    """The path by which the shell has reached this folder. Compose keeps its links, for names and for `..`."""
    logical = os.environ.get("PWD", "")
    with contextlib.suppress(OSError):
        if os.path.isabs(logical) and os.path.samefile(os.path.normpath(logical), "."):
            return os.path.normpath(logical)
    return os.getcwd()


def _named_files(variables: Mapping[str, str], start: str) -> list[str]:
    if "COMPOSE_FILE" not in variables:
        return []
    names = variables["COMPOSE_FILE"].split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
    if not all(names):
        raise ComposeError("COMPOSE_FILE is empty or has an empty entry; name the files in it, or unset it")
    return [os.path.normpath(os.path.join(start, name)) for name in names]


def _found_files(start: str) -> list[str]:
    folder = start
    while not (found := _first(folder, NAMES)):
        if folder == os.path.dirname(folder):
            raise ComposeError(f"there is no compose.yaml or docker-compose.yml in {start} or above it")
        folder = os.path.dirname(folder)
    return [*found, *_first(folder, OVERRIDES)]


def _first(folder: str, names: Sequence[str]) -> list[str]:
    return [path for path in (os.path.join(folder, name) for name in names) if os.path.isfile(path)][:1]
