---
DOCUMENTATION:
  name: reboot_notes
  short_description: Name the nodes that need a reboot
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Also names those whose reboot has begun and not ended.
  options:
    _input:
      description: The nodes that M(swarm.cluster.swarm_info) returns.
      type: list
      elements: dict
      required: true
EXAMPLES: |
  notes: "{{ info.nodes | swarm.cluster.reboot_notes }}"

RETURN:
  _value:
    description: One sentence for each such node.
    type: list
    elements: str
