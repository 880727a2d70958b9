---
DOCUMENTATION:
  name: reboot_turns
  short_description: Put the reboots of hosts in order
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - An interrupted reboot comes first. Workers, managers and the leader follow.
  positional: hosts, if_needed
  options:
    _input:
      description: The nodes that M(swarm.cluster.swarm_info) returns.
      type: list
      elements: dict
      required: true
    hosts:
      description: The result of M(swarm.cluster.swarm_reboot) for each inventory name.
      type: dict
      required: true
    if_needed:
      description: Whether to leave out the hosts that need no reboot.
      type: bool
      required: true
EXAMPLES: |
  turns: "{{ info.nodes | swarm.cluster.reboot_turns({inventory_hostname: identity}, false) }}"

RETURN:
  _value:
    description: For each reboot, its C(host), C(node) and C(boot), and whether it C(resumes), C(is_done) and C(manages).
    type: list
    elements: dict
