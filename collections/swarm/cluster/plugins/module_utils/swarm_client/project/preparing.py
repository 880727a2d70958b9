"""Turns a project's files into a deployment. The functions raise ComposeError and ClientError."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from functools import partial

from ..api.client import Client
from ..api.errors import ClientError
from ..api.objects import list_services
from ..compose.finding import Recall
from ..compose.nodes import ComposeError, Findings
from ..compose.previews import load_preview
from ..compose.project import Project, load_project, read_outline, to_stack_name
from ..compose.request import Request
from ..compose.translation import translate_project
from ..deploy.desired import Desired
from ..deploy.reading import recall_folders
from ..deploy.state import make_stack_filter
from ..resources import previews
from ..resources.history import read_history
from ..resources.origins import Origin
from ..resources.stack_variables import list_variables, read_variables
from ..rules.preview_names import SEPARATOR, name_set
from .building import Building
from .origin import read_origin


def check_project_name(name: str) -> None:
    """Refuse a name that Compose would refuse."""
    if not re.fullmatch(r"([a-z0-9][a-z0-9_-]*)?", name):
        raise ComposeError("a project's name may have only lower-case letters, digits, hyphens and underscores")


def load_project_with_variables(
    find_client: Callable[[], Client], find_files: Callable[[Recall | None], Request], findings: Findings
) -> Project:
    """Load a project with the variables that the cluster keeps for its stack. An error in the files needs no login."""
    try:
        request = find_files(lambda stack: read_variables(find_client(), stack))
    except ClientError as failure:
        if failure.status == 403:  # a key's role or stack; no variable would help
            raise
        try:
            load_project(find_files(None), findings)
        except ComposeError as error:
            raise ComposeError(f"{error}\nThe cluster's variables were not read: {failure}") from None
        raise
    try:
        project = load_project(request, findings)
    except ComposeError as error:
        if not findings.needs_variable:
            raise
        raise ComposeError(f"{error}\nSet each variable, or store it for everybody with `swarm env set`.") from None
    parent, separator, _branch = project.name.partition(SEPARATOR)
    if separator and previews.find_setup(find_client(), parent):
        raise ClientError(
            f"the name {project.name} is reserved for the previews of {parent}",
            remedy=f"use `swarm -p {parent} deploy --preview BRANCH`",
        )
    unset = {it["name"] for it in findings.blanks if not it["default"]} - request.variables.keys()
    if unset and not request.stored:
        findings.warnings += _warn_of_other_stacks(find_client(), project.name, unset)
    return project


def load_branch(client: Client, request: Request, branch: str, given: Mapping[str, str], findings: Findings) -> Project:
    """Load a project as the preview of a branch. `given` are variables that the caller has named."""
    project = read_outline(request)[0]
    target = previews.choose_target(previews.require_setup(client, project), branch)
    return load_preview(request, target, read_variables(client, name_set(project)), given, findings)


def _warn_of_other_stacks(client: Client, stack: str, unset: set[str]) -> list[str]:
    """Return a warning if other stacks store the missing variables.

    The folder may have another name here, or the stack's name may come from a `.env` that this machine lacks."""
    others = ", ".join(dict.fromkeys(it["Stack"] for it in list_variables(client) if it["Name"] in unset))
    text = (
        f"stack {stack} has no stored variables, but some that it lacks are stored for {others}. If you mean that "
        f"stack, name it with --project-name. To copy them, use `swarm env import --from STACK`."
    )
    return [text] if others else []


def prepare_project(client: Client, project: Project, building: Building) -> tuple[Desired, Origin]:
    """Return what the project asks for, and its origin in git."""
    found = translate_project(project, partial(recall_folders, client, project.name))
    _check_linked_name(client, project)
    found = building.apply_options(found, project.name)
    return Desired(project.name, contents=found.contents, **found.desired), read_origin(project, found.builds.values())


def _check_linked_name(client: Client, project: Project) -> None:
    """Reject a stack name that comes from a symlink, if only the real folder's stack exists.

    A second stack would start without the data of the first."""
    folder = project.request.folder
    linked, real = (to_stack_name(os.path.basename(path)) for path in (folder, os.path.realpath(folder)))
    if project.request.name or project.document.has("name") or real in ("", linked):
        return
    if _has_stack(client, real) and not _has_stack(client, linked):
        raise ClientError(
            f"the link {folder} names the stack {linked}, but the cluster has stack {real}, which is the folder's own "
            f"name. Choose one with --project-name, or set the top-level key `name` in the compose file."
        )


def _has_stack(client: Client, stack: str) -> bool:
    services = list_services(client, filters=make_stack_filter(stack))
    return bool(services or read_history(client, stack))
