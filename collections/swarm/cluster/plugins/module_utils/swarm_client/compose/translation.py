"""Translates a loaded project into the objects of a stack: the input of swarm_client/deploy/."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

from ..deploy.desired import Recipe, Step, VariableFacts
from ..deploy.graphs import Needs
from ..resources.service_values import image_name
from ..resources.stack_variables import digest_variables
from . import preview_warnings, stored
from .builds import Build, choose_image_name, include_base_digests, translate_build
from .differences import list_differences, refuse_needed_key
from .folder_kinds import Recall, recall_nothing
from .folder_ranges import find_folder_ranges
from .former_name import find_former_values
from .keys import FILE
from .labels import warn_about_replaced_labels
from .local_paths import LocalPaths
from .mentions import Mentions
from .mounts import find_stray_paths
from .networking import check_published_once
from .nodes import ComposeError, Node
from .objects import Objects
from .one_machine import drop_unshared_resources, list_host_resources, warn_about_sockets
from .order import find_dependencies, find_jobs, make_dependency_label, resolve_conditions, to_cluster_name
from .project import Project
from .services import translate_service
from .shapes import KeySupport, list_keys
from .steps import make_step
from .uses import Uses

_SERVICE_NAME = re.compile(r"[a-zA-Z0-9]([-_]*[a-zA-Z0-9])*")
_LONGEST_NAME = 63


@dataclass(frozen=True)
class Translation:
    """`desired` is plain data, with variables. `contents` has the secrets and configs, and `builds` is by digest."""

    desired: dict[str, Any]
    contents: dict[str, str]
    builds: dict[str, Build]


def translate_project(project: Project, recall: Recall = recall_nothing) -> Translation:
    """Translate a project. Raises ComposeError with all errors that it found."""
    if project.preview and not project.preview["exists"]:  # an access key may not ask about its stack yet
        recall = recall_nothing
    with stored.mask_stored_values(project.request, project.findings):
        found = _translate_unmasked_project(project, recall)
    if project.preview:  # a mask would hide production's name just where the previews have stored it
        builds = found.builds.values()
        project.findings.warnings += preview_warnings.list_warnings(project, project.preview, found.contents, builds)
    return found


def _translate_unmasked_project(project: Project, recall: Recall) -> Translation:
    objects, findings, services = Objects(project), project.findings, project.document["services"]
    if not services:
        hint = f"; {', '.join(project.inactive)} need a profile" if project.inactive else ""
        raise services.make_error(f"the file declares no services{hint}")
    if not project.name:
        raise ComposeError(
            "cannot derive a stack name from the folder's name; set the top-level key `name` in the compose file"
        )
    _report_unsupported_keys(project)
    check_published_once(services, objects)
    needs = find_dependencies(project)
    declared_jobs = {name for name, node in services.items() if node["deploy"].get("mode", "").endswith("-job")}
    jobs = find_jobs(needs) | declared_jobs
    after = {name: resolve_conditions(awaited, jobs) for name, awaited in needs.items()}
    built, local, found = _translate_builds(services, objects), LocalPaths(objects, recall), {}
    for name, service in services.items():
        with findings.collect_errors():
            _check_name(name, service, project)
            image = choose_image_name(name, service, project)
            params = translate_service(name, service, image, name in jobs, objects, local)
            params["labels"].update(make_dependency_label(after[name]))
            warn_about_replaced_labels(service, params, objects)
            found[to_cluster_name(name)] = params
    for kind in objects.blobs if objects.stack_file else ():  # a stack also has those that no service uses
        for key, entry in project.document[kind].items():
            with findings.collect_errors():
                objects.add_blob(kind, key, entry)
    findings.stop_if_refused()
    mentions = Mentions(services, found, objects, local)
    if not objects.stack_file:
        _refuse_needed_keys(project, mentions)
    desired: dict[str, Any] = {"services": found, "networks": dict(sorted(objects.networks.items())), **objects.blobs}
    steps = _make_steps(project, found, after, built, mentions)
    for name, reports in local.list_secret_files().items():
        steps[to_cluster_name(name)].setdefault("secret_files", []).extend(reports)
    desired.update(steps=steps, places=objects.places, variables=_collect_variable_facts(project, objects))
    if not objects.stack_file:
        warn_about_sockets(services, findings)
        desired.update(
            inactive=list(map(to_cluster_name, project.inactive)),
            builds=_make_recipes(built, local, project),
            folders=local.describe_folders(),
            gaps=local.gaps,
            outer_copies=local.list_outer_copies(),
            folder_ranges={path: find_folder_ranges(content) for path, (_digest, content) in local.images.items()},
            former_values=find_former_values(project),
            strays=[
                it for name, node in services.items() for it in find_stray_paths(to_cluster_name(name), node, project)
            ],
        )
    if project.preview:
        desired["preview"] = project.preview
    builds = {build.digest: build for build in built.values()}
    builds.update({digest: Build(digest, [], content) for digest, content in local.images.values()})
    return Translation(desired, objects.contents, builds)


def _collect_variable_facts(project: Project, objects: Objects) -> VariableFacts:
    uses = None if project.request.stack_file else Uses(project)
    return VariableFacts(
        has_stored=bool(project.request.stored),
        digest=digest_variables(project.request.stored),
        confidential=stored.find_confidential_values(project.request),
        replacements=stored.find_replacements(project.request, [*project.env_files, *project.stand_ins]),
        notes=[*project.notes, *(note for path in objects.sent_stand_ins for note in project.stand_ins[path].notes)],
        build_notes=stored.describe_build_arguments(project.document, project.request),
        stored_arguments={
            to_cluster_name(name): stored.list_stored_arguments(service, project.request)
            for name, service in project.document["services"].items()
        },
        emptied=stored.describe_emptied_values(project.request),
        blanks=project.findings.blanks,
        uses=uses.all if uses else [],
        mounted_folders=uses.folders if uses else {},
        env_files={to_cluster_name(name): origins.files for name, origins in project.env_origins.items()},
    )


def _report_unsupported_keys(project: Project) -> None:
    for node, key in list_keys(project.document, FILE):
        if key.support is KeySupport.IGNORED:
            project.findings.warn(node, f"ignored: {key.text}")
        elif key.support is KeySupport.REFUSED and (node.key.rpartition(".")[2], node.value) not in _DEFAULTS:
            project.findings.refuse(node, key.text)


def _refuse_needed_keys(project: Project, mentions: Mentions) -> None:
    for node, key in list_keys(project.document, FILE):
        if key.support is KeySupport.IGNORED:
            refuse_needed_key(node, key.text, mentions, project.findings)
    project.findings.stop_if_refused()


_DEFAULTS = (("cgroup", "private"),)
"""Values of refused keys that ask for nothing but what every task has."""


def _check_name(name: str, service: Node, project: Project) -> None:
    full = f"{project.name}_{to_cluster_name(name)}"
    cluster_names = [to_cluster_name(other) for other, _node in project.document["services"].items()]
    if cluster_names.count(to_cluster_name(name)) > 1:
        project.findings.refuse(service, f"another service also gets the name {full}; rename one of them")
    if len(full) > _LONGEST_NAME or not _SERVICE_NAME.fullmatch(full):
        first_choice = "give the preview a shorter name, or " if project.preview and len(full) > _LONGEST_NAME else ""
        project.findings.refuse(
            service,
            f"{full} cannot be a service's name, which has up to {_LONGEST_NAME} letters, digits, hyphens and "
            f"underscores; {first_choice}rename the service, and list the old name under the network's aliases",
        )


def _list_image_names(name: str, service: Node, project: Project) -> list[str]:
    """Return the names that a service's build gets."""
    return [image_name(choose_image_name(name, service, project)), *service["build"].get("tags", [])]


def _translate_builds(services: Node, objects: Objects) -> dict[str, Build]:
    """Return the build for each image name. Services with the same build share it."""
    builds: dict[str, Build] = {}
    further: dict[str, Build] = {}
    hashed: dict[str, str] = {}
    for name, service in services.items():
        if service["build"].value is None:
            continue
        with objects.findings.collect_errors():
            build = translate_build(service, objects, hashed)
            image, *tags = _list_image_names(name, service, objects.project)
            if builds.setdefault(image, build).digest != build.digest:
                raise service["image"].make_error(
                    f"another service builds {image} differently; give them different names"
                )
            further.update(dict.fromkeys(map(image_name, tags), build))
    return include_base_digests(further | builds, services)


def _make_recipes(built: dict[str, Build], local: LocalPaths, project: Project) -> dict[str, Recipe]:
    found: dict[str, Recipe] = {}
    for name, service in project.document["services"].items():
        if service["build"].value is not None:
            names = _list_image_names(name, service, project)
            build = built[names[0]]
            bases = [built[base].digest for base in build.needs]
            blank = Recipe(arguments=build.arguments, tags=[], always=False, bases=bases, folder="")
            entry = found.setdefault(build.digest, blank)
            entry["tags"] = list(dict.fromkeys([*entry["tags"], *names]))
            entry["placeholders"] = dict(build.placeholders)
            entry["buildkit_need"] = build.buildkit_need
            entry["classic_workarounds"] = list(build.classic_workarounds)
            entry["always"] = entry["always"] or service.get("pull_policy") == "build"
    for path, (digest, _content) in local.images.items():
        found[digest] = Recipe(arguments=[], tags=[], always=False, bases=[], folder=path)
    return found


def _make_steps(
    project: Project, found: dict[str, Any], after: Needs, built: dict[str, Build], mentions: Mentions
) -> dict[str, Step]:
    local = drop_unshared_resources({short: list_host_resources(params) for short, params in found.items()}, found)
    steps = {}
    for name, service in project.document["services"].items():
        short = to_cluster_name(name)
        build = built.get(image_name(found[short]["image"]))
        steps[short] = make_step(service, found[short], after[name], build.digest if build else None, local[short])
        if build:
            steps[short]["base_image"] = build.base
        if build and build.secret_files:
            steps[short]["secret_files"] = list(build.secret_files)
        if read_only := [item.get("target") for item in service["volumes"] if item["read_only"]]:
            steps[short]["read_only"] = read_only
        if blanks := project.blank_env_files.get(name):
            steps[short]["blank_env_files"] = blanks
        if replaced := project.replaced_env_files.get(name):
            steps[short]["replaced_env_files"] = replaced
        if differences := list_differences(name, project.document, mentions):
            steps[short]["differences"] = differences
    return steps
