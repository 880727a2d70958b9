"""Loads a project as a preview: with the previews' variables, and changed so that the managers accept it.

Nothing here is trusted. What a preview must not have and cannot do without, such as a host's path, stays in the
project, and the managers refuse it.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from ..resources.previews import PreviewTarget, advise_variables, redirect_advice
from ..resources.stack_variables import Variables
from ..resources.volumes import LABEL, MANAGED, SHARED
from ..rules import preview_names as names
from ..rules.job_labels import CRON, ON_DEMAND
from ..rules.programs import name_program
from .nodes import ComposeError, Findings, Node
from .project import Project, load_project
from .request import CLUSTER, DOT_ENV, SHELL, Request

_DROPPED_KEYS = ("ports", "logging", "scale", "mem_limit", "mem_reservation", "memswap_limit")
_DROPPED_ROUTE_LABEL = re.compile(rf"swarm\.http\..*(redirect_from|header\.{names.ROBOTS[0]})", re.IGNORECASE)
_OWN_VARIABLE = re.compile(r"\$(?P<brace>\{)?(?P<name>SWARM_PREVIEW\w*)(?(brace)[^}]*\})")
_ZONE_FILE = "/etc/timezone"  # on a host that lacks it, the mount would create a folder
_WORDPRESS_CODE = "WORDPRESS_CONFIG_EXTRA"
_PATH_VARIABLES = ("PWD", "HOME")


def load_preview(
    request: Request, target: PreviewTarget, stored: Variables, given: Mapping[str, str], findings: Findings
) -> Project:
    """Load the files of a complete request. `given` are variables that the caller has named. Raises ComposeError."""
    own = {
        "SWARM_PREVIEW": target["branch"],
        "SWARM_PREVIEW_HOST": target["host"],
        "SWARM_PREVIEW_URL": f"https://{target['host']}",
    }
    if asked_urls := _find_url_variables(request, stored):  # only the loaded project says what they are
        guessed = dict.fromkeys(asked_urls, own["SWARM_PREVIEW_URL"])
        draft = _load_isolated(request, target, stored, given, own | guessed, Findings())
        drafted = dict(draft.document["services"].items())
        own |= _list_service_urls(drafted, _map_hosts(drafted, target["host"]))
    project = _load_isolated(request, target, stored, given, own, findings)
    for name, variable in stored.items():
        # Another branch may have that service. Without a value, a default could lead to production.
        for unknown in sorted({found["name"] for found in _OWN_VARIABLE.finditer(variable.value)} - own.keys()):
            findings.warnings.append(f"{name} names {unknown}, which this preview lacks; it gets the main URL instead")
    asked = {blank["name"] for blank in findings.blanks}
    asked.update(name for _key, it in project.document["services"].items() for name in _list_unset(it["environment"]))
    required = {blank["name"] for blank in findings.blanks if blank["default"] is None and not blank["entry"]}
    if ignored := sorted((required | asked.intersection(request.variables)).difference(project.request.variables)):
        findings.warnings.append(f"the preview does not get {', '.join(ignored)}. {advise_variables(target)}")
    services = dict(project.document["services"].items())
    hosts = _map_hosts(services, target["host"])
    if not hosts:
        findings.warnings.append(
            "no service has a route, so the preview has no URL. Give one the label swarm.http.host, or use "
            "`swarm forward --preview BRANCH`."
        )
    replaced = {host: target["project"] for host, own_host in hosts.items() if host != own_host}
    environment = own | _list_service_urls(services, hosts)
    for name, service in services.items():
        confined = _confine_service(name, service, target, hosts)
        own_url = environment.get(_name_url_variable(name), own["SWARM_PREVIEW_URL"])
        addresses = _readdress_wordpress(service, own_url) if target["seed"] else {}
        services[name] = _edit(confined, environment=_edit(service["environment"], **environment, **addresses))
    document = _edit(project.document, services=services, **_own_objects(project.document, target))
    return replace(
        project,
        document=document,
        notes=[*project.notes, *_describe_omissions(project.document, document), *_describe_protection(target)],
        triggers={},
        preview={**target, "original_hosts": replaced | target["original_hosts"]},
    )


def _find_url_variables(request: Request, stored: Variables) -> set[str]:
    """Return the variables with a service's URL that the files or the stored values name."""
    texts = [request.join_sources(), *(it.value for it in stored.values())]
    texts += [data.decode(errors="replace") for data in request.files.values()]
    return set(re.findall(r"SWARM_PREVIEW_URL_\w+", "\n".join(texts)))


def _load_isolated(
    request: Request,
    target: PreviewTarget,
    stored: Variables,
    given: Mapping[str, str],
    own: Mapping[str, str],
    findings: Findings,
) -> Project:
    try:
        return load_project(_isolate_request(request, target["stack"], stored, given, own), findings)
    except ComposeError as error:
        text = redirect_advice(str(error), target)
        lacks_value = findings.needs_variable or DOT_ENV in text
        raise ComposeError(f"{text}\n{advise_variables(target)}" if lacks_value else text) from None


def _describe_protection(target: PreviewTarget) -> list[str]:
    """Return notes for the deployment's log, which must not have the password."""
    notes = ["The preview is isolated: its services reach only each other."] if target["is_isolated"] else []
    if target["has_login"]:
        notes.append(f"The preview asks for the login that `swarm preview login {target['project']}` prints.")
    return notes


def _describe_omissions(declared: Node, confined: Node) -> list[str]:
    """Return a note about what the files ask for and the preview lacks."""
    parts = []
    for name, service in declared["services"].items():
        deploy, labels, kept = service["deploy"], _read_labels(service), _read_labels(confined["services"][name])
        replicas = max(service.get("scale", 1), deploy.get("replicas", 1))
        asked = {
            "further replicas": replicas > 1 or deploy.get("mode", "").startswith("global"),
            "ports": service["ports"],
            "logging": service["logging"],
            _ZONE_FILE: any(it.get("source") == _ZONE_FILE for it in service["volumes"]),
            "reservations": service["mem_reservation"] or deploy["resources"]["reservations"],
            "schedule": labels.get(CRON, ON_DEMAND) != ON_DEMAND,
        }
        dropped = {re.sub(r"^(swarm\.backup|(?!swarm\.)[^.]+)\..*", r"\1.*", it) for it in labels.keys() - kept.keys()}
        if words := [*filter(asked.get, asked), *sorted(dropped)]:
            parts.append(f"{', '.join(words)} of {name}")
    return [f"The preview leaves out: {'; '.join(parts)}."] if parts else []


def _list_unset(environment: Node) -> list[str]:
    return [name for name, node in environment.items() if node.value is None]


def _isolate_request(
    request: Request, stack: str, stored: Variables, given: Mapping[str, str], own: Mapping[str, str]
) -> Request:
    """Return the request without the environment and without any `.env`, which may have production's values."""

    def read(path: str) -> bytes:
        if os.path.basename(path) == DOT_ENV:
            raise FileNotFoundError(errno.ENOENT, "a preview never gets this file")
        return request.files[path] if path in request.files else request.read(path)

    def expand(value: str) -> str:
        return _OWN_VARIABLE.sub(lambda found: own.get(found["name"], own["SWARM_PREVIEW_URL"]), value)

    named = {source: values for source, values in request.layers.items() if source not in (SHELL, CLUSTER, DOT_ENV)}
    if any(os.path.basename(path) == DOT_ENV for source in named for path in source.split(", ")):
        raise ComposeError(f"a preview never gets {DOT_ENV}; name only other env files")
    paths = {name: value for name, value in request.layers[SHELL].items() if name in _PATH_VARIABLES}
    local = {SHELL: {**paths, **given, **own}, **named}
    opened = [path for path in request.opened if os.path.basename(path) != DOT_ENV]
    isolated = replace(request, name=stack, read=read, files={}, opened=opened, prefers_stored=True)
    isolated = isolated.apply_layers(local, {})
    return isolated.apply_layers({**local, CLUSTER: {name: expand(it.value) for name, it in stored.items()}}, stored)


def _edit(node: Node, /, *dropped: str, **changed: Any) -> Node:
    """Return a mapping without some keys, and with new values for others."""
    kept = {key: value for key, value in node.items() if key not in dropped}
    return node.replace_value(kept | {key: node[key].wrap(value) for key, value in changed.items()})


def _own_objects(document: Node, target: PreviewTarget) -> dict[str, dict[str, Node]]:
    """Return the project's objects as the preview's own. An external secret or config has no content to copy."""
    volumes, first_keys = {}, dict[str, tuple[str, str]]()
    for key, entry in document["volumes"].items():
        external = entry.get("external")
        volumes[key] = _edit(entry, "external", "driver", "driver_opts")
        if fixed := external if isinstance(external, str) else entry.get("name") or (key if external else ""):
            volumes[key] = _edit(volumes[key], name=names.rename_volume(fixed, target["seed"], target["stack"]))
        plain = f"{target['stack']}_{key}"
        own, declared = volumes[key].get("name") or plain, fixed or plain
        other_key, other_declared = first_keys.setdefault(own, (key, declared))
        if other_declared != declared:
            raise entry.make_error(f"the volumes {other_key} and {key} would both become {own}; rename one of them")
    networks = {}
    declared_networks = dict(document["networks"].items())
    forced = {"internal": True} if target["is_isolated"] else {}
    if forced:
        declared_networks.setdefault("default", document["networks"]["default"])
    for key, entry in declared_networks.items():
        options = {name: node for name, node in entry["driver_opts"].items() if name == "encrypted"}
        networks[key] = _edit(entry, "external", "name", "attachable", "ipam", driver_opts=options, **forced)
    found = {"volumes": volumes, "networks": networks}
    for kind in ("secrets", "configs"):
        found[kind] = {key: it if it["external"] else _edit(it, "name") for key, it in document[kind].items()}
    return found


def _confine_service(name: str, service: Node, target: PreviewTarget, hosts: Mapping[str, str]) -> Node:
    deploy, limits = service["deploy"], service["deploy"]["resources"]["limits"]
    memories = (target["memory"], service.get("mem_limit", 0), limits.get("memory", 0))
    labels = _read_labels(service)
    added = {f"swarm.http.header.{names.ROBOTS[0]}": names.ROBOTS[1]} if "swarm.http.host" in labels else {}
    if LABEL in labels or any(it.get("type", "volume") == "volume" and it["source"] for it in service["volumes"]):
        added[LABEL] = SHARED if labels.get(LABEL) == SHARED else MANAGED
    devices = deploy["resources"]["reservations"]["devices"]
    deploy = _edit(
        deploy,
        mode=deploy.get("mode", "replicated").replace("global", "replicated"),
        replicas=0 if 0 in (service.get("scale"), deploy.get("replicas")) else 1,
        resources={
            "limits": _edit(limits, memory=min(it for it in memories if it > 0)),
            "reservations": {"devices": devices} if devices else {},
        },
        labels=_edit(_confine_labels(deploy["labels"], hosts), **added),
    )
    if service["build"].value is not None and not service["image"]:  # the name by which other builds know it
        service = _edit(service, image=f"{target['project']}-{name}".lower())
    if target["is_isolated"] and service.get("network_mode") == "bridge":  # the default network takes its place
        service = _edit(service, "network_mode")
    plain_labels = _confine_labels(service["labels"], hosts)
    service = _edit(service, volumes=[it for it in service["volumes"] if it.get("source") != _ZONE_FILE])
    return _edit(service, *_DROPPED_KEYS, deploy=deploy, labels=plain_labels, oom_score_adj=names.OOM_SCORE)


def _read_labels(service: Node) -> dict[str, str]:
    return {name: node.value or "" for it in (service, service["deploy"]) for name, node in it["labels"].items()}


def _split_hosts(text: str) -> list[str]:
    return [host.strip().lower() for host in text.split(",")]


def _map_hosts(services: Mapping[str, Node], main: str) -> dict[str, str]:
    """Return the preview's name for each of the project's. A route's further names would only cost certificates."""
    labels = (pair for service in services.values() for pair in _read_labels(service).items())
    lists = [_split_hosts(text) for label, text in labels if names.HOST_LABEL.fullmatch(label)]
    firsts = sorted(dict.fromkeys(it[0] for it in lists), key=lambda host: host.removeprefix("www.").count("."))
    found = {host: host for host in firsts if names.is_within(host, main)}
    for host in (it for it in firsts if it not in found):
        word = host.partition(".")[0].strip("*") or "any"
        choices = (main, f"{word}.{main}", *(f"{word}{number + 2}.{main}" for number in range(len(firsts))))
        found[host] = next(it for it in choices if it not in found.values())
    return {host: found[first] for first, *others in lists for host in others} | found


def _list_service_urls(services: Mapping[str, Node], hosts: Mapping[str, str]) -> dict[str, str]:
    urls = {}
    for name, service in services.items():
        labels = _read_labels(service)
        if "swarm.http.host" in labels:
            host, path = hosts[_split_hosts(labels["swarm.http.host"])[0]], labels.get("swarm.http.path", "")
            urls[_name_url_variable(name)] = f"https://{host}{path.rstrip('/')}"
    return urls


def _name_url_variable(service: str) -> str:
    return "SWARM_PREVIEW_URL_" + re.sub(r"\W", "_", service).upper()


def _readdress_wordpress(service: Node, url: str) -> dict[str, str]:
    """Return the variable that gives a WordPress the preview's address, unless its own code defines one.

    Its database has the seed's address, so its links and forms would lead a tester into production. The official
    image's wp-config.php evaluates this variable after the site's own definitions."""
    environment = service["environment"]
    if name_program(service.get("image", "")) != "wordpress" and not environment.has("WORDPRESS_DB_HOST"):
        return {}
    own_code = environment.get(_WORDPRESS_CODE) or ""
    definitions = [f"defined('{name}') || define('{name}', '{url}');" for name in ("WP_HOME", "WP_SITEURL")]
    return {_WORDPRESS_CODE: "\n".join([own_code, *definitions]).lstrip()}


def _confine_labels(labels: Node, hosts: Mapping[str, str]) -> Node:
    kept = {}
    for label, node in labels.items():
        text = node.value or ""
        if names.HOST_LABEL.fullmatch(label):
            text = ",".join(dict.fromkeys(hosts.get(host, host) for host in _split_hosts(text)))
        elif label == CRON:
            text = ON_DEMAND
        elif label.startswith("swarm.http."):  # a redirect, a sign-in page or a header
            text = re.sub(r"(?<=https://)[\w.-]+", lambda found: hosts.get(found[0].lower(), found[0]), text)
        if names.is_wanted_label(label) and label != LABEL and not _DROPPED_ROUTE_LABEL.fullmatch(label):
            kept[label] = node.replace_value(text)
    return labels.replace_value(kept)
