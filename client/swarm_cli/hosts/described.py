"""Reads what the inventory says about each host: how to reach it, and some of its variables.

Only Ansible can read every inventory, with plays/describe.yml, and it needs seconds to start. An inventory in the form
that `swarm init` writes has nothing to interpret, so `plain` gives the same answer without it.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path
from typing import Any

import yaml

Described = dict[str, Any]

_GROUPS = ("all", "managers", "workers")  # a later one's variables win
_CONNECTION = ("ansible_host", "ansible_user", "ansible_port", "ansible_python_interpreter")
_HOST = re.compile(r"[\w.-]+")  # Ansible expands ranges, and splits off ports
_TEMPLATE = re.compile(r"\{[{%#]")


def plain(path: Path, wanted: Collection[str]) -> dict[str, Described] | None:
    """What plays/describe.yml would say, by host; None if that needs Ansible. `wanted` names variables."""
    path = path.resolve()
    if path.suffix not in (".yml", ".yaml") or any(path.with_name(it).exists() for it in ("group_vars", "host_vars")):
        return None
    try:
        text = path.read_text(encoding="utf-8")
        hosts = {} if _TEMPLATE.search(text) else _hosts(yaml.safe_load(text))
    except (OSError, ValueError, yaml.YAMLError):  # a vault has a tag that PyYAML refuses
        return None
    return {name: _described(name, *host, wanted) for name, host in hosts.items()} or None


def _hosts(document: object) -> dict[str, tuple[bool, dict[str, Any]]]:
    """Whether each host is a manager, and its variables. Raises ValueError."""
    groups = {name: _mapping(body, ("vars", "hosts")) for name, body in _mapping(document, _GROUPS).items()}
    common = _mapping(_mapping(groups.get("all"), ("vars",)).get("vars"))
    hosts = {}
    for group in (it for it in _GROUPS[1:] if it in groups):
        for name, own in _mapping(groups[group].get("hosts")).items():
            variables = {**common, **_mapping(groups[group].get("vars")), **_mapping(own)}
            has_more = any(key.startswith("ansible_") and key not in _CONNECTION for key in variables)
            if has_more or name in hosts or not _HOST.fullmatch(name):
                raise ValueError(name)
            hosts[name] = group == "managers", variables
    return hosts


def _mapping(value: object, keys: Collection[str] = ()) -> dict[str, Any]:
    """Raises ValueError unless it is a mapping, with no other keys than `keys` if there are any."""
    value = {} if value is None else value
    if not isinstance(value, dict) or not all(isinstance(key, str) and (not keys or key in keys) for key in value):
        raise ValueError(value)
    return value


def _described(name: str, is_manager: bool, variables: dict[str, Any], wanted: Collection[str]) -> Described:
    return {
        "manager": is_manager,
        "router": str(variables.get("swarm_router")).lower() in ("true", "yes", "on", "1"),
        "connection": "ssh",
        "address": variables.get("ansible_host", name),
        "user": variables.get("ansible_user") or "",
        "port": variables.get("ansible_port") or "",
        "key": "",
        "options": "",
        "become": False,
        "names": [key for key in variables if key.startswith("swarm_")],
        "variables": {key: str(variables[key]) for key in wanted if key in variables},
    }
