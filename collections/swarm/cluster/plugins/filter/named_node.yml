---
DOCUMENTATION:
  name: named_node
  short_description: Find a node by name or id
  version_added: 0.3.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Finds a node by a host's name in the inventory, by its hostname or by its id.
  positional: name, hosts
  options:
    _input:
      description: The nodes of M(swarm.cluster.swarm_node_info).
      type: list
      elements: dict
      required: true
    name:
      description: Inventory name, hostname or ID to look for.
      type: str
      required: true
    hosts:
      description:
        - Host details, by inventory name. Each entry has the host's C(addresses), and its C(node_id) if the host
          reported one.
      type: dict
      required: true

EXAMPLES: |
  meant: "{{ found.nodes | swarm.cluster.named_node('web1', {'web1': {'addresses': ['10.0.0.7']}}) }}"

RETURN:
  _value:
    description:
      - The node's C(id) and C(hostname), and the C(host) in the inventory. Each is empty when there is none.
      - C(former) has the IDs of other nodes that are down and that the name also stands for, as after a reinstallation.
    type: dict
