---
DOCUMENTATION:
  name: subnet_report
  short_description: Find cluster networks that overlap the addresses and routes of hosts
  version_added: 0.5.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Compares the overlay networks on the hosts with each host's addresses, gateways, DNS servers and routes.
    - If the hosts have no overlay networks yet, it checks the subnet that a new cluster would give to its ingress network.
    - A host outside the cluster that would be cut off gets a finding of the check C(subnet). Other overlaps are warnings.
  positional: _input, pools, size
  options:
    _input:
      description: The facts C(swarm_host) of M(swarm.cluster.swarm_host_facts) by host name.
      type: dict
      required: true
    pools:
      description: The address pools of a new cluster. Empty means the default pool.
      type: list
      elements: str
      default: []
    size:
      description: The prefix length of subnets from these pools. V(0) means 24.
      type: int
      default: 0

EXAMPLES: |
  warnings: "{{ ({'host1': ansible_facts.swarm_host} | swarm.cluster.subnet_report).warnings }}"

RETURN:
  _value:
    description: The key C(facts) has the input with the new findings. The key C(warnings) has a line for each warning.
    type: dict
