# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the inventory variables of the role swarm for all hosts at once.

Reading a host's variables is much faster than running a task on the host.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from typing import Any

from ansible.errors import AnsibleError
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator
from ansible.module_utils.parsing.convert_bool import boolean
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules import router_vrrp
from ansible_collections.swarm.cluster.plugins.plugin_utils.typed_values import TypedValues

PREFIX = "swarm_"
PROTECTIONS = ("swarm_cluster_encryption", "swarm_default_backups", "swarm_offsite")
"""Nobody notices that one of these has had no effect until it is too late, so their misspelling stops the run."""
FORMER_NAMES = (
    "engine_packages", "engine_version", "engine_daemon_options", "engine_context", "agent_home", "agent_settings",
    "agent_archive", "certificates_root_cert", "certificates_root_key", "certificates_expiry", "certificates_state_dir",
    "cluster_address", "cluster_node_labels", "cluster_node_availability", "cluster_settings", "cluster_address_pools",
    "cluster_subnet_size", "preflight_accept", "availability", "upgrade_drain", "upgrade_engine_version",
    "upgrade_engine_packages", "upgrade_ignore_services", "backup_key_file", "backup_file", "restore_host",
    "restore_advertise_addr", "rotate_cert", "rotate_key", "rotate_role", "services_networks", "services_secrets",
    "services_configs", "services_stacks", "services_declared", "adopt_from", "adopt_apply", "adopt_secrets",
    "adopt_services", "adopt_replicas", "adopt_keep_subnets", "adopt_socket", "reset_confirm",
)  # fmt: skip
"""These had no prefix once. To ignore one would select another folder, cluster or setting, so it stops the run."""


def value(variables, name, default=None):
    """A variable of one host; `default` when it is not set or not known yet."""
    try:
        return variables.get(name, default)
    except AnsibleError:  # it needs facts or a role's default, so the task that uses it reports it
        return default


def outline(found):
    """A plain value of the same type, for the validator. The validator checks list items, but not dict contents.

    The validator makes a deep copy. For one of Ansible's lazy containers, that copies all variables of all hosts.
    """
    if isinstance(found, list):
        return [outline(item) for item in found]
    return {} if isinstance(found, dict) else found


def key_problems(name, found, option):
    """One sentence for each key of a dictionary that the roles would not use."""
    allowed = option.get("allowed_keys")
    if allowed is None:
        return []
    if isinstance(found, str):  # the validator accepts text that it can parse, but the roles would see no keys
        return [f"{name} must be a dictionary, not text. With -e, use JSON: -e '{{\"{name}\": {{...}}}}'"]
    problems = []
    for key in found if isinstance(found, Mapping) else ():
        if other := option.get("keys_elsewhere", {}).get(key):
            problems.append(f"{name} cannot set {key}: use the variable {other}")
        elif key not in allowed:
            nearest = get_close_matches(str(key), allowed, n=1)
            advice = f"did you mean {nearest[0]}?" if nearest else f"use {', '.join(allowed)}"
            problems.append(f"{name} has no key {key} ({advice})")
    return problems


def label_problems(labels: object) -> list[str]:
    """One sentence for each node label whose text YAML has changed. The node's task warns of doubtful ones."""
    if not isinstance(labels, Mapping):
        return []
    name, typed = "swarm_cluster_node_labels", TypedValues()
    typed.check_texts(labels, name)
    booleans = [key for key, found in labels.items() if isinstance(found, bool)]  # the module refuses even `true`
    return typed.problems or [f"{name}.{key} is read as a boolean: put it in quotes" for key in booleans]


def host_problems(variables, table):
    """One sentence for each problem in a host's variables."""
    given = {name: found for name in table if (found := value(variables, name)) is not None}
    if isinstance(given.get("swarm_node"), Mapping):  # the inventory plugin's description of the host
        del given["swarm_node"]
    spec = {name: {key: table[name][key] for key in ("type", "elements", "choices") if key in table[name]}
            for name in given}  # fmt: skip
    outlines = {name: outline(found) for name, found in given.items()}
    return [
        *ArgumentSpecValidator(spec).validate(outlines).error_messages,
        *(problem for name, found in given.items() for problem in key_problems(name, found, table[name])),
        *label_problems(value(variables, "swarm_cluster_node_labels", {})),
    ]


def address_problems(hosts, hostvars):
    """Yield (host, sentence) for each floating address that is malformed, or that no router would hold."""
    wanted = {host: found for host in hosts if (found := value(hostvars[host], "swarm_router_address"))}
    routers = (host for host in hostvars if boolean(value(hostvars[host], "swarm_router", False), strict=False))
    has_routers = bool(wanted) and any(routers)
    for host, found in wanted.items():
        try:
            router_vrrp.parse_address(found)
        except ValueError as error:
            yield host, f"swarm_router_address: {error}"
        if not has_routers:
            yield host, "swarm_router_address needs routers: set swarm_router to true"


def misspellings(names, table):
    """One sentence for each name that is almost a variable of the table."""
    strangers = sorted(name for name in names if name.startswith(PREFIX) and name not in table)
    return [
        f"{name} has no effect (did you mean {nearest[0]}?)"
        for name in strangers
        if (nearest := get_close_matches(name, list(table), n=1, cutoff=0.92))
    ]


def find_former_names(
    hosts: Sequence[str], hostvars: Mapping[str, Any], table: Mapping[str, Any], in_scope: Mapping[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yield (host, sentence) for each former name that a host of the run or the cluster has without the new one.

    `in_scope` has the variables that the task sees on the first host, including the play's, which `hostvars` lacks.
    Only the value of `availability` counts.
    """
    first = hostvars[hosts[0]]
    of_play = {name for name in FORMER_NAMES if name in in_scope and name not in first}
    groups = first.get("groups", {})
    for host in dict.fromkeys([*hosts, *groups.get("managers", ()), *groups.get("workers", ())]):
        variables = hostvars[host]
        given = set(variables) | of_play
        for old in FORMER_NAMES:
            new = PREFIX + old
            if old not in given or new in given:
                continue
            if old == "availability":  # a common word, so only its value tells that it is ours
                values = value(variables, old), in_scope.get(old)
                if not any(found in table[new]["choices"] for found in values):
                    continue
            yield (
                host,
                f"{old} is now {new}: rename it, or if it belongs to another role, also set {new} in the inventory",
            )


def variable_findings(hosts, hostvars, table, in_scope=None):
    """Validate these hosts' variables. Returns sentences in "problems" and "misspelt"."""
    problems, names = {}, set()
    for host in hosts:
        variables = hostvars[host]
        names.update(variables)
        for problem in host_problems(variables, table):
            problems.setdefault(problem, []).append(host)
    former_names = find_former_names(hosts, hostvars, table, in_scope or {})
    for host, problem in (*address_problems(hosts, hostvars), *former_names):
        problems.setdefault(problem, []).append(host)
    unset = [name for name in PROTECTIONS if name in table and name not in names]
    lost_protections = misspellings(names - table.keys(), unset)
    return {
        "problems": [f"{', '.join(affected)}: {problem}" for problem, affected in problems.items()] + lost_protections,
        "misspelt": misspellings(names, table),
    }


def node_settings(hosts, hostvars):
    """Return each host's node settings: {name: {"availability": …, "labels": …, "router": …}}."""
    return {
        host: {
            "availability": value(hostvars[host], "swarm_cluster_node_availability", ""),
            "labels": value(hostvars[host], "swarm_cluster_node_labels", {}),
            "router": boolean(value(hostvars[host], "swarm_router", False), strict=False),
        }
        for host in hosts
    }


def local_path(path):
    """Make the path of a file absolute if it exists in the working directory. Ansible searches for any other path."""
    found = os.path.abspath(os.path.expanduser(path))
    return found if os.path.exists(found) else path
