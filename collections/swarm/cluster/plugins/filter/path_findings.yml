---
DOCUMENTATION:
  name: path_findings
  short_description: Say why hosts cannot join
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Names the hosts, the ports and the firewall that keep probes from arriving.
  positional: _input, plan, facts, opening, accepted
  options:
    _input:
      description: Reports of M(swarm.cluster.swarm_netcheck), by host name.
      type: dict
      required: true
    plan:
      description: The result of P(swarm.cluster.path_plan#filter).
      type: dict
      required: true
    facts:
      description: The facts of M(swarm.cluster.swarm_host_facts), by host name.
      type: dict
      required: true
    opening:
      description: Hosts whose firewall a run without check mode would have opened.
      type: list
      elements: str
    accepted:
      description: The checks that only warn, of V(paths) and V(nat).
      type: list
      elements: str

EXAMPLES: |
  found: "{{ paths_reports | swarm.cluster.path_findings(paths_plan, paths_facts) }}"

RETURN:
  _value:
    description: Lists of texts in C(problems) and C(warnings).
    type: dict
