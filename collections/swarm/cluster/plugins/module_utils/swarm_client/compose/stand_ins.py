"""Writes the env files that services get as files, from the stored variables.

A file that was imported has only the stored variables, so it is the same from every machine. Otherwise `.env` gets
the stored variables on top of its own. Only env files are replaced: whoever stores a variable must not be able to
replace a script of the project.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ..deploy.desired import OWN_HEADER, STAND_IN_HEADER
from ..resources.inputs import is_env_name
from .env_files import EnvFiles
from .nodes import ComposeError, Findings, Node
from .request import DOT_ENV, Request
from .variables import parse_entries, parse_env_file
from .yaml_text import decode_text

_PLAIN = re.compile(r"[\w@%+=:,./-]*", re.ASCII)
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})


@dataclass(frozen=True)
class StandIn:
    """The content of an env file."""

    content: bytes = field(repr=False)
    own: list[str]  # the variables that this machine's version gives
    notes: list[str]  # for the plan, if a service gets the file


def write_stand_ins(document: Node, request: Request, files: EnvFiles) -> dict[str, StandIn]:
    """Return the files that the stored variables stand in for, by absolute path."""
    if request.stack_file or not request.stored:
        return {}
    paths = {os.path.relpath(path, request.folder): path for path in _list_sent_files(document, request)}
    known = {os.devnull, *files.named, *paths}
    found = {}
    for file, path in paths.items():
        if os.path.isdir(path) or not (file in files.named or is_env_name(file)):
            continue
        imported = [name for name, it in request.stored.items() if file in it.files]
        homeless = [name for name, it in request.stored.items() if file == DOT_ENV and known.isdisjoint(it.files)]
        if imported or homeless:
            found[path] = _write_stand_in(path, [*imported, *homeless], bool(imported), request, files)
    return found


def _list_sent_files(document: Node, request: Request) -> Iterator[str]:
    """Yield the files of secrets, configs and mounts, and an imported `.env` in a read-only folder."""
    dot_env = os.path.join(request.folder, DOT_ENV)
    is_imported = any(DOT_ENV in it.files for it in request.stored.values())
    for _key, entry in (*document["secrets"].items(), *document["configs"].items()):
        if entry["file"]:
            yield entry.get("file")
    for _name, service in document["services"].items():
        for mount in (it for it in service["volumes"] if it.get("type") == "bind" and it["source"]):
            source = mount.get("source")
            if mount["source"].text.startswith("/") and not f"{source}/".startswith(f"{request.folder}/"):
                continue  # a path on the hosts
            yield source
            if is_imported and mount["read_only"] and dot_env.startswith(f"{source}/"):
                yield dot_env


def _write_stand_in(path: str, members: list[str], is_imported: bool, request: Request, files: EnvFiles) -> StandIn:
    file = os.path.relpath(path, request.folder)
    local = {} if request.lacks_file(path) else _split_entries(request.read_content(Node(path, "")), file)
    members = [*members, *(name for name in local if file == DOT_ENV and name in request.stored)]
    lines = {name: f"{name}={quote_value(files.choose_value(name, file))}" for name in sorted(members)}
    files.handed.update(lines)
    only_here = [name for name in local if name not in lines and not name.startswith("COMPOSE_")]
    own, left_out = ([], only_here) if is_imported else (only_here, [])
    notes = [f"Tasks get the file {file} with the stored variables."]
    if left_out:
        notes.append(f"The tasks' {file} lacks {', '.join(left_out)}, which only this machine's {file} has.")
    own_lines = [OWN_HEADER, *(local[name] for name in own)] if own else []
    text = "\n".join([STAND_IN_HEADER, *lines.values(), *own_lines, ""])
    return StandIn(text.encode(errors="surrogateescape"), own, notes)


def _split_entries(data: bytes, file: str) -> Mapping[str, str]:
    """Return each entry as it is written. The application may read another dialect than Compose does."""
    lines = decode_text(data, file).split("\n")
    try:
        starts = [(line - 1, name) for line, name, _template in parse_entries(data, file)]
    except ComposeError:
        return {name: f"{name}={value}" for name, value in parse_env_file(data, file, {}, Findings(), raw=True).items()}
    ends = [*(start for start, _name in starts[1:]), len(lines)]
    return {name: "\n".join(lines[start:end]).rstrip() for (start, name), end in zip(starts, ends, strict=False)}


def quote_value(value: str) -> str:
    """Return a value in the simplest form that an env file can hold it in, on one line."""
    if _PLAIN.fullmatch(value):
        return value
    if not re.search(r"['\n\r]|\\(\\|\Z)", value):
        return f"'{value}'"
    return f'"{value.translate(_ESCAPES)}"'
