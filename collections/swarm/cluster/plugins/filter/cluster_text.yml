---
DOCUMENTATION:
  name: cluster_text
  short_description: Summarize a cluster as text
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Formats nodes and services as readable lines, and shows the next command.
  positional: host
  options:
    _input:
      description: A result of C(swarm_info).
      type: dict
      required: true
    host:
      description: Name of the queried host.
      type: str
      required: true
EXAMPLES: |
  text: "{{ info | swarm.cluster.cluster_text(inventory_hostname) }}"
RETURN:
  _value:
    description: The text.
    type: str
