#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Gathers a host's facts and checks the cluster's prerequisites."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_host_facts
short_description: Read facts about a host and find problems
description:
  - Collects the host facts that the roles need, and lists problems that prevent the host from running a cluster.
  - It changes nothing, but refreshes the package lists if they lack a package that the host needs.
  - If the host's Python is missing or too old, it may return only C(hostname), C(python) and C(findings).
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
options:
  address:
    description:
      - Address or interface to use for the cluster. If empty, the module detects it, and a member keeps its address.
    type: str
    default: ""
  reached_by:
    description:
      - Address that Ansible uses to reach the host. It is selected if O(address) is empty and the host has this
        address. If it is public and the host has one private address, the private address is selected instead.
    type: str
    default: ""
  data_path_address:
    description:
      - Address or interface for traffic between containers, if it differs from the cluster address.
    type: str
    default: ""
    version_added: 0.3.0
  alone:
    description:
      - Whether this is the only host. A single host can use any of its addresses.
    type: bool
    default: false
  address_is_open:
    description:
      - Whether the role C(paths) will choose between several addresses, so that having several is not reported as a
        problem.
    type: bool
    default: false
    version_added: 0.7.0
  install_only:
    description:
      - Whether the host gets the agent but joins no cluster yet. Its engine may then be in Docker's own swarm mode.
    type: bool
    default: false
    version_added: 0.9.0
  manager:
    description:
      - Whether the host becomes a manager, which needs port 2377.
    type: bool
    default: false
  router:
    description:
      - Whether the host becomes an HTTP router, which needs HAProxy and the ports 80 and 443.
    type: bool
    default: false
    version_added: 0.5.0
  router_address:
    description:
      - The floating address that a router is to share. The module asks by ARP whether another machine has it.
    type: str
    default: ""
    version_added: 0.6.0
  engine_exact:
    description:
      - The option C(exact) that will be passed to M(swarm.cluster.swarm_engine).
    type: bool
    default: false
    version_added: 0.9.0
  engine_options:
    description:
      - The C(daemon.json) options that will be passed to M(swarm.cluster.swarm_engine).
    type: dict
    default: {}
    version_added: 0.3.0
  engine_packages:
    description:
      - The packages that a host without an engine will get, by OS family (C(debian) or C(rhel)). The default is that of
        M(swarm.cluster.swarm_engine).
    type: dict
    default: {}
    version_added: 0.7.0
  tools:
    description:
      - The programs that will be passed to M(swarm.cluster.swarm_agent). The module warns if restic is too old.
    type: list
    elements: str
    default: []
    version_added: 0.7.0
  encryption:
    description:
      - Whether the cluster encrypts all traffic, which needs WireGuard or wireguard-go. If omitted, a new host with a
        public address gets a warning instead of a finding.
    type: bool
    version_added: 0.7.0
  agent_home:
    description:
      - Directory that holds the installed agent versions.
    type: path
    default: /opt/swarm-agent
    version_added: 0.7.0
  controller_time:
    description:
      - Time on the controller, in seconds since 1970. P(swarm.cluster.all_findings#filter) compares it with the host's
        clock. V(0) disables the comparison.
    type: float
    default: 0
"""

EXAMPLES = r"""
- name: Read facts about the host
  swarm.cluster.swarm_host_facts:
    reached_by: "{{ ansible_host | default('') }}"
    manager: "{{ 'managers' in group_names }}"

- name: Show its address in the cluster
  ansible.builtin.debug:
    var: ansible_facts.swarm_host.address
"""

RETURN = r"""
ansible_facts:
  description: The facts, under a single key.
  type: dict
  returned: always
  contains:
    swarm_host:
      description: Facts of the host.
      type: dict
      returned: always
      contains:
        address:
          description: Address that other hosts use to reach this host. Empty if none could be selected.
          type: str
          returned: always
          sample: 10.77.0.11
        agent_stranded:
          description: Whether the agent does not run and cannot start, because its Python is gone.
          type: bool
          returned: always
          version_added: 0.7.0
        feature_level:
          description: Feature level of the host's cluster, from the host's files. It is 0 if they name none.
          type: int
          returned: always
          version_added: 0.5.0
        findings:
          description: Problems found on the host. Each has the keys RV(ignore:check), found, wanted and fix.
          type: list
          elements: dict
          returned: always
          sample:
            - check: port
              found: 7946/tcp is in use by nginx
              wanted: a free port
              fix: "stop nginx, or give it another port: ss -lnp sport = :7946"
"""

import os

from ansible_collections.swarm.cluster.plugins.module_utils import (
    agent_python,
    engine_changes,
    engineconfig,
    host_paths,
    hostfacts,
    packages,
    preflight,
    router_address,
    router_host,
    system_needs,
    system_survey,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules import address_choice
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule
from ansible_collections.swarm.cluster.plugins.module_utils.systemd import Unit

ENGINE_CONFIG = "/etc/docker/daemon.json"
PORTS = [("tcp", 7946), ("udp", 7946), ("udp", 4789), ("udp", 4790)]
MANAGER_PORTS = [("tcp", 2377)]


def examine_system(module, facts):
    """Return what the distribution lacks. Adds the kernel's missing modules to the facts."""
    shell, encryption = system_survey.local_shell(module), module.params["encryption"]
    system = system_survey.survey(shell)
    if system is None:
        module.fail_json(msg="/bin/sh did not run the script that reads the host's distribution.")
    facts["lacking_modules"] = list(system.lacking_modules)
    if encryption is None:
        path = facts["data_path_address"] or facts["address"]
        encryption = bool(path) and not facts["agent"] and address_choice.is_public(path)
    wishes = system_needs.wishes_of(module.params, wireguard_go=encryption and not facts["wireguard"])
    return system_needs.examine(shell, system, wishes)


def check_router(module, facts):
    """Return why the host cannot be a router. On a Docker Swarm, the ports need not be free before the switch."""
    found = router_host.gather(facts["container_ports"])
    if facts["engine_in_swarm"]:
        for port, holder in found["holders"].items() if facts["install_only"] else ():
            module.warn(f"{facts['hostname']}: {port} is in use by {holder}. The router needs it after the switch.")
        found["holders"] = {}
    return router_host.findings(found)


def main():
    module = SwarmModule(
        argument_spec={
            "address": {"type": "str", "default": ""},
            "reached_by": {"type": "str", "default": ""},
            "data_path_address": {"type": "str", "default": ""},
            "alone": {"type": "bool", "default": False},
            "address_is_open": {"type": "bool", "default": False},
            "install_only": {"type": "bool", "default": False},
            "manager": {"type": "bool", "default": False},
            "router": {"type": "bool", "default": False},
            "router_address": {"type": "str", "default": ""},
            "engine_exact": {"type": "bool", "default": False},
            "engine_options": {"type": "dict", "default": {}},
            "engine_packages": {"type": "dict", "default": {}},
            "tools": {"type": "list", "elements": "str", "default": []},
            "encryption": {"type": "bool"},
            "agent_home": {"type": "path", "default": agent_python.HOME},
            "controller_time": {"type": "float", "default": 0},
        },
    )
    ports = PORTS + (MANAGER_PORTS if module.params["manager"] else [])
    facts = hostfacts.gather(ports, module.params["controller_time"], Client)
    facts["install_only"] = module.params["install_only"]
    takes_any = module.params["alone"] or module.params["address_is_open"]
    facts.update(host_paths.gather(facts, module.params["address"], module.params["reached_by"], takes_any))
    facts["data_path_address"], wrong = "", None
    if module.params["data_path_address"]:
        facts["data_path_address"], wrong = address_choice.choose_address(
            facts["addresses"], module.params["data_path_address"], "", False, setting="swarm_cluster_data_path_address"
        )
    try:
        present, wanted = engineconfig.read(ENGINE_CONFIG), module.params["engine_options"]
        if module.params["engine_exact"]:
            wanted = engine_changes.EngineChanges(ENGINE_CONFIG).make_exact(present, wanted)
        facts["engine_change"] = engineconfig.change(ENGINE_CONFIG, wanted, facts["engine_reload_losses"])
        options = engineconfig.overlay(present, wanted)
    except (PermissionError, ValueError) as error:
        facts["engine_change"] = {"error": f"{ENGINE_CONFIG}: {error}"}
        options = {}
    facts["manager"], facts["uses"] = module.params["manager"], hostfacts.uses(options.get("dns"))
    needs = examine_system(module, facts)
    facts["findings"] = needs.findings + preflight.host_findings(facts, ports) + ([wrong] if wrong else [])
    facts["has_router"] = os.path.exists(router_host.UNIT_FILE)
    if module.params["router"]:
        facts["findings"] += check_router(module, facts)
    floating = module.params["router_address"] if module.params["router"] else ""
    facts["floating"], findings = router_address.gather(floating, module.params["reached_by"])
    facts["findings"] += findings
    lost_python = agent_python.problem(os.path.join(module.params["agent_home"], "current"))
    facts["agent_stranded"] = bool(lost_python) and not Unit(module, "swarm-agent.service").state()["active"]
    locked = "" if facts["agent"] else packages.lock_warning()
    for warning in filter(None, [lost_python, locked, *needs.warnings, *preflight.software_warnings(facts)]):
        module.warn(f"{facts['hostname']}: {warning}")
    module.exit_json(changed=False, ansible_facts={"swarm_host": facts})


if __name__ == "__main__":
    main()
