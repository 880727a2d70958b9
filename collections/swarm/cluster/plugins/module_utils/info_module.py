# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Shared implementation of the _info modules that list cluster objects."""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.levels import AgentClient
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.parts import labels_of
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

LISTING_SPEC = {
    "name": {"type": "list", "elements": "str"},
    "labels": {"type": "dict"},
}


def has_labels(labels, wanted):
    """Whether all wanted labels match. A wanted value of None matches any value."""
    return all(key in labels and (value is None or str(value) == labels[key]) for key, value in (wanted or {}).items())


def filter_items(items, names, wanted, get_names):
    """Select items that have all `wanted` labels and one of `names`, if given. `get_names` lists an item's names."""
    return [
        item
        for item in items
        if (not names or set(names) & set(get_names(item))) and has_labels(labels_of(item), wanted)
    ]


def spec_names(item):
    """Id and name of an object with a spec."""
    return [item["ID"], item["Spec"].get("Name", "")]


def read_or_fail(module, read, without_cluster=None):
    """Return `read(client)`, or fail the module. `without_cluster` is the answer in check mode before there is one."""
    try:
        return read(AgentClient(module.params["socket"], module.params["timeout"]))
    except ClientError as error:
        if without_cluster is None or not (module.check_mode and error.no_cluster):
            module.fail_json(msg=str(error))
        return without_cluster


def run_info_module(key, read, get_names=spec_names, extra_spec=None, order=None):
    """Run an _info module: fetch objects with `read(client, params)`, filter them, and return them under `key`.

    In check mode, the list is empty if there is no cluster yet.
    """
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, **LISTING_SPEC, **(extra_spec or {})})
    params = module.params
    found = read_or_fail(module, lambda client: read(client, params), without_cluster=[])
    items = filter_items(found, params["name"], params["labels"], get_names)
    module.exit_json(changed=False, **{key: sorted(items, key=order or get_names)})
