"""Finds the values that an earlier release would have read differently.

Up to 0.6.0, a COMPOSE_PROJECT_NAME in the environment kept its value when the stack got another name. A deployed stack
may have that value in the names of its volumes or databases. swarm_client/deploy/checks/former_name.py looks for it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace

from ..deploy.desired import FormerValue
from ..resources.service_values import image_name
from .nodes import ComposeError, Findings, Node
from .project import Project, load_project

Keys = tuple[str, ...]


def find_former_values(project: Project) -> list[FormerValue]:
    """Return the values that the files give only if COMPOSE_PROJECT_NAME keeps its value from the environment."""
    name = project.replaced_name
    if name is None:
        return []
    try:
        former = load_project(replace(project.request, name=project.name, opened=[]), Findings(), name_variable=name)
    except ComposeError:  # no release has deployed these files
        return []
    present = {(keys, node.value) for keys, node in _list_texts(project.document, ())}
    values = []
    for keys, node in _list_texts(former.document, ()):
        if (keys, node.value) not in present and keys != ("name",):
            place = replace(node, key=".".join(keys)).locate_message("")
            values.append(FormerValue(place=place, name=name, spellings=_list_spellings(keys, node, project)))
    return values


def _list_texts(node: Node, keys: Keys) -> Iterator[tuple[Keys, Node]]:
    if isinstance(node.value, str):
        yield keys, node
    for item in node:
        yield from _list_texts(item, keys)
    for key, part in node.items():
        yield from _list_texts(part, (*keys, key))


def _list_spellings(keys: Keys, node: Node, project: Project) -> list[str]:
    if keys[-2] in ("environment", "labels"):
        return [f"{keys[-1]}={node.value}"]
    if keys[-1] == "image":
        return [image_name(node.value)]
    if keys[-1] == "source" and os.path.isabs(node.value):  # a folder's volume has the relative path in a label
        return [node.value, os.path.relpath(node.value, project.request.folder)]
    return [node.value]
