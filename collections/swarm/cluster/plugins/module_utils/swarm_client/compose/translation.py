"""Translates a loaded project into the objects of a stack: the input of swarm_client/deploy/."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

from ..deploy.desired import Recipe, Step, VariableFacts
from ..resources.service_values import image_name
from ..resources.stack_variables import digest_of
from . import stored
from .builds import Build, build_of, image_of, with_bases
from .folder_kinds import Recall, nothing_deployed
from .former_name import former_values
from .keys import FILE
from .labels import warn_about_replaced
from .local_paths import LocalPaths
from .mounts import stray_paths
from .networking import check_published_once
from .nodes import ComposeError, Node
from .objects import Objects
from .one_machine import local_things, warn_about_sockets, without_loners
from .order import Needs, conditions_of, in_cluster, jobs_in, label_of, needs_of
from .project import Project
from .services import service_of
from .shapes import KeySupport, keys_in
from .steps import step_of
from .uses import Uses

_SERVICE_NAME = re.compile(r"[a-zA-Z0-9]([-_]*[a-zA-Z0-9])*")
_LONGEST_NAME = 63


@dataclass(frozen=True)
class Translation:
    """`desired` is plain data, with variables. `contents` has the secrets and configs, and `builds` is by digest."""

    desired: dict[str, Any]
    contents: dict[str, str]
    builds: dict[str, Build]


def translate(project: Project, recall: Recall = nothing_deployed) -> Translation:
    """Translate a project. Raises ComposeError with all errors that it found."""
    with stored.masking(project.request, project.findings):
        return _translate(project, recall)


def _translate(project: Project, recall: Recall) -> Translation:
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
    after = {name: conditions_of(awaited, jobs) for name, awaited in needs.items()}
    built, local, found = _builds(services, objects), LocalPaths(objects, recall), {}
    for name, service in services.items():
        with findings.collecting():
            _check_name(name, service, project)
            params = service_of(name, service, image_of(name, service, project), name in jobs, objects, local)
            params["labels"].update(label_of(after[name]))
            warn_about_replaced(service, params, objects)
            found[in_cluster(name)] = params
    for kind in objects.blobs if objects.stack_file else ():  # a stack also has those that no service uses
        for key, entry in project.document[kind].items():
            with findings.collecting():
                objects.blob(kind, key, entry)
    findings.stop_if_refused()
    desired: dict[str, Any] = {"services": found, "networks": dict(sorted(objects.networks.items())), **objects.blobs}
    desired.update(steps=_steps(project, found, after, built), places=objects.places, variables=_variables(project))
    if not objects.stack_file:
        warn_about_sockets(services, findings)
        desired.update(
            inactive=list(map(in_cluster, project.inactive)),
            builds=_recipes(built, local, project),
            folders=local.described(),
            gaps=local.gaps,
            outer_copies=local.list_outer_copies(),
            former_values=former_values(project),
            strays=[it for name, node in services.items() for it in stray_paths(in_cluster(name), node, project)],
        )
    builds = {build.digest: build for build in built.values()}
    builds.update({digest: Build(digest, [], content) for digest, content in local.images.values()})
    return Translation(desired, objects.contents, builds)


def _variables(project: Project) -> VariableFacts:
    unset = {
        in_cluster(name): [key for key, node in service["environment"].items() if node.value is None]
        for name, service in project.document["services"].items()
    }
    uses = None if project.request.stack_file else Uses(project)
    return VariableFacts(
        has_stored=bool(project.request.stored),
        digest=digest_of(project.request.stored),
        confidential=stored.confidential(project.request),
        notes=list(project.notes),
        build_notes=stored.build_arguments(project.document, project.request),
        stored_arguments={
            in_cluster(name): stored.arguments_of(service, project.request)
            for name, service in project.document["services"].items()
        },
        emptied=stored.emptied(project.request),
        blanks=project.findings.blanks,
        unset=unset,
        uses=uses.all if uses else [],
        mounted_folders=uses.folders if uses else {},
        env_files={in_cluster(name): origins.files for name, origins in project.env_origins.items()},
    )


def _report_fates(project: Project) -> None:
    for node, key in keys_in(project.document, FILE):
        if key.support is KeySupport.IGNORED:
            project.findings.warn(node, f"ignored: {key.text}")
        elif key.support is KeySupport.REFUSED and (node.key.rpartition(".")[2], node.value) not in _DEFAULTS:
            project.findings.refuse(node, key.text)


_DEFAULTS = (("cgroup", "private"),)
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


def _names(name: str, service: Node, project: Project) -> list[str]:
    """The names that a service's build gets."""
    return [image_name(image_of(name, service, project)), *service["build"].get("tags", [])]


def _builds(services: Node, objects: Objects) -> dict[str, Build]:
    """Return the build for each image name. Services with the same build share it."""
    builds: dict[str, Build] = {}
    further: dict[str, Build] = {}
    hashed: dict[str, str] = {}
    for name, service in services.items():
        if service["build"].value is None:
            continue
        with objects.findings.collecting():
            build, (image, *tags) = build_of(service, objects, hashed), _names(name, service, objects.project)
            if builds.setdefault(image, build).digest != build.digest:
                raise service["image"].error(f"another service builds {image} differently; give them different names")
            further.update(dict.fromkeys(map(image_name, tags), build))
    return with_bases(further | builds, services)


def _recipes(built: dict[str, Build], local: LocalPaths, project: Project) -> dict[str, Recipe]:
    found: dict[str, Recipe] = {}
    for name, service in project.document["services"].items():
        if service["build"].value is not None:
            names = _names(name, service, project)
            build = built[names[0]]
            bases = [built[base].digest for base in build.needs]
            entry = found.setdefault(
                build.digest, Recipe(arguments=build.arguments, tags=[], always=False, bases=bases, folder="")
            )
            entry["tags"] = list(dict.fromkeys([*entry["tags"], *names]))
            entry["placeholders"] = list(build.placeholders)
            entry["always"] = entry["always"] or service.get("pull_policy") == "build"
    for path, (digest, _content) in local.images.items():
        found[digest] = Recipe(arguments=[], tags=[], always=False, bases=[], folder=path)
    return found


def _steps(project: Project, found: dict[str, Any], after: Needs, built: dict[str, Build]) -> dict[str, Step]:
    local = without_loners({short: local_things(params) for short, params in found.items()}, found)
    steps = {}
    for name, service in project.document["services"].items():
        short = in_cluster(name)
        build = built.get(image_name(found[short]["image"]))
        steps[short] = step_of(service, found[short], after[name], build.digest if build else None, local[short])
        if blanks := project.blank_env_files.get(name):
            steps[short]["blank_env_files"] = blanks
        if replaced := project.replaced_env_files.get(name):
            steps[short]["replaced_env_files"] = replaced
    return steps
