---
DOCUMENTATION:
  name: node_settings
  short_description: Read each host's node settings from the inventory
  version_added: 0.5.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Reads the availability and the labels that the inventory sets for the nodes of hosts.
  positional: hostvars
  options:
    _input:
      description: Names of hosts.
      type: list
      elements: str
      required: true
    hostvars:
      description: Ansible's C(hostvars).
      type: dict
      required: true
EXAMPLES: |
  settings: "{{ ansible_play_hosts | swarm.cluster.node_settings(hostvars) }}"

RETURN:
  _value:
    description: A dict with C(availability) and C(labels) for each host.
    type: dict
