---
DOCUMENTATION:
  name: findings_text
  short_description: Format findings as text
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Formats findings as readable lines.
  positional: _input
  options:
    _input:
      description: Findings by host name.
      type: dict
      required: true

EXAMPLES: |
  text: "{{ findings | swarm.cluster.findings_text }}"

RETURN:
  _value:
    description: The formatted findings.
    type: str
