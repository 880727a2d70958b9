---
DOCUMENTATION:
  name: public_text
  short_description: List hosts whose container traffic uses a public network
  version_added: 0.3.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Names each host whose address in the cluster is public, because its container traffic uses a public network.
  positional: _input
  options:
    _input:
      description: The facts C(swarm_host) of M(swarm.cluster.swarm_host_facts) by host name.
      type: dict
      required: true

EXAMPLES: |
  notices: "{{ {'host1': ansible_facts.swarm_host} | swarm.cluster.public_text }}"

RETURN:
  _value:
    description: A line for each host.
    type: list
    elements: str
