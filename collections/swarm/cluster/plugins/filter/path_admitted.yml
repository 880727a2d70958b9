---
DOCUMENTATION:
  name: path_admitted
  short_description: List the hosts that a firewall must admit
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Turns nodes into the option C(hosts) of M(swarm.cluster.swarm_firewall).
  positional: _input
  options:
    _input:
      description: The nodes of M(swarm.cluster.swarm_info).
      type: list
      elements: dict
      required: true

EXAMPLES: |
  hosts: "{{ info.nodes | swarm.cluster.path_admitted }}"

RETURN:
  _value:
    description: The nodes' addresses as keys.
    type: dict
