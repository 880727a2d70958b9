# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the inventory variables of the role swarm for all hosts at once.

Reading a host's variables is much faster than running a task on the host.
"""

from __future__ import annotations

from ansible.errors import AnsibleError
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator

PREFIX = "swarm_"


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


def variable_findings(hosts, hostvars, table):
    """Validate these hosts' variables. Returns {"problems": sentences, "renamed": old names from version 0.3}."""
    problems, renamed = {}, set()
    for host in hosts:
        variables = hostvars[host]
        renamed |= {name.removeprefix(PREFIX) for name in table} & set(variables)
        given = {name: outline(found) for name in table if (found := value(variables, name)) is not None}
        spec = {name: {key: table[name][key] for key in ("type", "elements", "choices") if key in table[name]}
                for name in given}  # fmt: skip
        for problem in ArgumentSpecValidator(spec).validate(given).error_messages:
            problems.setdefault(problem, []).append(host)
    return {
        "problems": [f"{', '.join(names)}: {problem}" for problem, names in problems.items()],
        "renamed": sorted(renamed),
    }


def node_settings(hosts, hostvars):
    """Return each host's node settings from the inventory: {name: {"availability": …, "labels": …}}."""
    return {
        host: {
            "availability": value(hostvars[host], "swarm_cluster_node_availability", ""),
            "labels": value(hostvars[host], "swarm_cluster_node_labels", {}),
        }
        for host in hosts
    }
