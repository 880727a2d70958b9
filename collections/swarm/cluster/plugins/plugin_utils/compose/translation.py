# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates a loaded project into the objects of a stack: the input of module_utils/stack.py."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.service_values import image_name
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.builds import Build, build_of
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.keys import FILE
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.mounts import is_plain_volume, ties_to_a_host
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.networking import check_published_once
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import ComposeError, Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.objects import Objects
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.order import in_cluster, jobs_in, label_of, needs_of
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Project
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.services import service_of
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.shapes import Fate, keys_in

_SERVICE_NAME = re.compile(r"[a-zA-Z0-9]([-_]*[a-zA-Z0-9])*")
_LONGEST_NAME = 63


@dataclass(frozen=True)
class Translation:
    """`desired` is plain data without secrets. `contents` has the secrets and configs, and `builds` is by digest."""

    desired: dict[str, Any]
    contents: dict[str, str]
    builds: dict[str, Build]


def translate(project: Project) -> Translation:
    """Translate a project. Raises ComposeError with all errors that it found."""
    objects, findings, services = Objects(project), project.findings, project.document["services"]
    if not services:
        hint = f"; {', '.join(project.inactive)} need a profile" if project.inactive else ""
        raise services.error(f"the file declares no services{hint}")
    if not project.name:
        raise ComposeError("the folder's name gives no name for the stack; set name in the compose file")
    _report_fates(project)
    check_published_once(services, objects)
    needs = needs_of(project)
    jobs = jobs_in(needs) | {name for name, node in services.items() if node["deploy"].get("mode", "").endswith("-job")}
    builds, built = _builds(services, objects)
    found, steps = {}, {}
    for name, service in services.items():
        with findings.collecting():
            _check_name(name, service, project)
            params = service_of(name, service, _image(name, service, project), name in jobs, objects)
            params["labels"].update(label_of(needs[name], jobs))
            after, build = list(map(in_cluster, needs[name])), built.get(image_name(params["image"]))
            found[in_cluster(name)], steps[in_cluster(name)] = params, _step(service, params, after, build)
    for kind in objects.blobs if objects.stack_file else ():  # a stack also has those that no service uses
        for key, entry in project.document[kind].items():
            with findings.collecting():
                objects.blob(kind, key, entry)
    findings.stop_if_refused()
    desired: dict[str, Any] = {"services": found, "networks": dict(sorted(objects.networks.items())), **objects.blobs}
    if not objects.stack_file:
        inactive = list(map(in_cluster, project.inactive))
        desired.update(steps=steps, inactive=inactive, builds=_described(builds, built, services, project))
    return Translation(desired, objects.contents, builds)


def _report_fates(project: Project) -> None:
    for node, key in keys_in(project.document, FILE):
        if key.fate is Fate.IGNORED:
            project.findings.warn(node, f"ignored: {key.text}")
        elif key.fate is Fate.REFUSED and (node.key.rpartition(".")[2], node.value) not in _DEFAULTS:
            project.findings.refuse(node, key.text)


_DEFAULTS = (("ipc", "private"), ("ipc", "shareable"), ("cgroup", "private"))
"""Values of refused keys that ask for nothing but what every task has."""


def _check_name(name: str, service: Node, project: Project) -> None:
    full = f"{project.name}_{in_cluster(name)}"
    if sum(in_cluster(other) == in_cluster(name) for other, _node in project.document["services"].items()) > 1:
        project.findings.refuse(service, f"another service also gets the name {full}; rename one of them")
    if len(full) > _LONGEST_NAME or not _SERVICE_NAME.fullmatch(full):
        project.findings.refuse(
            service,
            f"{full} cannot be a service's name, which has up to {_LONGEST_NAME} letters, digits, hyphens and "
            f"underscores; rename it, and list the old name under the network's aliases",
        )


def _image(name: str, service: Node, project: Project) -> str:
    if service["image"]:
        return str(service.get("image"))
    if service["build"].value is not None:
        return f"{project.name}-{name}".lower()
    hint = "; a stack file builds no images, but mode: compose does" if project.request.stack_file else " or a build"
    raise service.error(f"the service needs an image{hint}")


def _builds(services: Node, objects: Objects) -> tuple[dict[str, Build], dict[str, str]]:
    """Return the builds by digest, and the digest for each image name. Services with the same build share it."""
    builds: dict[str, Build] = {}
    built: dict[str, str] = {}
    hashed: dict[str, str] = {}
    for name, service in services.items():
        if service["build"].value is None:
            continue
        with objects.findings.collecting():
            build, image = build_of(service, objects, hashed), image_name(_image(name, service, objects.project))
            if built.setdefault(image, build.digest) != build.digest:
                raise service["image"].error(f"another service builds {image} differently; give them different names")
            builds[build.digest] = build
    return builds, built


def _described(builds: dict[str, Build], built: dict[str, str], services: Node, project: Project) -> dict[str, Any]:
    found: dict[str, Any] = {
        digest: {"arguments": build.arguments, "tags": [], "always": False} for digest, build in builds.items()
    }
    for name, service in services.items():
        if service["build"].value is not None:
            image = image_name(_image(name, service, project))
            entry = found[built[image]]
            entry["tags"] = list(dict.fromkeys([*entry["tags"], image, *service["build"].get("tags", [])]))
            entry["always"] = entry["always"] or service.get("pull_policy") == "build"
    return found


def _step(service: Node, params: dict[str, Any], after: list[str], build: str | None) -> dict[str, Any]:
    """Return what a deployment needs to know about a service, beyond its spec."""
    is_placed = params["placement"]["constraints"] or params.get("mode", "").startswith("global")
    plain = [mount for mount in params["mounts"] if is_plain_volume(mount)]
    tied = bool(params.get("devices")) or any(ties_to_a_host(it) for it in params["mounts"] if it not in plain)
    return {
        "after": after,
        "build": build,
        "pull": service.get("pull_policy", "").startswith(("always", "daily", "weekly", "every_", "refresh")),
        "stays": not is_placed and (tied or bool(plain)),
        "tied": tied and not is_placed,
        "volumes": [mount["source"] for mount in plain],
        "external": any("labels" not in mount for mount in plain),  # the project's own have the stack's label
    }
