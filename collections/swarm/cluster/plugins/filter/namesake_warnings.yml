---
DOCUMENTATION:
  name: namesake_warnings
  short_description: Warn about the former nodes of reinstalled hosts
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - A host that joins again is a new node. Its former node stays in the list, and keeps its volumes and its vote.
  positional: _input
  options:
    _input:
      description: The nodes of M(swarm.cluster.swarm_info).
      type: list
      elements: dict
      required: true

EXAMPLES: |
  warnings: "{{ info.nodes | swarm.cluster.namesake_warnings }}"

RETURN:
  _value:
    description: One sentence for each former node.
    type: list
    elements: str
