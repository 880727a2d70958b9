---
DOCUMENTATION:
  name: manager_warning
  short_description: Warn about an even number of managers
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - An even number of managers tolerates no more failures than the odd number below it.
  positional: _input
  options:
    _input:
      description: The number of managers.
      type: int
      required: true

EXAMPLES: |
  warning: "{{ groups['managers'] | length | swarm.cluster.manager_warning }}"

RETURN:
  _value:
    description: The warning, if any.
    type: str
