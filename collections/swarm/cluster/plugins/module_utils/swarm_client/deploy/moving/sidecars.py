"""Recognises the differences that follow from our advice for `network_mode: service:`. No I/O.

Such services shared one address, so they called each other `localhost`, and one of them published all ports. In the
stack each has its own ports, and they use their names. The proof of the move still asks each published port.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from ...api.parts import container_of
from ...resources.publications import list_publications
from ...rules.findings import Finding
from ...rules.subnets import may_route
from ..changes import Plan
from ..desired import Desired, parse_environment
from .checks import FILE, SETTING, VARIABLE
from .mounts import list_sent_files
from .project import Container, Project

_OF_NETWORK = ("network_mode", "hostname", "extra_hosts", "dns", "dns_search", "dns_opt", "aliases")


def follows_advice(finding: Finding, project: Project, desired: Desired, plan: Plan) -> bool:
    """Return whether a finding only says that two services no longer share their network."""
    service, _separator, part = (*re.split("([.:])", finding.subject, maxsplit=1), "", "")[:3]
    container = next(iter(project.list_containers(service)), None)
    group = _list_group(container, project) & plan.services.keys() if container else set()
    if container is None or len(group) < 2 or service not in group:
        return False
    settings = (it.inspected["HostConfig"] for it in project.containers if it.service in group)
    if any(may_route(it.get("CapAdd"), it.get("Privileged")) for it in settings):  # the others would leave its tunnel
        return False
    task, config = container_of(plan.services[service].spec), container.inspected["Config"]

    def is_same(old: object, new: object) -> bool:
        return _blank_hosts(str(old), group) == _blank_hosts(str(new), group)

    if finding.kind is VARIABLE:
        return is_same(parse_environment(config["Env"]).get(part), parse_environment(task.get("Env")).get(part))
    if finding.kind is FILE:
        files = container.files.get(part), list_sent_files(desired)[service].get(part)
        old, new = ({path: data.decode(errors="replace") for path, data in (it or {}).items()} for it in files)
        return bool(old) and old.keys() == new.keys() and all(is_same(old[path], new[path]) for path in old)
    if finding.kind is not SETTING:
        return False
    if part == "command":
        return is_same(config["Cmd"], task.get("Args"))
    if part == "healthcheck":
        return is_same((config.get("Healthcheck") or {}).get("Test"), (task.get("Healthcheck") or {}).get("Test"))
    others = list_publications(plan.services[it].spec for it in group - {service})
    is_open = any(
        f"{it.number}/{it.protocol}" == part and it.subnets == _read_subnets(container, part) for it in others
    )
    return part in _OF_NETWORK or is_open


def _list_group(container: Container, project: Project) -> set[str]:
    """Return the services in the container's network namespace."""
    owner = container.namespace_owner or container.id
    return {it.service for it in project.containers if owner in (it.id, it.namespace_owner)}


def _blank_hosts(text: str, services: Collection[str]) -> str:
    words = "|".join(map(re.escape, ("localhost", "127.0.0.1", "0.0.0.0", *services)))
    return re.sub(rf"(?<![\w.-])({words})(?![\w.-])", "HOST", text)


def _read_subnets(container: Container, port: str) -> tuple[str, ...]:
    """Return the addresses to which the container limits a published port, such as 8080/tcp."""
    bindings = (container.inspected["HostConfig"].get("PortBindings") or {}).items()
    addresses = {
        it["HostIp"]
        for target, own in bindings
        for it in own or ()
        if f"{it['HostPort']}/{target.partition('/')[2]}" == port
    }
    return tuple(sorted(addresses - {"", "0.0.0.0", "::"}))
