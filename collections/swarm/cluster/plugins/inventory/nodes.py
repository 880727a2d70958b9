# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Builds an inventory from a cluster's nodes. Tries the managers in turn until one answers."""

from __future__ import annotations

DOCUMENTATION = r"""
name: nodes
short_description: Read cluster nodes from a manager
description:
  - Reads the cluster's nodes from a manager. The plugin tries the managers in order until one responds, so some of them
    can be down.
  - The file's name must end in C(swarm.yml) or C(swarm.yaml).
  - Hosts are in the groups C(managers) and C(workers). The leader is also in C(leader). Nodes that are down are in
    C(down).
  - Each host has the variable C(swarm_node) with its id, hostname, address, role, availability, state, labels and
    engine. The plugin also sets C(ansible_host), unless you disable that.
  - C(swarm_node_summary) holds the same. Use it in runs of C(drain.yml) and C(remove_node.yml), because
    C(-e swarm_node=NAME) hides C(swarm_node).
version_added: 0.2.0
author:
  - swarm.cluster contributors (@swarm-cluster)
extends_documentation_fragment:
  - ansible.builtin.constructed
  - ansible.builtin.inventory_cache
options:
  plugin:
    description: Selects this plugin.
    required: true
    choices: [swarm.cluster.nodes]
  managers:
    description:
      - Managers to query, in order. C(ssh://[USER@]HOST[:PORT]) reaches the socket of that host over SSH.
        C(unix:///PATH) is a local socket.
    type: list
    elements: str
    required: true
  socket:
    description: Path of the agent's socket on hosts that are queried over SSH.
    type: str
    default: /run/swarm-agent/docker.sock
  ssh_args:
    description: Additional arguments for ssh, such as V(-i KEY).
    type: str
    default: ""
  become:
    description: Whether to use sudo. Enable this if the user has no access to the socket.
    type: bool
    default: false
  timeout:
    description: Timeout for each manager, in seconds.
    type: int
    default: 10
  set_ansible_host:
    description: Whether to set C(ansible_host) to the node's address in the cluster.
    type: bool
    default: true
  include_down:
    description: Whether to include nodes that are down.
    type: bool
    default: true
"""

EXAMPLES = r"""
# mine.swarm.yml, then: ansible-inventory -i mine.swarm.yml --graph
plugin: swarm.cluster.nodes
managers:
  - ssh://root@192.0.2.11
  - ssh://root@192.0.2.12
  - ssh://root@192.0.2.13
keyed_groups:
  - key: swarm_node.labels.disk
    prefix: disk
compose:
  ansible_user: "'root'"
"""

import shlex

from ansible.errors import AnsibleParserError
from ansible.plugins.inventory import BaseInventoryPlugin, Cacheable, Constructable
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.cluster import node_summary
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.transport.tunnel import Tunnel


class InventoryModule(BaseInventoryPlugin, Constructable, Cacheable):
    """The inventory plugin's entry point."""

    NAME = "swarm.cluster.nodes"

    def verify_file(self, path):
        """Accept files whose names end in swarm.yml or swarm.yaml."""
        return super().verify_file(path) and path.endswith(("swarm.yml", "swarm.yaml"))

    def parse(self, inventory, loader, path, cache=True):
        """Read the configuration, fetch the nodes and fill the inventory."""
        super().parse(inventory, loader, path, cache)
        self._read_config_data(path)
        self.load_cache_plugin()
        key = self.get_cache_key(path)
        use = self.get_option("cache") and cache
        nodes = None
        if use:
            nodes = self._cache.get(key)
        if nodes is None:
            nodes = self._ask_managers()
            if self.get_option("cache"):
                self._cache[key] = nodes
        self._fill(nodes)

    def _ask_managers(self):
        failures = []
        for manager in self.get_option("managers"):
            try:
                return self._ask(manager)
            except (ClientError, OSError, ValueError) as error:
                failures.append(f"{manager}: {error}")
                self.display.vvv(f"swarm.cluster.nodes: {failures[-1]}")
        raise AnsibleParserError("cannot list the nodes: every manager failed. " + "; ".join(failures))

    def _ask(self, manager):
        timeout = self.get_option("timeout")
        if manager.startswith("unix://"):
            return Client(manager.removeprefix("unix://"), timeout).get("/nodes")
        if not manager.startswith("ssh://"):
            raise ValueError(f"{manager!r} is not ssh://[USER@]HOST[:PORT] or unix:///PATH")
        options = ["-oBatchMode=yes", f"-oConnectTimeout={timeout}", *shlex.split(self.get_option("ssh_args"))]
        with Tunnel(manager, self.get_option("socket"), options, self.get_option("become")).open(timeout) as tunnel:
            return Client(tunnel.path, timeout).call("GET", "/nodes")

    def _fill(self, nodes):
        summaries = [node_summary(node) for node in nodes]
        names = [summary["hostname"] for summary in summaries]
        for group in ("managers", "workers", "leader", "down"):
            self.inventory.add_group(group)
        strict = self.get_option("strict")
        for summary in sorted(summaries, key=lambda item: (item["hostname"], item["state"] == "down")):
            down = summary["state"] == "down"
            if down and not self.get_option("include_down"):
                continue
            # A rebuilt host leaves behind its old node with the same hostname.
            twin = names.count(summary["hostname"]) > 1 and (down or not summary["hostname"])
            host = f"{summary['hostname']}-{summary['id']}" if twin or not summary["hostname"] else summary["hostname"]
            self.inventory.add_host(host, "managers" if summary["role"] == "manager" else "workers")
            for group, member in (("leader", summary["leader"]), ("down", down)):
                if member:
                    self.inventory.add_host(host, group)
            for name in ("swarm_node", "swarm_node_summary"):
                self.inventory.set_variable(host, name, summary)
            if self.get_option("set_ansible_host") and summary["address"]:
                self.inventory.set_variable(host, "ansible_host", summary["address"])
            variables = self.inventory.get_host(host).get_vars()
            self._set_composite_vars(self.get_option("compose"), variables, host, strict=strict)
            self._add_host_to_composed_groups(self.get_option("groups"), variables, host, strict=strict)
            self._add_host_to_keyed_groups(self.get_option("keyed_groups"), variables, host, strict=strict)
