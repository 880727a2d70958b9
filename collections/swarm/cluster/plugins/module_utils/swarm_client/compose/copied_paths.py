"""Finds which paths of a build context a Dockerfile can read. In doubt, it can read all of them."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator
from fnmatch import fnmatchcase

_ALL = "."


def find_patterns(dockerfile: bytes) -> list[str]:
    """Return the sources of the COPY and ADD instructions and of the bind mounts, in all stages."""
    text = dockerfile.decode("utf-8-sig", "replace")
    if re.search(r"(?im)^#\s*escape\s*=", text):
        return [_ALL]
    text = re.sub(r"\\[ \t\r]*\n", "", re.sub(r"(?m)^\s*(#.*)?\n", "", text))
    found: list[str] = []
    for verb, flags, rest in re.findall(r"(?im)^\s*(?:ONBUILD\s+)?(COPY|ADD|RUN)\s+((?:--\S+\s+)*)(.*)", text):
        if verb.upper() == "RUN":
            found += _find_mounted_sources(flags)
        elif "--from=" not in flags:
            found += _split_sources(rest.strip())
    return [
        _ALL if re.search(r"[$\\\[]|\*\*", it) else posixpath.normpath(f"/{it}").lstrip("/") or _ALL for it in found
    ]


def _find_mounted_sources(flags: str) -> Iterator[str]:
    for mount in re.findall(r"--mount=(\S+)", re.sub("[\"']", "", flags)):
        settings = dict(word.partition("=")[::2] for word in mount.split(","))
        if settings.get("type", "bind") == "bind" and "from" not in settings:
            yield settings.get("source") or settings.get("src") or _ALL


def _split_sources(arguments: str) -> list[str]:
    if re.match(r'\[\s*"', arguments):
        return re.findall(r'"([^"]*)"', arguments)[:-1]
    try:
        return shlex.split(arguments)[:-1]
    except ValueError:
        return [_ALL]


def is_copied(path: str, patterns: list[str]) -> bool:
    """Return whether a pattern names this path, a folder around it, or something inside it."""
    return any(it == _ALL or all(map(fnmatchcase, path.split("/"), it.split("/"))) for it in patterns)
