"""Translates one service into the options of swarm_service, so that stacks and single services share one table."""

from __future__ import annotations

import re
import shlex
from typing import Any

from ..api.answers import Json
from ..deploy.desired import BRACES
from ..resources.stack import IMAGE_LABEL
from ..rules.subnets import FIXED_ADDRESS
from .labels import translate_labels
from .local_paths import LocalPaths
from .mounts import translate_mounts
from .networking import make_route_port_label, translate_networks, translate_ports
from .nodes import Node
from .objects import Objects
from .resources import choose_setting, translate_resources

_SAME_NAME = (
    *("working_dir", "user", "hostname", "tty", "init", "read_only", "stop_signal", "stop_grace_period", "cap_add"),
    *("cap_drop", "isolation", "oom_score_adj", "dns", "dns_search", "privileged", "runtime", "logging"),
)
_RENAMED = {"group_add": "groups", "stdin_open": "open_stdin", "dns_opt": "dns_options"}
SWARM_TEMPLATE = re.compile(r"\{\{[^}]*(?<!\w)\.(Node|Service|Task)\.")
_BEFORE_OPERATOR = re.compile(r"""((?:[^;&|<>'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")*?)(\b[0-9]>|[;&|<>])""", re.DOTALL)
_CONDITIONS = {"no": "none", "none": "none", "always": "any", "unless-stopped": "any", "any": "any"}


def translate_service(name: str, service: Node, image: str, is_job: bool, objects: Objects, local: LocalPaths) -> Json:
    """Return the options for a service. Raises ComposeError, and adds further errors to the findings."""
    deploy = service["deploy"]
    mounts, files = translate_mounts(service, objects, local)
    ports, port_labels = translate_ports(service, objects)
    labels, container_labels = translate_labels(service, objects)
    if service["domainname"] and not objects.stack_file:
        labels["swarm.task.domainname"] = service.get("domainname")
    if service["logging"].get("driver") == "local":
        advice = "remove the driver to keep them for a week"
        objects.findings.warn(service["logging"]["driver"], f"these logs are deleted with their container; {advice}")
    params = {
        "image": image,
        **{key: service.get(key) for key in _SAME_NAME},
        **{option: service.get(key) for key, option in _RENAMED.items()},
        **_translate_command(service, objects),
        "env": _translate_environment(service["environment"], objects),
        "sysctls": service.get("sysctls") or None,
        "container_labels": container_labels,
        "labels": {**make_route_port_label(service, labels, objects), **labels, **port_labels, IMAGE_LABEL: image},
        "hosts": _translate_extra_hosts(service["extra_hosts"]),
        "networks": translate_networks(name, service, objects),
        "publish": ports,
        "mounts": mounts,
        "secrets": [objects.add_reference("secrets", item) for item in service["secrets"]],
        "configs": [*(objects.add_reference("configs", item) for item in service["configs"]), *files],
        "healthcheck": _translate_healthcheck(service["healthcheck"]),
        "endpoint_mode": deploy.get("endpoint_mode"),
        "placement": _translate_placement(service),
        "restart_config": _translate_restart_policy(service, is_job, objects),
        **_translate_mode(service, is_job, objects),
        **translate_resources(service, objects),
    }
    for key in ("update_config", "rollback_config"):
        given = {name: node.value for name, node in deploy[key].items() if node.value is not None}
        defaults = {} if objects.stack_file or is_job else _choose_rollout_defaults(key, params)
        if deploy[key].value is not None or defaults:
            params[key] = {"parallelism": 1, **defaults, **given}
    return {key: value for key, value in params.items() if value is not None}


def _choose_rollout_defaults(key: str, params: Json) -> Json:
    """Return the defaults of `update_config` or `rollback_config`.

    The new task starts first, unless two tasks must not run side by side. A failed update is rolled back."""
    exclusive = (
        any(
            mount["type"] not in ("tmpfs", "content") and mount.get("source") and not mount.get("readonly")
            for mount in params["mounts"]
        )
        or any(port["mode"] == "host" for port in params["publish"])
        or any(network["name"] == "host" for network in params["networks"])
        or any(FIXED_ADDRESS in (network["driver_opts"] or {}) for network in params["networks"])
        or params["placement"]["replicas_max_per_node"]
        or params["reservations"]["generic"]
        or params["devices"]
        or params["gpus"]
        or params.get("update_config", {}).get("order") == "stop-first"  # a rollback inherits it
    )
    order = {"order": "stop-first" if exclusive else "start-first"}
    may_exit = (params["restart_config"] or {}).get("condition") == "none"  # an update counts any exit as a failure
    return {**order, "failure_action": "rollback"} if key == "update_config" and not may_exit else order


def _translate_command(service: Node, objects: Objects) -> Json:
    entrypoint, command = (_split_command(service[key], objects) for key in ("entrypoint", "command"))
    if entrypoint not in ([], [""]) or objects.stack_file:
        return {"command": entrypoint, "args": command}
    if not command:
        raise service["entrypoint"].make_error("an empty entrypoint needs a command; write the program to run there")
    return {"command": command}


def _split_command(given: Node, objects: Objects) -> Any:
    """Return the words of a command.

    Compose ends a command that is a string at its first shell operator, because no shell runs it."""
    cut = None if objects.stack_file else _BEFORE_OPERATOR.match(given.text)
    if cut is None:
        return given.to_plain()
    objects.findings.warn(given, f"no shell runs the command, so it ends before {cut[2]}; write sh -c '…'")
    return shlex.split(cut[1])


def _translate_environment(given: Node, objects: Objects) -> dict[str, str]:
    """Return a service's variables, with the braces quoted that are not a Swarm template.

    The cluster expands templates in variables, and Compose does not."""
    found = {name: node.value for name, node in given.items() if node.value is not None}
    stored = [it.value for it in objects.project.request.stored.values() if "{{" in it.value]
    return {name: _quote_braces(text, stored, objects.stack_file) for name, text in found.items()}


def _quote_braces(text: str, stored: list[str], stack_file: bool) -> str:
    """Quote the braces that the cluster must not expand. A stored value is never a template."""
    pattern = "|".join(re.escape(value) for value in sorted(stored, key=len, reverse=True) if value in text)
    pieces = re.split(f"({pattern})", text) if pattern else [text]  # every second one is stored
    if not stack_file and not SWARM_TEMPLATE.search("".join(pieces[::2])):
        return text.replace("{{", BRACES)
    return "".join(piece.replace("{{", BRACES) if index % 2 else piece for index, piece in enumerate(pieces))


def _translate_extra_hosts(given: Node) -> dict[str, list[str]]:
    return {name: [item.value.strip("[]") for item in node] for name, node in given.items()}


def _translate_healthcheck(given: Node) -> Json | None:
    if given["disable"]:
        return {"test": ["NONE"]}
    return {key: node.to_plain() for key, node in given.items() if key != "disable"} or None


def _translate_placement(service: Node) -> Json:
    given = service["deploy"]["placement"]
    system, machine = f"{service.get('platform', '')}/".split("/")[:2]
    return {
        "constraints": given.get("constraints"),
        "spread": [item.get("spread") for item in given["preferences"] if item["spread"]] or None,
        "replicas_max_per_node": given.get("max_replicas_per_node"),
        "platforms": [f"{system}/{'' if machine == 'arm' else machine}"] if system else None,
    }


def _translate_mode(service: Node, is_job: bool, objects: Objects) -> Json:
    mode, replicas = service["deploy"].get("mode"), choose_setting(service["scale"], service["deploy"]["replicas"])
    if not objects.stack_file:
        mode = (mode or "replicated").removesuffix("-job") + ("-job" if is_job else "")
        replicas = 1 if replicas is None and mode.startswith("replicated") else replicas
    if replicas is not None and (mode or "").startswith("global"):
        raise service["deploy"]["mode"].make_error("a global service has one task on each node; remove replicas")
    return {"mode": mode, "replicas": replicas, "max_concurrent": replicas if mode == "replicated-job" else None}


def _translate_restart_policy(service: Node, is_job: bool, objects: Objects) -> Json | None:
    policy = service["deploy"]["restart_policy"]
    if policy:
        found = {key: node.value for key, node in policy.items() if node.value is not None}
        word = found.get("condition")
        if word and word not in ("on-failure", *_CONDITIONS):
            raise policy["condition"].make_error(f"{word!r} is not none, on-failure or any")
        found.update({"condition": _CONDITIONS.get(word, word)} if word else {})
    else:
        found = _parse_restart(service["restart"], objects)
    if is_job and not objects.stack_file:
        # A deployment waits for its jobs, so a job must fail for good at some point.
        retries = found.get("condition", "any" if policy else "none") != "none"
        attempts = {**found, "condition": "on-failure", "max_attempts": found.get("max_attempts") or 3}
        return attempts if retries else {"condition": "none"}
    return found or None


def _parse_restart(given: Node, objects: Objects) -> Json:
    word = "no" if given.value == "false" else given.value
    if not word or (word == "no" and objects.stack_file):
        return {}
    if word in ("no", "always", "unless-stopped"):
        return {"condition": _CONDITIONS[word]}
    match = re.fullmatch(r"on-failure(?::([0-9]+))?", word)
    if not match:
        raise given.make_error(f"{word!r} is not no, always, unless-stopped or on-failure[:COUNT]")
    return {"condition": "on-failure", "max_attempts": int(match[1]) if match[1] else None}
