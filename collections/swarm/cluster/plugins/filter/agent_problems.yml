---
DOCUMENTATION:
  name: agent_problems
  short_description: Find nodes whose agent is behind or refused
  version_added: 0.5.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Lists the nodes whose agent is older than the newest one in the cluster.
    - Gives the managers' reason for each node that is down, such as an agent below the cluster's feature level.
  options:
    _input:
      description: The nodes that M(swarm.cluster.swarm_info) returns.
      type: list
      elements: dict
      required: true
EXAMPLES: |
  problems: "{{ info.nodes | swarm.cluster.agent_problems }}"

RETURN:
  _value:
    description: One sentence for each problem.
    type: list
    elements: str
