"""Paths in a container, and the label for those with temporary data."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from .words import split_list

SCRATCH = "swarm.volumes.scratch"
"""On a service: the folders whose data need not last, with commas between them, or "all"."""


def clean_path(path: str) -> str:
    """Return a path in a container as the engine understands it."""
    return posixpath.normpath("/" + path.lstrip("/"))


def is_inside(path: str, folder: str) -> bool:
    """Return whether a path is the folder, or below it."""
    return f"{clean_path(path)}/".startswith(f"{clean_path(folder).rstrip('/')}/")


def list_scratch(labels: Mapping[str, str]) -> list[str]:
    return split_list(labels.get(SCRATCH, ""))


def is_scratch(labels: Mapping[str, str], folder: str) -> bool:
    return any(word == "all" or clean_path(word) == clean_path(folder) for word in list_scratch(labels))


def is_in_scratch(labels: Mapping[str, str], file: str) -> bool:
    return any(word == "all" or is_inside(file, word) for word in list_scratch(labels))
