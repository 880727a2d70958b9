---
DOCUMENTATION:
  name: netcheck_text
  short_description: Format network check results as text
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Formats the M(swarm.cluster.swarm_netcheck) reports of all hosts as a matrix, followed by the problems found.
  positional: _input, managers
  options:
    _input:
      description: Reports by host name.
      type: dict
      required: true
    managers:
      description: Names of the managers. Other hosts connect to them on port 2377.
      type: list
      elements: str
      required: true

EXAMPLES: |
  told: "{{ reports | swarm.cluster.netcheck_text(groups['managers']) }}"

RETURN:
  _value:
    description: The lines of text.
    type: list
