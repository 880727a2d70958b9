# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the inventory variables of the role swarm for all hosts at once.

Reading a host's variables is much faster than running a task on the host.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from difflib import get_close_matches

from ansible.errors import AnsibleError
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator
from ansible.module_utils.parsing.convert_bool import boolean
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules import router_vrrp
from ansible_collections.swarm.cluster.plugins.plugin_utils.typed_values import TypedValues

PREFIX = "swarm_"
PROTECTIONS = ("swarm_cluster_encryption", "swarm_default_backups", "swarm_offsite")
"""Nobody notices that one of these has had no effect until it is too late, so their misspelling stops the run."""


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


def name_in_use(variables, name, option):
    """The name under which a host sets a variable: its old name if only that is set."""
    old = option.get("old_name", "")
    # A single word, such as `node`, may belong to another role. The task that uses it checks it.
    return old if name not in variables and "_" in old and old in variables else name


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
    options = {name_in_use(variables, name, option): option for name, option in table.items()}
    given = {name: found for name in options if (found := value(variables, name)) is not None}
    if isinstance(given.get("swarm_node"), Mapping):  # the inventory plugin's description of the host
        del given["swarm_node"]
    spec = {name: {key: options[name][key] for key in ("type", "elements", "choices") if key in options[name]}
            for name in given}  # fmt: skip
    outlines = {name: outline(found) for name, found in given.items()}
    return [
        *ArgumentSpecValidator(spec).validate(outlines).error_messages,
        *(problem for name, found in given.items() for problem in key_problems(name, found, options[name])),
        *label_problems(setting(variables, "swarm_cluster_node_labels", {})),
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


def describe_old_names(variables, table):
    """One sentence for each old name that takes effect on a host. It may be meant for another role."""
    in_use = {name: name_in_use(variables, name, option) for name, option in table.items()}
    return [
        f"{old} takes effect as the old name of {name}. Rename it, or if it belongs to another role, set {name} too"
        for name, old in in_use.items()
        if old != name
    ]


def variable_findings(hosts, hostvars, table):
    """Validate these hosts' variables. Returns sentences in "problems" and "misspelt", and old names in "renamed"."""
    problems, names, old_names = {}, set(), set()
    for host in hosts:
        variables = hostvars[host]
        names.update(variables)
        old_names.update(describe_old_names(variables, table))
        for problem in host_problems(variables, table):
            problems.setdefault(problem, []).append(host)
    for host, problem in address_problems(hosts, hostvars):
        problems.setdefault(problem, []).append(host)
    unset = [name for name in PROTECTIONS if name in table and name not in names]
    lost_protections = misspellings(names - table.keys(), unset)
    return {
        "problems": [f"{', '.join(affected)}: {problem}" for problem, affected in problems.items()] + lost_protections,
        "misspelt": misspellings(names, table),
        "old_names": sorted(old_names),
        "renamed": sorted(names & {option.get("old_name") for option in table.values()}),
    }


def setting(variables, name, default):
    """A variable of one host, by its name or else its old name. `hostvars` does not apply the role's defaults."""
    return value(variables, name if name in variables else name.removeprefix(PREFIX), default)


def node_settings(hosts, hostvars):
    """Return each host's node settings: {name: {"availability": …, "labels": …, "router": …}}."""
    return {
        host: {
            "availability": setting(hostvars[host], "swarm_cluster_node_availability", ""),
            "labels": setting(hostvars[host], "swarm_cluster_node_labels", {}),
            "router": boolean(value(hostvars[host], "swarm_router", False), strict=False),
        }
        for host in hosts
    }


def local_path(path):
    """Make the path of a file absolute if it exists in the working directory. Ansible searches for any other path."""
    found = os.path.abspath(os.path.expanduser(path))
    return found if os.path.exists(found) else path
