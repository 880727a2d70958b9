"""Warns of what leads from a preview to production or to its users, and of what a preview cannot run with."""

from __future__ import annotations

import base64
import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from ..resources.inputs import is_env_name
from ..resources.previews import PreviewTarget
from ..rules import preview_risks as risks
from ..rules.address_ranges import decode_text
from ..rules.programs import name_program
from .builds import Build
from .content import Content
from .folder_ranges import LARGEST_FILE, read_settings_files
from .nodes import Node
from .project import Project

Texts = Iterator[tuple[str, str]]
"""A place as a message names it, and its text."""

_COMMANDS = ("command", "entrypoint", "healthcheck", "post_start", "pre_stop", "extra_hosts")
_MYSQL_MEMORY = 768 << 20  # MySQL 9 starts with 430 MiB, and has 550 MiB after one scan of a large table
_MOST_PLACES = 20


def list_warnings(
    project: Project, target: PreviewTarget, contents: Mapping[str, str], builds: Iterable[Build]
) -> list[str]:
    """Return the warnings about a translated preview. They quote no value but the host names of routes."""
    services = dict(project.document["services"].items())
    texts = [*_read_services(project), *_read_blobs(project, contents), *_read_sent_files(project, builds)]
    return [*_warn_of_hosts(texts, target), *_warn_of_memory(services, target)]


def _join_values(node: Node) -> str:
    children = [*node, *(child for _name, child in node.items())]
    return " ".join(map(_join_values, children)) if children else str(node.value or "")


def _read_services(project: Project) -> Texts:
    """A service's environment includes its env files."""
    for name, service in project.document["services"].items():
        for variable, node in service["environment"].items():
            yield f"{variable} of {name}", node.value or ""
        for key in _COMMANDS:
            yield f"{key} of {name}", _join_values(service[key])
        for label, node in (*service["labels"].items(), *service["deploy"]["labels"].items()):
            yield f"label {label} of {name}", node.value or ""
        for argument, node in service["build"]["args"].items():
            value = project.request.variables.get(argument, "") if node.value is None else node.value
            yield f"build argument {argument} of {name}", value


def _read_blobs(project: Project, contents: Mapping[str, str]) -> Texts:
    """Yield the secrets and configs. Small mounted files are configs too, and are named by their paths."""
    request = project.request
    paths: dict[bytes, list[str]] = {}
    for path, data in request.files.items():
        paths.setdefault(data, []).append(os.path.relpath(path, request.folder))
    for name, encoded in contents.items():
        (kind, key), data = name.split("/", 1), base64.b64decode(encoded)
        if project.document[kind].has(key):
            yield f"{kind.removesuffix('s')} {key}", decode_text(data)
            continue
        for path in paths.get(data, [f"config {key}"]):
            yield path, decode_text(data)


def _read_sent_files(project: Project, builds: Iterable[Build]) -> Texts:
    """Yield the small files of mounted folders, and each build's Dockerfile and env files.

    Source code is left out: it names production in too many harmless places."""
    for context in (it.context for it in builds if it.context is not None):
        if isinstance(context, Content):
            files = {os.path.join(context.folder, path): text for path, text in read_settings_files(context)}
        else:
            paths = [Path(part.folder, path) for part in context.parts for path in part.paths if is_env_name(path)]
            files = {str(path): _read_small_file(path) for path in paths if path.suffix not in (".example", ".sample")}
            dockerfile = context.recipe_file or os.path.join(project.request.folder, "dockerfile_inline")
            files[dockerfile] = decode_text(context.recipe)
        for path, text in files.items():
            yield os.path.relpath(path, project.request.folder), text


def _read_small_file(path: Path) -> str:
    with contextlib.suppress(OSError):  # sending the file reports that
        if path.is_file() and not path.is_symlink() and path.stat().st_size <= LARGEST_FILE:
            return decode_text(path.read_bytes())
    return ""


def _warn_of_hosts(texts: Iterable[tuple[str, str]], target: PreviewTarget) -> Iterator[str]:
    """Isolation is no excuse: a visitor's browser still follows a link, or posts a form."""
    hosts, places = target["original_hosts"], dict[str, dict[str, None]]()
    for place, text in texts:
        for host in risks.find_hosts(text, hosts, target["host"]):
            places.setdefault(host, {})[place] = None
    for host, found in sorted(places.items()):
        owner = "production's" if hosts.get(host, target["project"]) == target["project"] else "the seed's"
        listed = list(found)[:_MOST_PLACES] + ["more"] * (len(found) > _MOST_PLACES)
        yield (
            f"{owner} name {host} is in {', '.join(listed)}. If the preview should use its own address, write "
            "${SWARM_PREVIEW_URL} or ${SWARM_PREVIEW_HOST}."
        )


def _warn_of_memory(services: Mapping[str, Node], target: PreviewTarget) -> Iterator[str]:
    """A lower limit in the files is the project's own choice."""
    for name, service in services.items():
        is_capped = service["deploy"]["resources"]["limits"].get("memory") == target["memory"] < _MYSQL_MEMORY
        if is_capped and name_program(service.get("image", "")) in ("mysql", "mysql-server", "percona-server"):
            yield (
                f"MySQL commonly needs more than the {target['memory'] >> 20}M that previews get, so {name} may be "
                f"killed. An administrator can run `swarm preview set {target['project']} --memory 1G`."
            )
