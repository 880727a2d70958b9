---
DOCUMENTATION:
  name: path_plan
  short_description: Plan addresses, firewall rules and probes before hosts join
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - The role C(paths) carries the plan out.
  positional: _input, settings, surveys
  options:
    _input:
      description: The facts of M(swarm.cluster.swarm_host_facts), by host name.
      type: dict
      required: true
    settings:
      description: As C(paths_settings) of the role.
      type: dict
      required: true
    surveys:
      description: Reports of M(swarm.cluster.swarm_netcheck) with C(candidates).
      type: list
      elements: dict

EXAMPLES: |
  plan: "{{ paths_facts | swarm.cluster.path_plan(paths_settings) }}"

RETURN:
  _value:
    description: The plan. C(addresses) has each host's address in the cluster.
    type: dict
