#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Checks the network between this host and the others of a cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_netcheck
short_description: Check the network between hosts
description:
  - Exchanges probes with all other hosts. It uses TCP on ports 2377 and 7946, UDP on ports 7946 and 4790, and real
    VXLAN frames on port 4789.
  - Records the largest packet that arrives, the clock offset and the source address of each host.
  - All hosts must probe at the same time. Use two tasks with O(step), or one task with as many forks as hosts.
  - Each host returns its own report.
    The filters P(swarm.cluster.netcheck_findings#filter) and P(swarm.cluster.netcheck_text#filter) evaluate the
    reports together.
  - The results are the same before a cluster is installed and while it runs. The module changes nothing and requires
    root.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
options:
  name:
    description:
      - This host's name in O(peers).
    type: str
    required: true
  peers:
    description:
      - Cluster address of each host, by host name. Include this host.
    type: dict
    required: true
  managers:
    description:
      - Names of the current or future managers. Other hosts connect to them on port 2377.
    type: list
    elements: str
    required: true
  run:
    description:
      - Run identifier. It must be the same on all hosts and differ between runs, so that late probes from another run
        are ignored.
    type: str
    required: true
  wait_timeout:
    description:
      - Seconds to wait for missing probes. On a healthy network, the check takes about two seconds.
    type: float
    default: 15
  step:
    description:
      - V(start) leaves the probes running in the background, and V(collect) waits for their report. V(both) does it in
        one task.
    type: str
    choices: [both, start, collect]
    default: both
    version_added: 0.7.0
  data_paths:
    description:
      - Address for VXLAN and WireGuard by host name, where it differs from that in O(peers).
    type: dict
    default: {}
    version_added: 0.7.0
  absent:
    description:
      - Address of each node that does not run the module, by name. Only its TCP ports are tried.
    type: dict
    default: {}
    version_added: 0.7.0
  ports:
    description:
      - The ports that differ from the defaults, by the keys C(manager), C(gossip) and C(vxlan).
    type: dict
    default: {}
    version_added: 0.7.0
  encrypted:
    description:
      - Whether the cluster encrypts all traffic between its hosts. It then needs port 4790 instead of 4789.
    type: bool
    default: false
    version_added: 0.7.0
  candidates:
    description:
      - A list of addresses by host name. If it is set, the module only reports between which of them packets arrive.
        It probes for the whole O(wait_timeout), and the hosts' own packet filters have no effect.
    type: dict
    version_added: 0.7.0
"""

EXAMPLES = r"""
- name: Probe the network between all hosts
  swarm.cluster.swarm_netcheck:
    name: "{{ inventory_hostname }}"
    peers: {node1: 192.0.2.11, node2: 192.0.2.12, node3: 192.0.2.13}
    managers: "{{ groups['managers'] }}"
    run: "{{ now(utc=true).timestamp() }}"
  register: probed
"""

RETURN = r"""
report:
  description: Probe results of this host.
  type: dict
  returned: unless O(step=start)
  contains:
    name:
      description: The host's name.
      type: str
      returned: always
      sample: node1
    address:
      description: The host's address in the cluster.
      type: str
      returned: always
      sample: 192.0.2.11
    machine_id:
      description: Content of C(/etc/machine-id).
      type: str
      returned: always
      sample: 6f1c2b7a9d3e4f5082a1b3c4d5e6f708
    mtu:
      description: MTU of the interface that has the address.
      type: int
      returned: always
      sample: 1500
    heard:
      description: The probes received from each other host, with their source addresses and size.
      type: dict
      returned: always
      sample: {node2: {gossip: true, vxlan: true, encrypted: true, mtu: 1500, sources: [192.0.2.12], one_way: 0.0004}}
    tcp:
      description: Connection result for each other host and port, either V(open) or the reason for the failure.
      type: dict
      returned: always
      sample: {node2: {"7946": open}}
    on_link:
      description: For each other host, the ports whose probes came as far as this host's packet filter.
      type: dict
      returned: always
      sample: {node2: [7946/tcp, 4789/udp]}
      version_added: 0.7.0
    held:
      description: For each other host, the ports whose probes this host's own packet filter did not let out.
      type: dict
      returned: always
      sample: {node2: [7946/udp]}
      version_added: 0.7.0
    arrived:
      description: Source and destination of the probes that arrived. It replaces the other results.
      type: list
      elements: list
      returned: with O(candidates)
      sample: [[192.0.2.12, 192.0.2.11]]
      version_added: 0.7.0
"""

from ansible_collections.swarm.cluster.plugins.module_utils import background, netprobe
from ansible_collections.swarm.cluster.plugins.module_utils.address_survey import Survey
from ansible_collections.swarm.cluster.plugins.module_utils.hostfacts import complete_path, contents
from ansible_collections.swarm.cluster.plugins.module_utils.netcheck import ports_with
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

# Seconds for which probes in the background wait for the other hosts to start theirs.
START_TIME = 120
START_TIME_PER_HOST = 3


def probes(asked):
    """Return this host's part. Raises LookupError."""
    name, ports = asked["name"], ports_with(asked["ports"])
    if asked["candidates"]:
        links = {address: link["ifname"] for address, link in netprobe.links_by_address().items()}
        return Survey(name, asked["candidates"], list(asked["absent"].values()), links, asked["run"], ports["gossip"])
    return netprobe.Prober(
        name,
        asked["peers"],
        asked["managers"],
        asked["run"],
        netprobe.interface_mtu(asked["peers"][name]),
        ports=ports,
        data_paths=asked["data_paths"],
        absent=asked["absent"],
        encrypted=asked["encrypted"],
        strangers=netprobe.strangers_among({**asked["peers"], **asked["data_paths"]}),
    )


def carry_out(asked):
    """Return the report, or None if the probes go on. Raises LookupError and OSError."""
    if asked["step"] == "collect":
        return background.collect(asked["run"], asked["wait_timeout"])
    if asked["step"] == "both":
        return probes(asked).check(asked["wait_timeout"])
    seconds = START_TIME + START_TIME_PER_HOST * len(asked["peers"]) + asked["wait_timeout"]
    return background.start(probes(asked), asked["run"], seconds)


def main():
    complete_path()
    module = SwarmModule(
        argument_spec={
            "name": {"type": "str", "required": True},
            "peers": {"type": "dict", "required": True},
            "managers": {"type": "list", "elements": "str", "required": True},
            "run": {"type": "str", "required": True},
            "wait_timeout": {"type": "float", "default": 15},
            "step": {"type": "str", "choices": ["both", "start", "collect"], "default": "both"},
            "data_paths": {"type": "dict", "default": {}},
            "absent": {"type": "dict", "default": {}},
            "ports": {"type": "dict", "default": {}},
            "encrypted": {"type": "bool", "default": False},
            "candidates": {"type": "dict"},
        },
    )
    asked = module.params
    if asked["name"] not in asked["peers"]:
        module.fail_json(msg=f"peers has no {asked['name']}, only {', '.join(sorted(asked['peers'])) or 'nobody'}")
    address = asked["peers"][asked["name"]]
    try:
        report = carry_out(asked)
    except LookupError as error:
        module.fail_json(msg=f"{error}; set swarm_cluster_address of {asked['name']}")
    except ValueError as error:
        module.fail_json(msg=str(error))
    except PermissionError as error:
        module.fail_json(msg=f"cannot receive probes on {asked['name']}: {error}; the check needs root there")
    except OSError as error:
        module.fail_json(msg=f"cannot send or receive probes at {address} on {asked['name']}: {error}")
    if report is None:
        module.exit_json(changed=False)
    module.exit_json(changed=False, report={**report, "machine_id": contents("/etc/machine-id")})


if __name__ == "__main__":
    main()
