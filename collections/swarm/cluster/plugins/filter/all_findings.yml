---
DOCUMENTATION:
  name: all_findings
  short_description: Collect the preflight findings of all hosts
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Adds problems that only a comparison of hosts shows, such as equal machine ids or wrong clocks.
  positional: accepted, now
  options:
    _input:
      description: Facts of each host as C(swarm_host_facts) returns them, by host name.
      type: dict
      required: true
    accepted:
      description: Checks whose findings are ignored.
      type: list
      elements: str
      default: []
    now:
      description: Time on the controller in seconds since 1970, taken after all hosts responded. Defaults to now.
      type: float

EXAMPLES: |
  findings: "{{ facts | swarm.cluster.all_findings }}"

RETURN:
  _value:
    description: The findings, by host name.
    type: dict
