#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Opens the cluster's ports to its hosts in a host's packet filter."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_firewall
short_description: Admit the cluster's hosts in a host's firewall
description:
  - Opens the cluster's ports, for its hosts only, in an active ufw or firewalld. It does the same in a plain iptables
    or nftables rule set with a default-deny policy. A host without any of these stays as it is.
  - The rules persist across reboots. They only accept traffic, and the module changes no other rule.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
attributes:
  diff_mode:
    description: Not supported. RV(actions) lists the changes.
    support: none
options:
  state:
    description:
      - V(absent) removes all rules that the module has added.
    type: str
    choices: [present, absent]
    default: present
  hosts:
    description:
      - The data path address of each host, by its cluster address. With V(null), the data path of an earlier run stays.
    type: dict
    default: {}
  purge:
    description:
      - Whether hosts of earlier runs that are not in O(hosts) lose their rules.
    type: bool
    default: false
  keep_only:
    description:
      - Cluster addresses. If it is set, all other hosts of earlier runs lose their rules, and everything else stays as
        the last run has set it.
    type: list
    elements: str
  ports:
    description:
      - The ports that differ from the defaults, by the keys C(manager), C(gossip) and C(vxlan).
    type: dict
    default: {}
  router:
    description:
      - Whether a plain rule set allows all sources on the ports 80 and 443. A port that has a rule is left alone.
        M(swarm.cluster.swarm_agent) opens them in ufw and firewalld.
    type: bool
    default: false
  router_address:
    description:
      - The floating address, for whose VRRP packets a router's plain rule set gets a rule.
    type: str
    default: ""
"""

EXAMPLES = r"""
- name: Admit exactly these hosts
  swarm.cluster.swarm_firewall:
    hosts: {192.0.2.11: null, 192.0.2.12: null, 192.0.2.13: 10.0.0.13}
    purge: true

- name: Remove the cluster's rules
  swarm.cluster.swarm_firewall:
    state: absent
"""

RETURN = r"""
actions:
  description: What the module did, or would do in check mode.
  type: list
  elements: str
  returned: always
  sample: ["opened 2377,7946/tcp for 192.0.2.12 in ufw"]
"""

import ipaddress
from typing import Any

from ..module_utils import firewall_hosts, router_firewall
from ..module_utils.firewall_wishes import Wishes, ports_by_protocol
from ..module_utils.hostfacts import complete_path
from ..module_utils.netcheck import ports_with
from ..module_utils.swarm_client.rules import router_vrrp
from ..module_utils.swarm_module import SwarmModule


def read_wishes(asked: dict[str, Any]) -> Wishes:
    """Check the options. Raises ValueError."""
    for address in (*asked["hosts"], *filter(None, asked["hosts"].values())):
        try:
            is_host = not ipaddress.IPv4Address(str(address)).is_unspecified
        except ValueError:
            is_host = False
        if not is_host:
            raise ValueError(f"hosts: {address!r} is not the IPv4 address of a host")
    floating = asked["router_address"] if asked["router"] else ""
    public = list(router_firewall.PORTS) if asked["router"] else []
    group = router_vrrp.derive_multicast_group(floating) if floating else ""
    return Wishes([], ports_by_protocol(ports_with(asked["ports"])), public, group)


def main() -> None:
    complete_path()
    module = SwarmModule(
        argument_spec={
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "hosts": {"type": "dict", "default": {}},
            "purge": {"type": "bool", "default": False},
            "keep_only": {"type": "list", "elements": "str"},
            "ports": {"type": "dict", "default": {}},
            "router": {"type": "bool", "default": False},
            "router_address": {"type": "str", "default": ""},
        },
        mutually_exclusive=[("keep_only", it) for it in ("hosts", "purge", "ports", "router", "router_address")],
    )
    asked = module.params
    try:
        wishes = read_wishes(asked)
    except ValueError as error:
        module.fail_json(msg=str(error))
    if asked["state"] == "absent":
        actions = firewall_hosts.absent(module)
    elif asked["keep_only"] is not None:
        actions = firewall_hosts.narrow(module, asked["keep_only"])
    else:
        actions = firewall_hosts.present(module, asked["hosts"], asked["purge"], wishes)
    module.exit_json(changed=bool(actions), actions=actions)


if __name__ == "__main__":
    main()
