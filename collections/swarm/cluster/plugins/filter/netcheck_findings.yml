---
DOCUMENTATION:
  name: netcheck_findings
  short_description: Find network problems between hosts
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Finds network problems in the M(swarm.cluster.swarm_netcheck) reports of all hosts, and suggests fixes.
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
  told: "{{ reports | swarm.cluster.netcheck_findings(groups['managers']) }}"

RETURN:
  _value:
    description: The findings.
    type: list
