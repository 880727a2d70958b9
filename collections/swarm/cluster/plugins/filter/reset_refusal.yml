---
DOCUMENTATION:
  name: reset_refusal
  short_description: Refuse to reset hosts that their cluster still needs
  version_added: 0.9.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - A host may be reset if it is in no cluster, if it is cut off, or if no other member stays.
  positional: outside, managers
  options:
    _input:
      description: The result of M(swarm.cluster.swarm_info) for each host to reset, by name.
      type: dict
      required: true
    outside:
      description: The results for the hosts that stay.
      type: list
      elements: dict
      required: true
    managers:
      description: The names of the inventory's managers.
      type: list
      elements: str
      required: true

EXAMPLES: |
  refusal: "{{ states | swarm.cluster.reset_refusal(others.results, groups['managers']) }}"

RETURN:
  _value:
    description: The refusal, if any.
    type: str
