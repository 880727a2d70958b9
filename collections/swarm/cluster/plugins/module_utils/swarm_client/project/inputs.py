"""Describes where a project's files and variables come from on this machine (resources/inputs.py)."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Callable
from functools import cache

from ..compose.project import Project
from ..compose.uses import Uses, find_source
from ..resources import inputs
from ..resources.origins import identify_user

MOST_BYTES = 80_000
"""Limit for the sources. The history refuses much more, and further inputs are not compared."""
_PIPELINE_SIGNS = ("CI", "JENKINS_URL", "TF_BUILD", "TEAMCITY_VERSION")


def is_pipeline() -> bool:
    """Return whether a CI service runs this process."""
    return any(os.environ.get(name, "").lower() not in ("", "0", "false") for name in _PIPELINE_SIGNS)


def identify_checkout(folder: str) -> str:
    """Return a name for this user's folder on this machine. All pipelines are one checkout, since runners change."""
    if is_pipeline():
        return inputs.PIPELINE
    return hashlib.sha256(os.fsencode(f"{identify_user()}:{os.path.realpath(folder)}")).hexdigest()[:12]


def describe_inputs(project: Project, is_tracked: Callable[[str], bool] | None) -> inputs.Inputs:
    """Return the inputs. Outside of git, `is_tracked` is None: there, env files and override files belong to the
    checkout, and all other files to the project."""
    request = project.request
    files = [it for it in request.sources if isinstance(it, str) and os.path.isfile(it) and not it.startswith("/dev/")]
    own = {*project.env_files, *files[1:]}

    @cache
    def resolve_source(source: str) -> str:
        if not os.path.isabs(source):
            return source
        is_shared = is_tracked(source) if is_tracked else source not in own and os.path.exists(source)
        return inputs.PROJECT if is_shared else inputs.CHECKOUT

    chooser = find_source("COMPOSE_FILE", request) if request.is_searched else inputs.OPTION
    sources, size = {}, 0
    for name, source in Uses(project).sources.items():
        size += len(json.dumps({name: inputs.ENVIRONMENT}))
        if size <= MOST_BYTES and name.isprintable():
            sources[name] = resolve_source(source)
    named = {os.path.relpath(path, request.folder): resolve_source(path) for path in files}
    return inputs.Inputs(
        checkouts=(identify_checkout(request.folder),),
        chosen_by=inputs.PROJECT if chooser == inputs.NOWHERE else resolve_source(chooser),
        files={path: source for path, source in named.items() if path.isprintable()},
        sources=sources,
    )
