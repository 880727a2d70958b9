"""Works out which services wait for which, and which of them are jobs."""

from __future__ import annotations

import graphlib

from ..deploy.desired import DEPENDS_ON
from ..deploy.graphs import Needs
from .nodes import Node, suggest_word
from .project import Project

_CONDITIONS = {
    "service_started": "running",
    "service_healthy": "healthy",
    "service_completed_successfully": "completed",
}


def to_cluster_name(name: str) -> str:
    """Return a service's name in the cluster, which allows no dots. Its name in the file stays an alias."""
    return name.replace(".", "-")


def find_dependencies(project: Project) -> Needs:
    """Return the dependencies of all services. Errors, such as a cycle, go to the project's findings."""
    services = project.document["services"]
    needs: Needs = {}
    for name, service in services.items():
        links = {link.value.partition(":")[0]: link for link in service["links"]}
        entries = {**links, **dict(service["depends_on"].items())}
        needs[name] = {
            other: _CONDITIONS[entry.get("condition", "service_started")]
            for other, entry in sorted(entries.items())
            if _is_awaited(other, entry, project)
        }
    try:
        graphlib.TopologicalSorter(needs).prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1][::-1]
        message = f"the services wait for each other: {' -> '.join(cycle)}; remove one of these dependencies"
        project.findings.refuse(services[cycle[0]]["depends_on"], message)
    return needs


def _is_awaited(name: str, entry: Node, project: Project) -> bool:
    services = project.document["services"]
    if services.has(name):
        return 0 not in (services[name].get("scale"), services[name]["deploy"].get("replicas"))
    if entry.get("required", True) and name in project.inactive:
        project.findings.refuse(entry, f"service {name} is in no active profile; activate one, or set required: false")
    elif entry.get("required", True):
        project.findings.refuse(entry, f"there is no service {name}{suggest_word(name, dict(services.items()))}")
    return False


def find_jobs(needs: Needs) -> set[str]:
    """Return the services that another one needs completed."""
    return {name for awaited in needs.values() for name, condition in awaited.items() if condition == "completed"}


def resolve_conditions(awaited: dict[str, str], jobs: set[str]) -> dict[str, str]:
    """Return one service's dependencies. A job does not stay running, so a service always waits for it to complete."""
    return {to_cluster_name(name): "completed" if name in jobs else state for name, state in awaited.items()}


def read_links(service: Node) -> dict[str, str]:
    """Return the service that each alias under `links` stands for."""
    pairs = (link.value.partition(":") for link in service["links"])
    return {alias: to_cluster_name(name) for name, _colon, alias in pairs if alias not in ("", name)}


def make_dependency_label(conditions: dict[str, str]) -> dict[str, str]:
    """Return the label that makes the cluster enforce one service's dependencies."""
    text = ",".join(f"{name}:{state}" for name, state in conditions.items())
    return {DEPENDS_ON: text} if text else {}
