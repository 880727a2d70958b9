# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates a service's labels. Compose users write all of them under `labels`, where a stack has the containers'."""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils.blobs import secret_labels
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.kept_folders import SCRATCH
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.project_folders import KIND_LABELS
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Findings, Node, suggestion
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.objects import Objects

_OF_THE_SERVICE = ("swarm.http.", "swarm.backup.", "swarm.volumes.", "swarm.task.start_within.", "swarm.task.compose.")


def _is_for_the_service(name: str) -> bool:
    return f"{name}.".startswith(_OF_THE_SERVICE)


def warn_about_misplaced(labels: Node, findings: Findings, advice: str) -> None:
    """Warn about the labels that work only on a service."""
    for name, node in labels.items():
        if _is_for_the_service(name):
            findings.warn(node, f"the label has no effect here; {advice}")


def _check_volume_labels(labels: dict[str, Node], findings: Findings) -> None:
    for name, node in labels.items():
        words = [word.strip() for word in (node.value or "").split(",")]
        if name == SCRATCH and not all(word == "all" or word.startswith("/") for word in words):
            findings.refuse(node, "write all, or absolute paths in the container with commas between them")
        elif name not in (SCRATCH, *KIND_LABELS) and name.startswith(("swarm.volumes.", "swarm.volume.")):
            findings.warn(node, f"the label has no effect{suggestion(name, (SCRATCH, *KIND_LABELS))}")


def labels_of(service: Node, objects: Objects) -> tuple[dict[str, str], dict[str, str]]:
    """Return the labels of the service and of its containers. Adds the secrets that they name to `objects`."""
    own, plain = dict(service["deploy"]["labels"].items()), dict(service["labels"].items())
    if objects.stack_file:
        warn_about_misplaced(service["labels"], objects.findings, "put it under deploy.labels")
    else:
        for name in list(filter(_is_for_the_service, plain)):
            node = plain.pop(name)
            if own.setdefault(name, node).value != node.value:
                objects.findings.refuse(node, "deploy.labels gives this label another value; remove one of them")
    _check_volume_labels(own if objects.stack_file else plain | own, objects.findings)
    declared = objects.project.document["secrets"]
    for node in (own[name] for name in secret_labels(own)):
        for key in (word.strip() for word in (node.value or "").split(",")):
            if declared.has(key):
                objects.blob("secrets", key, declared[key])
    return objects.labels(service.holding(own)), objects.labels(service.holding(plain))
