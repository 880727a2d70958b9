---
DOCUMENTATION:
  name: containers_text
  short_description: Describe the effect on running containers
  version_added: 0.3.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Lists the running containers of each host, and says whether they keep running when the engine is reconfigured.
    - Hosts with an agent whose engine does not change are omitted.
  positional: _input
  options:
    _input:
      description: The facts C(swarm_host) of M(swarm.cluster.swarm_host_facts) by host name.
      type: dict
      required: true

EXAMPLES: |
  notices: "{{ {'host1': ansible_facts.swarm_host} | swarm.cluster.containers_text }}"

RETURN:
  _value:
    description: A line for each host.
    type: list
    elements: str
