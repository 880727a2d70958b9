---
DOCUMENTATION:
  name: adoption_text
  short_description: Format an adoption plan as text
  version_added: 0.2.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Formats the plan of M(swarm.cluster.swarm_import) as readable lines.
  positional: _input
  options:
    _input:
      description: Result of the module in check mode.
      type: dict
      required: true

EXAMPLES: |
  lines: "{{ plan | swarm.cluster.adoption_text }}"

RETURN:
  _value:
    description: The lines.
    type: list
    elements: str
