# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates `build` into the arguments of `docker build`, and a hash that tells when the image must be built again."""

from __future__ import annotations

import hashlib
import json
import os
import re
from dataclasses import dataclass, field

from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.build_context import (
    OWN_DOCKERFILE,
    Context,
    rules_of,
)
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.objects import Objects
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import with_context
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.shapes import is_url
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.yaml_text import decode

_OPTIONS = {"target": "--target", "network": "--network", "shm_size": "--shm-size"}
_LISTS = {"cache_from": "--cache-from", "no_cache_filter": "--no-cache-filter"}


@dataclass(frozen=True)
class Build:
    """One run of `docker build`. It reads `context` as an archive on standard input, unless the context is a URL.

    `environment` holds build secrets. `local` is a key that needs the user's machine during the build, if there is one.
    """

    digest: str
    arguments: list[str]
    context: Context | None
    local: Node | None
    environment: dict[str, str] = field(repr=False)


def build_of(service: Node, objects: Objects, digests: dict[str, str]) -> Build:
    """Translate a service's build. `digests` remembers the contexts that are hashed. Raises ComposeError."""
    build = with_context(service, objects.project.request.folder)["build"]
    environment: dict[str, str] = {}
    arguments = [*_arguments(build, objects), *_secrets(build, objects, environment)]
    arguments += [f"--platform={service.get('platform')}"] if service["platform"] else []
    context, content = None, ""
    if is_url(build.get("context")):
        arguments += [f"--file={build.get('dockerfile', 'Dockerfile')}", "--", build.get("context")]
    else:
        try:
            context = _context(build)
            key = repr(context)
            content = digests[key] = digests.get(key) or context.digest()
        except OSError as error:
            raise build.error(f"cannot read {error.filename}: {error.strerror}") from None
        except re.error as error:
            raise build.error(f".dockerignore has an invalid pattern: {error}") from None
        arguments += [f"--file={context.dockerfile}", "-"]
    digest = hashlib.sha256(json.dumps([content, arguments]).encode()).hexdigest()[:16]
    return Build(digest, arguments, context, build["secrets"] or build["ssh"] or None, environment)


def _context(build: Node) -> Context:
    folder = build.get("context")
    if build["dockerfile_inline"] and build["dockerfile"]:
        raise build["dockerfile"].error("a build cannot have both dockerfile and dockerfile_inline; remove one")
    path = os.path.normpath(os.path.join(folder, build.get("dockerfile") or "Dockerfile"))
    if not build["dockerfile"] and not os.path.exists(path) and os.path.exists(os.path.join(folder, "dockerfile")):
        path = os.path.join(folder, "dockerfile")
    recipe = build.get("dockerfile_inline", "").encode() or _read(path)
    is_inside = path.startswith(os.path.join(folder, "")) and not build["dockerfile_inline"]
    ignore = next(filter(os.path.isfile, (f"{path}.dockerignore", os.path.join(folder, ".dockerignore"))), None)
    rules = rules_of(decode(_read(ignore), ignore)) if ignore else []
    return Context(folder, os.path.relpath(path, folder) if is_inside else OWN_DOCKERFILE, recipe, rules)


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _arguments(build: Node, objects: Objects) -> list[str]:
    variables = objects.project.request.variables
    values = {name: variables.get(name) if node.value is None else node.value for name, node in build["args"].items()}
    found = [f"--build-arg={name}={value}" for name, value in sorted(values.items()) if value is not None]
    found += [f"--label={name}={node.value or ''}" for name, node in build["labels"].items()]
    found += [f"{option}={build.get(key)}" for key, option in _OPTIONS.items() if build[key]]
    found += [f"{option}={item.value}" for key, option in _LISTS.items() for item in build[key]]
    found += [f"--add-host={name}:{item.value}" for name, node in build["extra_hosts"].items() for item in node]
    found += [f"--ulimit={name}={node.get('soft')}:{node.get('hard')}" for name, node in build["ulimits"].items()]
    found += [option for key, option in (("no_cache", "--no-cache"), ("pull", "--pull")) if build[key]]
    for name, node in build["ssh"].items():
        path = os.path.join(objects.project.request.folder, os.path.expanduser(node.value or ""))
        found.append(f"--ssh={name}={path}" if node else f"--ssh={name}")
    for name, node in build["additional_contexts"].items():
        if not is_url(node.value or ""):
            raise node.error("only images and URLs can be further contexts; move the files into the build's context")
        found.append(f"--build-context={name}={node.value}")
    return found


def _secrets(build: Node, objects: Objects, environment: dict[str, str]) -> list[str]:
    found = []
    for item in build["secrets"]:
        entry = objects.declared("secrets", item.get("source", ""), item)
        name = entry.get("environment")
        if not entry["file"] and name not in objects.project.request.variables:
            raise item.error("a build secret needs a file, or an environment variable that is set")
        if not entry["file"]:
            environment[name] = objects.project.request.variables[name]
        source = f"src={entry.get('file')}" if entry["file"] else f"env={name}"
        found.append(f"--secret=id={item.get('target') or item.get('source')},{source}")
    return found
